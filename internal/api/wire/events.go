package wire

import (
	"bufio"
	"bytes"
	"cmp"
	"io"
)

// EventStream is the content type of server-sent events.
const EventStream = "text/event-stream"

// ProblemEvent is the name of the event with which a node ends a stream. Its data is a Problem.
const ProblemEvent = "problem"

// Event is a server-sent event. A node writes its data on one line. Only a log's events have a cursor.
type Event struct{ Name, ID, Data, Cursor string }

// EventReader reads server-sent events.
type EventReader struct {
	lines    *bufio.Scanner
	progress func()
}

// NewEventReader reads lines of up to maxLine bytes. It calls progress after each line, including the comments that
// keep a stream alive.
func NewEventReader(r io.Reader, maxLine int, progress func()) *EventReader {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxLine)
	return &EventReader{lines, progress}
}

// Next waits for a complete event. At the end of the stream it returns io.EOF, and discards an incomplete event.
func (r *EventReader) Next() (e Event, err error) {
	for r.lines.Scan() {
		r.progress()
		field, value, _ := bytes.Cut(r.lines.Bytes(), []byte{':'})
		switch value = bytes.TrimPrefix(value, []byte{' '}); {
		case string(field) == "event":
			e.Name = string(value)
		case string(field) == "id":
			e.ID = string(value)
		case string(field) == "cursor":
			e.Cursor = string(value)
		case string(field) == "data":
			e.Data = string(value)
		case len(r.lines.Bytes()) == 0 && e != Event{}:
			return e, nil
		}
	}
	return Event{}, cmp.Or(r.lines.Err(), io.EOF)
}
