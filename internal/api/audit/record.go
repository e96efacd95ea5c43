// Package audit records who has asked a node for an administrative operation, and with what outcome.
//
// The node that serves a request writes the whole record to a file or to its log. A summary also goes through the Raft
// log, so that all nodes show it as an event. Both wait in bounded queues. Only a purge waits for its record,
// because it must be repeated after a restore.
//
// Goroutines: one writes while records wait, and Publisher.Run sends the summaries.
package audit

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/droverhq/drover/sharding"
)

// The outcomes of a request.
const (
	Started  = "started" // a stream has begun, and another record follows
	OK       = "ok"
	Denied   = "denied"   // the caller lacks access
	Rejected = "rejected" // the request is invalid, or does not fit the state of the cluster
	Failed   = "failed"   // it may have taken effect, in part or in full
)

// Outcomes lists them all.
var Outcomes = []string{Started, OK, Denied, Rejected, Failed}

// message marks audit records among other log lines.
const message = "audit"

// Record describes one request. It contains no state and no secret.
type Record struct {
	Time    time.Time
	Cluster string // its ID
	Action  string
	Outcome string

	Role, Token  string // of a valid token; Token is its name
	From         string // the IP address of the connection
	ForwardedFor string // what the caller claims in X-Forwarded-For

	Method  string
	Target  string            // the escaped path and query
	Type    sharding.TypeName // if the path names a known one
	Problem string            // the kind of an error
	Detail  string

	// The Log sets these: see sequence.go. Sequence starts at 1, and is 0 in the records of v0.6.0.
	Node     sharding.NodeID
	Sequence uint64
	Previous time.Time
}

// The limits of a field, in bytes. Every valid target fits into maxField.
const maxField, maxDeniedField = 4096, 256

type field struct {
	key   string
	value *string
}

// fields has the outcome last, so that a truncated line never passes for a successful request.
func (r *Record) fields() []field {
	return []field{
		{"cluster_id", &r.Cluster}, {"action", &r.Action}, {"role", &r.Role}, {"token", &r.Token}, {"from", &r.From},
		{"forwarded_for", &r.ForwardedFor}, {"method", &r.Method}, {"target", &r.Target},
		{"type", (*string)(&r.Type)}, {"detail", &r.Detail}, {"problem", &r.Problem}, {"outcome", &r.Outcome},
	}
}

// escape replaces what a terminal would interpret. JSON leaves DEL, C1 controls and bidirectional marks as they are.
func (r *Record) escape() {
	for _, f := range r.fields() {
		if strings.ContainsFunc(*f.value, func(c rune) bool { return !strconv.IsPrint(c) || c == utf8.RuneError }) {
			quoted := strconv.Quote(*f.value)
			*f.value = quoted[1 : len(quoted)-1]
		}
	}
}

func (r *Record) line(node sharding.NodeID) slog.Record {
	limit := maxField
	if r.Outcome == Denied {
		limit = maxDeniedField
	}
	line := slog.NewRecord(r.Time, slog.LevelInfo, message, 0)
	line.AddAttrs(slog.String("node", string(node)), slog.Uint64("sequence", r.Sequence))
	if r.Sequence > 1 {
		line.AddAttrs(slog.String("previous_time", r.Previous.Format(time.RFC3339)))
	}
	for _, f := range r.fields() {
		if value := *f.value; len(value) > limit {
			line.AddAttrs(slog.String(f.key, value[:limit]+"…"))
		} else if value != "" {
			line.AddAttrs(slog.String(f.key, value))
		}
	}
	return line
}

// jsonStart matches up to the brace of a line in JSON. A collector may have added a prefix, and sorted the keys.
var jsonStart = regexp.MustCompile(`^[^="{]*\{`)

// textAttribute matches key=value, as slog.TextHandler writes it.
var textAttribute = regexp.MustCompile(`(\w+)=("(?:[^"\\]|\\.)*"|\S*)`)

// Parse reads a line of an audit file, or of a log in either format. It reports whether the line is an audit record.
// If the record is damaged, its Outcome is not among Outcomes.
func Parse(line string) (r Record, isRecord bool) {
	values := map[string]any{}
	if start := jsonStart.FindStringIndex(line); start != nil {
		if json.Unmarshal([]byte(line[start[1]-1:]), &values) != nil {
			return Record{}, strings.Contains(line, `"msg":"`+message+`"`)
		}
	} else {
		for _, m := range textAttribute.FindAllStringSubmatch(line, -1) {
			value, err := strconv.Unquote(m[2])
			if err != nil || m[2][0] != '"' {
				value = m[2]
			}
			if _, repeated := values[m[1]]; !repeated {
				values[m[1]] = value
			}
		}
	}
	text, _ := values["time"].(string)
	at, err := time.Parse(time.RFC3339, text)
	if err == nil {
		node, _ := values["node"].(string)
		sequence, _ := strconv.ParseFloat(fmt.Sprint(values["sequence"]), 64) // a number in JSON, and otherwise text
		r.Time, r.Node, r.Sequence = at, sharding.NodeID(node), uint64(sequence)
		r.Previous, _ = time.Parse(time.RFC3339, fmt.Sprint(values["previous_time"]))
		for _, f := range r.fields() {
			*f.value, _ = values[f.key].(string)
		}
	}
	return r, values["msg"] == message
}
