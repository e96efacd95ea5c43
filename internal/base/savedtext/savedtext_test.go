package savedtext

import (
	"bytes"
	"encoding/binary"
	"testing"
	"unicode/utf16"

	"github.com/stretchr/testify/require"
)

func utf16Of(text string, order binary.AppendByteOrder) (out []byte) {
	for _, unit := range utf16.Encode([]rune(text)) {
		out = order.AppendUint16(out, unit)
	}
	return out
}

func utf32Of(text string, order binary.AppendByteOrder) (out []byte) {
	for _, r := range text {
		out = order.AppendUint32(out, uint32(r))
	}
	return out
}

// However a program has saved a text, it is the same text.
func TestTextAsItIsSaved(t *testing.T) {
	for _, text := range []string{"", "a", "{}", "name = \"köln-1\"\r\n# 😀\r\n", "{\"a\":1}"} {
		saved := map[string][]byte{
			"UTF-8":                []byte(text),
			"UTF-8 with a mark":    []byte(mark + text),
			"UTF-16LE with a mark": utf16Of(mark+text, binary.LittleEndian),
			"UTF-16BE with a mark": utf16Of(mark+text, binary.BigEndian),
		}
		for how, data := range saved {
			got, err := UTF8(data)
			require.NoError(t, err, how)
			require.Equal(t, text, string(got), how)
		}
	}
}

// What is no text is refused by name and place, and never turned into other characters.
func TestWhatIsNoText(t *testing.T) {
	const damaged = ": this character of UTF-16 is damaged: correct it, and save the file as UTF-8"
	for data, want := range map[string]string{
		"{\"a\":\"k\xf6ln\"}":              "line 1, column 8: the byte F6 is not UTF-8: save the file as UTF-8",
		mark + "a\n\xc3\xa4\x80":           "line 2, column 2: the byte 80 is not UTF-8: save the file as UTF-8",
		"\xff\xfea\x00b":                   "line 1, column 2" + damaged,
		"\xff\xfea\x00\n\x00\x00\xd8a\x00": "line 2, column 1" + damaged,
	} {
		got, err := UTF8([]byte(data))
		require.Nil(t, got)
		require.EqualError(t, err, want)
	}
}

func TestUnmarkedUTF16AndUTF32AreRefused(t *testing.T) {
	const text = "{\"a\":\"köln\"}\n{}"
	for _, order := range []binary.AppendByteOrder{binary.LittleEndian, binary.BigEndian} {
		for _, data := range [][]byte{utf16Of(text, order), utf32Of(text, order), utf32Of(mark+text, order)} {
			_, err := UTF8(data)
			require.ErrorContains(t, err, "without a byte-order mark: save the file as UTF-8")
			lines := allLines(t, bytes.NewReader(data), 100)
			require.Len(t, lines, 2)
			for _, line := range lines {
				require.ErrorContains(t, line.Err, "without a byte-order mark")
			}
		}
	}
}
