package export

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"net/url"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/jsonscan"
)

// appendLine appends the line of an entity, unless there is nothing to show. row is the value of its state's row.
// States and entries are copied as text, so that their numbers stay exact.
func appendLine(b []byte, id string, row []byte, x, before keeper.Exported, p parts, service bool) []byte {
	x.Unreadable = cmp.Or(x.Unreadable, p.damage)
	if x.Unreadable == "" && before.Unreadable != "" {
		x.Unreadable = "the state before the release: " + before.Unreadable
	}
	if x.State == nil && before.State == nil && len(x.Log)+len(p.alarms) == 0 && x.Unreadable == "" {
		return b
	}
	b = appendID(b, id)
	if x.State != nil {
		b = strconv.AppendInt(append(b, `,"version":`...), int64(x.Version), 10)
		b = append(append(b, `,"state":`...), x.State...)
	}
	if row != nil && !x.HasEvents {
		b = append(append(append(b, `,"etag":"`...), keeper.ETag(row)...), '"')
		if !service || x.State == nil {
			b = append(base64.StdEncoding.AppendEncode(append(b, `,"stored":"`...), row), '"')
		}
	}
	if before.State != nil {
		b = strconv.AppendInt(append(b, `,"beforeVersion":`...), int64(before.Version), 10)
		b = append(append(b, `,"before":`...), before.State...)
	}
	if x.Unreadable != "" {
		b = contract.AppendString(append(b, `,"unreadable":`...), strings.ToValidUTF8(x.Unreadable, "\uFFFD"))
	}
	b = p.appendTo(b, x.Log)
	return append(b, '}', '\n')
}

// appendID begins a line.
func appendID(b []byte, id string) []byte {
	b = contract.AppendString(append(b, `{"id":`...), strings.ToValidUTF8(id, "\uFFFD"))
	if !utf8.ValidString(id) {
		b = contract.AppendString(append(b, `,"escapedId":`...), url.PathEscape(id))
	}
	return b
}

// Counts describe an export.
type Counts struct {
	States, Unreadable int
	LogEntries, Alarms int
	Entries            int // of collections
	Bytes              uint64
}

// Add counts whole lines of an export.
func (c *Counts) Add(lines []byte) {
	c.Bytes += uint64(len(lines))
	for line := range bytes.Lines(lines) {
		s := jsonscan.New(line)
		for more := s.Peek() == '{' && s.Open(); more; more = s.Next('}') {
			key, value := s.Key(), s.Skip()
			switch string(key) {
			case `"state"`:
				c.States++
			case `"collection"`:
				c.Entries++
			case `"unreadable"`:
				c.Unreadable++
			case `"log"`:
				c.LogEntries += Length(value)
			case `"alarms"`:
				c.Alarms += Length(value)
			}
		}
	}
}
