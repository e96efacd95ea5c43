package savedtext

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// EachValue calls use for each element of a JSON array, or for each value of JSON Lines or of a sequence of indented
// values. It reports whether the stream was an array, the only form that shows its own end. A value may take limit
// bytes, with the white space before it. The first error, which may be that of use, is returned with its line.
//
// A line is passed on even if it is not JSON, since use can say best what it should have been.
func EachValue(from io.Reader, limit int, use func(Line) error) (isArray bool, err error) {
	var head bytes.Buffer
	var first Line
	for first, err = range Lines(io.TeeReader(io.LimitReader(from, int64(maxUnit*limit)), &head), limit) {
		break
	}
	if err != nil {
		return false, fmt.Errorf("read the input: %w", err)
	}
	saved := bytes.Clone(head.Bytes())
	from = io.MultiReader(&head, from)
	if json.Valid(first.Text) && first.Text[0] != '[' {
		return false, eachLine(from, limit, use)
	}
	s := &valueStream{from: NewReader(from), head: saved, limit: limit, line: 1}
	s.decoder = json.NewDecoder(s)
	isArray, err = s.each(use)
	if err != nil {
		return false, fmt.Errorf("line %d: %w", s.line, err)
	}
	return isArray, nil
}

// maxUnit is how many bytes of a stream are searched for each byte of its first line: two for UTF-16, and as many
// again for what precedes the line.
const maxUnit = 4

func eachLine(from io.Reader, limit int, use func(Line) error) error {
	for line, err := range Lines(from, limit) {
		if err != nil {
			return fmt.Errorf("read the input: %w", err)
		}
		err = line.Err
		if err == nil {
			err = use(line)
		}
		if err != nil {
			return fmt.Errorf("line %d: %w", line.Number, err)
		}
	}
	return nil
}

// valueStream feeds a decoder. It counts the lines, and bounds what the decoder holds.
type valueStream struct {
	from    io.Reader
	head    []byte // the start of the stream as it was saved
	limit   int
	decoder *json.Decoder

	pending []byte // what the decoder has read since offset
	offset  int64
	line    int   // at offset
	err     error // why nothing more can be read
}

// Read implements io.Reader.
func (s *valueStream) Read(p []byte) (n int, _ error) {
	room := s.limit - len(s.pending)
	if s.err == nil && room <= 0 {
		s.err = fmt.Errorf("a value has more than %d bytes, with the white space before it", s.limit)
	}
	if s.err == nil {
		n, s.err = s.from.Read(p[:min(len(p), room)])
		s.pending = append(s.pending, p[:n]...)
	}
	if n > 0 {
		return n, nil
	}
	return 0, s.err
}

// advance moves offset forward.
func (s *valueStream) advance(to int64) {
	passed := s.pending[:to-s.offset]
	s.line += bytes.Count(passed, []byte("\n"))
	s.pending, s.offset = s.pending[len(passed):], to
}

func (s *valueStream) each(use func(Line) error) (isArray bool, err error) {
	s.decoder.More() // reads up to the first value
	isArray = bytes.HasPrefix(bytes.TrimLeft(s.pending, " \t\r\n"), []byte("["))
	if isArray {
		_, _ = s.decoder.Token() // that bracket
	}
	for s.decoder.More() {
		if err := s.next(use); err != nil {
			return false, err
		}
	}
	if isArray {
		if _, err := s.decoder.Token(); err != nil {
			return false, s.explain(err)
		}
		s.advance(s.decoder.InputOffset())
	}
	_, err = s.decoder.Token()
	switch {
	case errors.Is(err, io.EOF):
		return isArray, nil
	case isArray:
		return false, errors.New("there is more text after the array: write all values into one")
	}
	return false, s.explain(err)
}

func (s *valueStream) next(use func(Line) error) error {
	var text json.RawMessage
	if err := s.decoder.Decode(&text); err != nil {
		return s.explain(err)
	}
	end := s.decoder.InputOffset()
	s.advance(end - int64(len(text)))
	if e, is := errors.AsType[*Error](cmp.Or(Check(text), checkConversion(s.head, text))); is {
		return errors.New(e.Message)
	}
	if err := use(Line{Number: s.line, Text: text}); err != nil {
		return err
	}
	s.advance(end)
	return nil
}

// explain returns the cause of an error of the decoder, and moves to the value that has it.
func (s *valueStream) explain(err error) error {
	value := bytes.TrimLeft(s.pending, ", \t\r\n")
	s.advance(s.offset + int64(len(s.pending)-len(value)))
	if bytes.IndexByte(value, 0) >= 0 {
		e, _ := errors.AsType[*Error](Check(value))
		return errors.New(e.Message)
	}
	if s.err != nil && !errors.Is(s.err, io.EOF) {
		return s.err
	}
	return fmt.Errorf("it is cut off, or not JSON: %w", cmp.Or(OddJSON(value), err))
}
