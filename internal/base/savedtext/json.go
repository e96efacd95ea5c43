package savedtext

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"unicode/utf8"
)

// OddJSON says why a text is no JSON, if a habit of an editor, of Windows or of another language is the cause:
// encoding/json names only one byte. The error is an *Error. It is nil for JSON, and for any other mistake.
func OddJSON(text []byte) error {
	syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(text, new(json.RawMessage)))
	if !ok || !strings.HasPrefix(syntax.Error(), "invalid ") {
		return nil
	}
	at := int(syntax.Offset) - 1
	_, size := utf8.DecodeLastRune(text[:at+1])
	at -= size - 1 // Go 1.26 stops after the first byte of a character, and Go 1.27 after the last
	before, rest := text[:at], text[at:]
	starts := func(s string) bool { return bytes.HasPrefix(rest, []byte(s)) }
	r, _ := utf8.DecodeRune(rest)
	switch {
	case strings.Contains(syntax.Error(), " escape"):
		return place(before, `a backslash in a text begins an escape: type \\ for one`)
	case strings.Contains(syntax.Error(), " in string"):
		return place(before, `a text ends with " on its line, and has \n for a line end and \t for a tab`)
	case Odd(r) != "" && r != '\r':
		return place(before, Odd(r))
	case starts("//"), starts("/*"), starts("#"):
		return place(before, "JSON has no comments: delete it")
	case starts("True"), starts("False"), starts("None"), starts("TRUE"), starts("FALSE"), starts("NULL"):
		return place(before, "JSON has true, false and null, in small letters")
	case starts("NaN"), starts("Infinity"):
		return place(before, "JSON has only finite numbers")
	}
	return nil
}
