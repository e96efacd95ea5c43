// Package audit records who has asked a node for an administrative operation, and with what outcome.
//
// The node that serves a request writes the whole record to a file or to its log. A summary also goes through the Raft
// log, so that all nodes show it as an event. Both wait in bounded queues, and never delay a request.
//
// Goroutines: one writes while records wait, and Publisher.Run sends the summaries.
package audit

import (
	"encoding/json"
	"log/slog"
	"regexp"
	"strconv"
	"strings"
	"time"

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

func (r *Record) line(node sharding.NodeID) slog.Record {
	limit := maxField
	if r.Outcome == Denied {
		limit = maxDeniedField
	}
	line := slog.NewRecord(r.Time, slog.LevelInfo, message, 0)
	line.AddAttrs(slog.String("node", string(node)))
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
		r.Time = at
		for _, f := range r.fields() {
			*f.value, _ = values[f.key].(string)
		}
	}
	return r, values["msg"] == message
}
