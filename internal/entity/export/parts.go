package export

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math"
	"time"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/jsonscan"
)

// This file has the parts of a line besides the state: log entries and alarms.

// LeftBehind counts what the entities of an export have, and its lines lack.
type LeftBehind struct {
	Alarms     int `json:"alarms"`
	LogEntries int `json:"logEntries"`
	Pending    int `json:"pending"` // Sends and effects that are unfinished, or whose answer is not handled yet
}

const summaryStart = `{"leftBehind":`

func (l LeftBehind) line() []byte {
	text, _ := json.Marshal(l) // it has only numbers
	return fmt.Appendf(nil, "%s%s}\n", summaryStart, text)
}

// CutSummary removes the line that Options.Summary adds from whole lines. The result is nil if they do not end with it.
func CutSummary(lines []byte) ([]byte, *LeftBehind) {
	start := bytes.LastIndexByte(bytes.TrimSuffix(lines, []byte("\n")), '\n') + 1
	var summary struct{ LeftBehind LeftBehind }
	if !bytes.HasPrefix(lines[start:], []byte(summaryStart)) || json.Unmarshal(lines[start:], &summary) != nil {
		return lines, nil
	}
	return lines[:start], &summary.LeftBehind
}

// parts is what a line has in addition to keeper.Exported.
type parts struct {
	alarms  []keeper.Alarm
	trimmed uint64 // the last position that the log no longer has
	damage  string // why an alarm is missing

	continued bool   // the log continues on another line, which has the state
	stateHash string // keeper.HashOfState of that state, if it is known
}

// appendTo appends the keys "log" and "alarms", unless they are empty.
func (p parts) appendTo(b []byte, log []contract.Entry) []byte {
	if len(log) > 0 {
		b = append(b, `,"log":[`...)
		for i, e := range log {
			if b = contract.AppendEntry(b, e); p.trimmed > 0 && e.Position == p.trimmed+1 {
				b = append(b[:len(b)-1], `,"first":true}`...)
			}
			if i == 0 && p.stateHash != "" { // not a key of the line, since older releases reject unknown ones
				b = fmt.Appendf(b[:len(b)-1], `,"stateHash":%q}`, p.stateHash)
			}
			b = append(b, ',')
		}
		b[len(b)-1] = ']'
	}
	if len(p.alarms) > 0 {
		b = append(b, `,"alarms":[`...)
		for _, a := range p.alarms {
			b = contract.AppendString(append(b, `{"name":`...), a.Name)
			b = time.Unix(0, a.At).UTC().AppendFormat(append(b, `,"at":"`...), time.RFC3339Nano)
			if a.Stored != nil {
				b = append(base64.StdEncoding.AppendEncode(append(b, `","stored":"`...), a.Stored), `"},`...)
			} else {
				b = append(append(append(b, `","message":`...), a.Message...), `},`...)
			}
		}
		b[len(b)-1] = ']'
	}
	return b
}

// Log is a run of consecutive entries.
type Log struct {
	Start   uint64 // the position of the first value
	Trimmed bool   // the entries before it were trimmed
	Values  [][]byte
	// StateHash identifies the state that the entries belong to, if that is on a later line.
	StateHash string
}

// ParseLog reads Line.Log, which may be nil.
func ParseLog(text []byte) (log Log, err error) {
	entries, err := parseList[struct {
		Position  uint64
		Value     json.RawMessage
		First     bool
		StateHash string
	}](text)
	if err != nil {
		return log, fmt.Errorf(`"log" is not a list of {"position","value"}: %w`, err)
	}
	for i, e := range entries {
		if i == 0 {
			log.Start, log.Trimmed, log.StateHash = e.Position, e.First, fmt.Sprintf("%.40s", e.StateHash)
		}
		switch {
		case e.Position == 0 || e.Position > contract.MaxPosition || e.Position != log.Start+uint64(i):
			return log, fmt.Errorf(`entry %d of "log" has the position %d: want consecutive positions from 1 up`, i+1,
				e.Position)
		case e.Value == nil || len(e.Value) > contract.MaxEntry:
			return log, fmt.Errorf(`entry %d of "log" needs a "value" of at most 1 MiB`, i+1)
		}
		log.Values = append(log.Values, e.Value)
	}
	return log, nil
}

// never is the latest time that an alarm can have. It is that of an alarm that was set for any later time.
var never = time.Unix(0, math.MaxInt64).UTC()

// ParseAlarms reads Line.Alarms, which may be nil.
func ParseAlarms(text []byte) (alarms []keeper.Alarm, err error) {
	list, err := parseList[struct {
		Name    string
		At      *time.Time
		Message json.RawMessage
		Stored  []byte
	}](text)
	if err != nil {
		return nil, fmt.Errorf(`"alarms" is not a list of {"name","at","message"}: %w`, err)
	}
	names := map[string]bool{}
	for i, a := range list {
		switch {
		case a.Name == "" || a.At == nil || names[a.Name]:
			return nil, fmt.Errorf(`alarm %d needs a "name" of its own, and "at" in RFC 3339`, i+1)
		case a.Stored != nil && a.Message != nil && string(a.Message) != "null":
			return nil, fmt.Errorf(`alarm %d has both "message" and "stored": remove one`, i+1)
		case a.At.After(never):
			return nil, fmt.Errorf(`alarm %d is later than %s, the latest time that can be stored: set "at" to that `+
				`time, which means never, or to an earlier one`, i+1, never.Format(time.RFC3339Nano))
		}
		names[a.Name] = true
		at := int64(a.At.Sub(time.Unix(0, 0))) // saturates
		alarms = append(alarms, keeper.Alarm{Name: a.Name, At: at, Message: a.Message, Stored: a.Stored})
	}
	return alarms, nil
}

func parseList[T any](text []byte) (list []T, err error) {
	if text != nil {
		d := json.NewDecoder(bytes.NewReader(text))
		d.DisallowUnknownFields()
		err = d.Decode(&list)
	}
	return list, err
}

// Length returns the number of elements in Line.Log or Line.Alarms.
func Length(list []byte) (n int) {
	s := jsonscan.New(list)
	for more := s.Peek() == '[' && s.Open(); more; more = s.Next(']') {
		s.Skip()
		n++
	}
	return n
}
