// Package savedtext reads text as people's programs save it: as UTF-8, or as UTF-16 with a byte-order mark, which
// editors, spreadsheets and shells on Windows write. It refuses other encodings, and guesses none. It must not know
// what the text is about.
package savedtext

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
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

// NewReader removes a byte-order mark from a stream, and converts to UTF-8 what it marks as UTF-16. The caller must
// Check what it reads.
func NewReader(from io.Reader) io.Reader {
	return transform.NewReader(from, unicode.BOMOverride(transform.Nop))
}

// UTF8 returns the text that data holds, as UTF-8 without a byte-order mark. The error is an *Error.
func UTF8(data []byte) ([]byte, error) {
	text, _ := io.ReadAll(NewReader(bytes.NewReader(data))) // neither the source nor the decoder fails
	if err := cmp.Or(Check(text), checkConversion(data, text)); err != nil {
		return nil, err
	}
	return text, nil
}

// Check returns an *Error unless text is UTF-8 without a zero byte. UTF-32, and UTF-16 without a byte-order mark, have
// such bytes beside every ASCII character, and might otherwise pass as UTF-8.
func Check(text []byte) error {
	if at := bytes.IndexByte(text, 0); at >= 0 {
		return place(text[:at], "there is a zero byte, as in UTF-16 without a byte-order mark: save the file as UTF-8")
	}
	if utf8.Valid(text) {
		return nil
	}
	for at := 0; ; {
		r, size := utf8.DecodeRune(text[at:])
		if r == utf8.RuneError && size == 1 {
			return place(text[:at], fmt.Sprintf("the byte %02X is not UTF-8: save the file as UTF-8", text[at]))
		}
		at += size
	}
}

// checkConversion returns an *Error if the decoder may have replaced half a character of UTF-16, which it does
// silently. head is the start of the input. No UTF-8 begins with a byte of that mark.
func checkConversion(head, text []byte) error {
	if len(head) == 0 || head[0] < 0xfe {
		return nil
	}
	if at := bytes.Index(text, []byte("\ufffd")); at >= 0 {
		return place(text[:at], "this character of UTF-16 is damaged: correct it, and save the file as UTF-8")
	}
	return nil
}

// place is an error behind the text before it.
func place(before []byte, message string) error {
	line := before[bytes.LastIndexByte(before, '\n')+1:]
	return &Error{Line: 1 + bytes.Count(before, []byte("\n")), Column: 1 + utf8.RuneCount(line), Message: message}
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
