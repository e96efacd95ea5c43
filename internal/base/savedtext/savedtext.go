// Package savedtext reads text as people's programs save it. Editors, spreadsheets and shells on Windows put a
// byte-order mark before UTF-8, or write UTF-16; some write the letters of a code page. The package owns what Drover
// makes of that. It must not know what the text is about.
package savedtext

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"unicode/utf16"
	"unicode/utf8"
)

// Error says what keeps bytes from being text, and where.
type Error struct {
	Line, Column int // from 1; the column counts characters
	Message      string
}

// Error implements error.
func (e *Error) Error() string {
	return fmt.Sprintf("line %d, column %d: %s", e.Line, e.Column, e.Message)
}

const mark = "\ufeff"

// UTF8 returns the text that data holds, as UTF-8 without a byte-order mark. What is UTF-8 already is not copied. The
// error is an *Error.
func UTF8(data []byte) ([]byte, error) {
	if order, size := wide(data); size > 0 {
		return fromWide(data, order, size)
	}
	return fromNarrow(data)
}

func fromNarrow(data []byte) ([]byte, error) {
	data = bytes.TrimPrefix(data, []byte(mark))
	if utf8.Valid(data) {
		return data, nil
	}
	at := 0
	for at < len(data) {
		r, size := utf8.DecodeRune(data[at:])
		if r == utf8.RuneError && size == 1 {
			break
		}
		at += size
	}
	return nil, place(data[:at], codePage(data[at:]))
}

// place is an error behind the text before it.
func place(before []byte, message string) error {
	line := before[bytes.LastIndexByte(before, '\n')+1:]
	return &Error{Line: 1 + bytes.Count(before, []byte("\n")), Column: 1 + utf8.RuneCount(line), Message: message}
}

// wide tells in which order the bytes of UTF-16 or UTF-32 stand, and how many a unit has; 0 for other text. Without a
// mark it is told by the first two characters, which are ASCII in every format that Drover reads.
func wide(b []byte) (order binary.ByteOrder, size int) {
	starts := func(pattern ...byte) bool { return bytes.HasPrefix(b, pattern) }
	ascii := func(zeros ...int) bool { // all bytes but these are not 0
		if len(b) < 4 {
			return false
		}
		want := [4]bool{}
		for _, z := range zeros {
			want[z] = true
		}
		for i, zero := range want {
			if (b[i] == 0) != zero {
				return false
			}
		}
		return true
	}
	switch {
	case starts(0xff, 0xfe, 0, 0), ascii(1, 2, 3):
		return binary.LittleEndian, 4
	case starts(0, 0, 0xfe, 0xff), ascii(0, 1, 2):
		return binary.BigEndian, 4
	case starts(0xff, 0xfe), ascii(1, 3):
		return binary.LittleEndian, 2
	case starts(0xfe, 0xff), ascii(0, 2):
		return binary.BigEndian, 2
	}
	return nil, 0
}

func fromWide(data []byte, order binary.ByteOrder, size int) ([]byte, error) {
	out := make([]byte, 0, len(data))
	wrong := func(what string) ([]byte, error) {
		return nil, place(bytes.TrimPrefix(out, []byte(mark)), fmt.Sprintf("the file is UTF-%d, and %s", 8*size, what))
	}
	for rest := data; len(rest) > 0; {
		if len(rest) < size {
			return wrong("ends inside a character")
		}
		var r rune
		if size == 4 {
			r = rune(order.Uint32(rest))
			rest = rest[4:]
		} else {
			r = rune(order.Uint16(rest))
			rest = rest[2:]
			if utf16.IsSurrogate(r) {
				if len(rest) < 2 {
					return wrong("ends inside a character")
				}
				r = utf16.DecodeRune(r, rune(order.Uint16(rest)))
				rest = rest[2:]
				if r == utf8.RuneError {
					return wrong("has half a character here")
				}
			}
		}
		if !utf8.ValidRune(r) {
			return wrong("has no character here")
		}
		out = utf8.AppendRune(out, r)
	}
	return bytes.TrimPrefix(out, []byte(mark)), nil
}

// windows1252 are the characters of that code page that are not where Unicode has them, from 0x80 on.
const windows1252 = "€\x00‚ƒ„…†‡ˆ‰Š‹Œ\x00Ž\x00\x00‘’“”•–—˜™š›œ\x00žŸ"

// codePage says what the byte that is no UTF-8 is most likely. No guess is taken for the text: in another code page the
// same byte is another letter.
func codePage(at []byte) string {
	b := at[0]
	letter := rune(b)
	if b < 0xa0 {
		letter = []rune(windows1252)[b-0x80]
	}
	if letter == 0 {
		return fmt.Sprintf("the byte %02X is no text: the file is not UTF-8", b)
	}
	return fmt.Sprintf("the byte %02X is not UTF-8. In Windows-1252 it is %c: save the file as UTF-8", b, letter)
}

// Odd says of a character what is wrong with it where a format wants its own signs: word processors, chats and web
// pages put it in the place of one that looks alike. It is empty for all others.
func Odd(r rune) string {
	switch r {
	case '“', '”', '„', '‟', '«', '»', '″':
		return fmt.Sprintf(`%c is a typographic quote: type "`, r)
	case '‘', '’', '‚', '‛', '′':
		return fmt.Sprintf("%c is a typographic quote: type a straight one", r)
	case '\u00a0', '\u202f', '\u2007':
		return "this is a no-break space: type an ordinary one"
	case '\u200b', '\u200c', '\u200d', '\u2060', '\ufeff':
		return fmt.Sprintf("there is a character that cannot be seen, U+%04X: delete it", r)
	case '–', '—', '−':
		return fmt.Sprintf("%c is a dash: type -", r)
	case '，', '：', '＝', '［', '］', '｛', '｝', '＂':
		return fmt.Sprintf("%c is a wide character: type %c", r, r-0xfee0)
	case '`':
		return "` begins and ends code in Markdown: take the text between"
	case '\r':
		return "lines end in a carriage return alone: save the file with the line ends of Windows or Unix"
	case '\x1a':
		return "the file ends in Ctrl-Z: delete it"
	}
	return ""
}
