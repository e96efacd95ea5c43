package savedtext

import (
	"bufio"
	"bytes"
	"cmp"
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

// Lines yields the lines of a stream in any encoding that UTF8 accepts. A line of more than limit bytes has an Err,
// which does not wait for the line's end. An error of the stream is the last element.
func Lines(from io.Reader, limit int) iter.Seq2[Line, error] {
	return func(yield func(Line, error) bool) {
		saved := bufio.NewReaderSize(from, 64<<10)
		head, err := saved.Peek(1)
		if err != nil && !errors.Is(err, io.EOF) {
			yield(Line{}, err)
			return
		}
		head = bytes.Clone(head)
		r := bufio.NewReader(NewReader(saved))
		for number, last := 1, false; !last; number++ {
			raw, tooLong, err := nextLine(r, limit+len(mark+"\r\n"))
			last = errors.Is(err, io.EOF)
			if err != nil && !last && !errors.Is(err, bufio.ErrBufferFull) {
				yield(Line{Number: number}, err)
				return
			}
			line := Line{Number: number}
			if line.Text, line.Err = trimLine(head, raw); tooLong || len(line.Text) > limit {
				line.Text, line.Err = nil, fmt.Errorf("the line has more than %d bytes", limit)
			}
			if (len(line.Text) > 0 || line.Err != nil) && !yield(line, nil) {
				return
			}
			if !errors.Is(err, bufio.ErrBufferFull) {
				continue
			}
			err = skipLine(r)
			if err != nil {
				if !errors.Is(err, io.EOF) {
					yield(Line{Number: number}, err)
				}
				return
			}
		}
	}
}

func skipLine(r *bufio.Reader) error {
	for {
		if _, err := r.ReadSlice('\n'); !errors.Is(err, bufio.ErrBufferFull) {
			return err
		}
	}
}

// nextLine returns the bytes up to the next line feed, and io.EOF with the last of them. It gives up after more than
// limit bytes, with bufio.ErrBufferFull if the line goes on.
func nextLine(r *bufio.Reader, limit int) (raw []byte, tooLong bool, err error) {
	for {
		part, err := r.ReadSlice('\n')
		raw = append(raw, part...)
		if len(raw) > limit {
			return nil, true, err
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return raw, false, err
		}
	}
}

// trimLine also removes a byte-order mark from later lines, where concatenated files have theirs.
func trimLine(head, raw []byte) ([]byte, error) {
	raw = bytes.TrimPrefix(raw, []byte(mark))
	if e, ok := errors.AsType[*Error](cmp.Or(Check(raw), checkConversion(head, raw))); ok {
		return nil, fmt.Errorf("column %d: %s", e.Column, e.Message)
	}
	return bytes.Trim(raw, " \t\r\n"), nil
}
