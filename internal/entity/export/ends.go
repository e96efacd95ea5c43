package export

import (
	"bytes"
	"fmt"
	"io"
)

// An export that is cut off between two lines looks like a shorter one. So its first line says that an end must follow,
// and its last line is that end. Both marks are white space before the closing brace. A key or a line of their own
// would reach each program that reads an export, and would make a filtered export look cut off. A tool that writes the
// JSON again drops them, and its output then counts as written by hand. An export of one line needs no marks.
const (
	firstMark = " \t }"
	lastMark  = "\t \t}"
)

// endMarker marks the first and the last line. It holds back the latest one until it knows whether another follows.
type endMarker struct {
	to    io.Writer
	held  []byte // a whole line, or empty before the first
	begun bool   // the first line is written
	text  []byte // a buffer
}

// write takes whole lines.
func (m *endMarker) write(lines []byte) error {
	m.text = append(append(m.text[:0], m.held...), lines...)
	last := bytes.LastIndexByte(bytes.TrimSuffix(m.text, []byte("\n")), '\n') + 1
	m.held = append(m.held[:0], m.text[last:]...)
	ready := m.text[:last]
	if len(ready) > 0 && !m.begun {
		second := bytes.IndexByte(ready, '\n') + 1
		ready = append(marked(ready[:second], firstMark), ready[second:]...)
		m.begun = true
	}
	_, err := m.to.Write(ready)
	return err
}

// end writes the last line.
func (m *endMarker) end() error {
	line := m.held
	if m.begun {
		line = marked(line, lastMark)
	}
	_, err := m.to.Write(line)
	return err
}

// marked returns a copy of a line, with a mark in place of its closing brace.
func marked(line []byte, mark string) []byte {
	return fmt.Appendf(nil, "%s%s\n", bytes.TrimSuffix(line, []byte("}\n")), mark)
}

// Ends checks that each export in a file has its last line. The lines may have been sorted, and exports joined.
type Ends struct {
	open  int // first lines, less last lines
	first int // the number of the latest first line
}

// Take notes a line of the file, and returns it without its mark.
func (e *Ends) Take(number int, line []byte) []byte {
	text := bytes.TrimRight(line, " \t\r\n")
	switch {
	case bytes.HasSuffix(text, []byte(firstMark)):
		e.open++
		e.first = number
	case bytes.HasSuffix(text, []byte(lastMark)):
		e.open--
	default:
		return line
	}
	return fmt.Appendf(nil, "%s}", text[:len(text)-len(firstMark)])
}

// Err returns an error if the file, which has ended, lacks the last line of an export.
func (e *Ends) Err() error {
	if e.open <= 0 {
		return nil
	}
	return fmt.Errorf("the export is cut off, since its last line is missing: export it again; if you have removed "+
		"that line on purpose, delete the white space before the last brace of line %d", e.first)
}
