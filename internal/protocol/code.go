package protocol

import "bytes"

// An entity's error may have a code, by which programs know it. It follows the text behind a zero byte, so that
// releases that know no codes still show the text.

// AppendCode adds a code to the text of an error.
func AppendCode(text []byte, code string) []byte { return append(append(text, 0), code...) }

// CutCode gives the text of an error, and its code where it has one.
func CutCode(payload []byte) (text, code string) {
	i := bytes.LastIndexByte(payload, 0)
	if i < 0 {
		return string(payload), ""
	}
	return string(payload[:i]), string(payload[i+1:])
}
