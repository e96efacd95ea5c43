package savedtext

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
)

// Line is a line of text that is not blank.
type Line struct {
	Number int    // from 1, counting blank lines
	Text   []byte // in UTF-8, without a byte-order mark or surrounding white space
	Err    error  // why there is no Text; the lines after it are not affected
}

// Lines yields the lines of a stream in any encoding that UTF8 accepts. A line of more than limit bytes is skipped, and
// has an Err. An error of the stream is the last element.
func Lines(from io.Reader, limit int) iter.Seq2[Line, error] {
	return func(yield func(Line, error) bool) {
		r := &lineReader{from: bufio.NewReaderSize(from, 64<<10), limit: limit}
		head, err := r.from.Peek(4)
		if err != nil && !errors.Is(err, io.EOF) {
			yield(Line{}, err)
			return
		}
		r.order, r.size = wide(head)
		for number, last := 1, false; !last; number++ {
			raw, tooLong, err := r.next()
			if last = errors.Is(err, io.EOF); err != nil && !last {
				yield(Line{Number: number}, err)
				return
			}
			line := Line{Number: number}
			if line.Text, line.Err = r.decode(raw); tooLong || len(line.Text) > limit {
				line.Text, line.Err = nil, fmt.Errorf("the line has more than %d bytes", limit)
			}
			if (len(line.Text) > 0 || line.Err != nil) && !yield(line, nil) {
				return
			}
		}
	}
}

type lineReader struct {
	from  *bufio.Reader
	limit int
	order binary.ByteOrder
	size  int // of a code unit; 0: UTF-8
}

// next returns the bytes before the next line feed, and io.EOF with the last of them. It drops those of a line that
// would be too long in any case.
func (r *lineReader) next() (raw []byte, tooLong bool, err error) {
	unit := max(r.size, 1)
	for {
		if _, err := r.from.Peek(unit); err != nil {
			rest, _ := r.from.Peek(r.from.Buffered()) // a part of a code unit
			return append(raw, rest...), tooLong, err
		}
		part, _ := r.from.Peek(r.from.Buffered() / unit * unit) // it is buffered
		end := r.lineFeed(part)
		taken := len(part)
		if end >= 0 {
			part, taken = part[:end], end+unit
		}
		if raw = append(raw, part...); len(raw)/unit > r.limit+len(mark+"\r") {
			raw, tooLong = raw[:0], true
		}
		if _, _ = r.from.Discard(taken); end >= 0 {
			return raw, tooLong, nil
		}
	}
}

// lineFeed returns the offset of the first code unit that is a line feed, or -1.
func (r *lineReader) lineFeed(b []byte) int {
	if r.size == 0 {
		return bytes.IndexByte(b, '\n')
	}
	for i := 0; i < len(b); i += r.size {
		if r.size == 2 && r.order.Uint16(b[i:]) == '\n' || r.size == 4 && r.order.Uint32(b[i:]) == '\n' {
			return i
		}
	}
	return -1
}

// decode also removes a byte-order mark from later lines, where concatenated files have theirs.
func (r *lineReader) decode(raw []byte) (text []byte, err error) {
	if r.size > 0 {
		text, err = fromWide(raw, r.order, r.size)
	} else {
		text, err = fromNarrow(raw)
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return nil, fmt.Errorf("column %d: %s", e.Column, e.Message)
	}
	return bytes.Trim(text, " \t\r"), err
}
