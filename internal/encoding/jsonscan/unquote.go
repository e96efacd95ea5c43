package jsonscan

import (
	"bytes"
	"encoding/hex"
	"unicode/utf16"
	"unicode/utf8"
)

// shortEscapes maps the byte after a backslash to the byte that the two stand for.
var shortEscapes = [256]byte{'"': '"', '\\': '\\', '/': '/', 'b': '\b', 'f': '\f', 'n': '\n', 'r': '\r', 't': '\t'}

// Unquote returns the content of a string that a Scanner has returned. The result may share memory with quoted.
//
// Nothing is replaced by U+FFFD, so different strings stay different. An unpaired surrogate is encoded like any other
// code point, which makes the result invalid UTF-8.
func Unquote(quoted []byte) []byte {
	if len(quoted) < 2 {
		return nil
	}
	rest := quoted[1 : len(quoted)-1]
	at := bytes.IndexByte(rest, '\\')
	if at < 0 {
		return rest
	}
	out := make([]byte, 0, len(rest))
	for ; at >= 0; at = bytes.IndexByte(rest, '\\') {
		out, rest = append(out, rest[:at]...), rest[at:]
		r, ok := codeUnit(rest)
		if !ok {
			out, rest = append(out, shortEscapes[rest[1]]), rest[2:]
			continue
		}
		rest = rest[unitLen:]
		if low, _ := codeUnit(rest); utf16.DecodeRune(r, low) != utf8.RuneError {
			r, rest = utf16.DecodeRune(r, low), rest[unitLen:]
		}
		if utf16.IsSurrogate(r) {
			out = append(out, 0xe0|byte(r>>12), 0x80|byte(r>>6)&0x3f, 0x80|byte(r)&0x3f)
		} else {
			out = utf8.AppendRune(out, r)
		}
	}
	return append(out, rest...)
}

const unitLen = len(`\u0000`)

// codeUnit reads the \uXXXX escape at the start of text.
func codeUnit(text []byte) (r rune, ok bool) {
	if len(text) < unitLen || text[0] != '\\' || text[1] != 'u' {
		return 0, false
	}
	var b [2]byte
	if _, err := hex.Decode(b[:], text[2:unitLen]); err != nil {
		return 0, false
	}
	return rune(b[0])<<8 | rune(b[1]), true
}
