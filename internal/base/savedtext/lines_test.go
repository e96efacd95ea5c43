package savedtext

import (
	"bytes"
	"encoding/binary"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func allLines(t *testing.T, from io.Reader, limit int) (lines []Line) {
	for line, err := range Lines(from, limit) {
		require.NoError(t, err)
		lines = append(lines, line)
	}
	return lines
}

// savedForms returns a text as various programs save it.
func savedForms(text string) map[string][]byte {
	windows := mark + strings.ReplaceAll(text, "\n", "\r\n")
	forms := map[string][]byte{"UTF-8": []byte(mark + text), "CRLF": []byte(windows)}
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		forms["UTF-16 "+order.String()], _ = binary.Append(nil, order, utf16.Encode([]rune(windows)))
	}
	return forms
}

func TestLinesReadTheSameInEveryForm(t *testing.T) {
	// Some code units have the byte of a line feed.
	const text = "{\"a\":\"größe\"}\n\n \t\n\u010a\u0a0a\u0a00😀\n\ufefflast"
	want := []Line{
		{Number: 1, Text: []byte(`{"a":"größe"}`)},
		{Number: 4, Text: []byte("\u010a\u0a0a\u0a00😀")},
		{Number: 5, Text: []byte("last")},
	}
	forms := savedForms(text)
	forms["plain"] = []byte(text + "\n")
	for name, data := range forms {
		assert.Equal(t, want, allLines(t, bytes.NewReader(data), 100), name)
		assert.Equal(t, want, allLines(t, iotest.OneByteReader(bytes.NewReader(data)), 100), name)
	}
}

func TestBadLineAffectsNoOther(t *testing.T) {
	lines := allLines(t, strings.NewReader("gr\xf6\xdfe\n"+strings.Repeat("x", 200_000)+"\nfine"), 10)
	require.Len(t, lines, 3)
	assert.Error(t, lines[0].Err)
	assert.Error(t, lines[1].Err)
	assert.Equal(t, Line{Number: 3, Text: []byte("fine")}, lines[2])

	lines = allLines(t, strings.NewReader("\xff\xfea\x00\n\x00b"), 10)
	require.Len(t, lines, 2)
	assert.Error(t, lines[1].Err, "it ends inside a character")
}

func TestLineThatBreaksOffIsNotYielded(t *testing.T) {
	var got []error
	for _, err := range Lines(io.MultiReader(strings.NewReader("whole\n12"), iotest.ErrReader(assert.AnError)), 10) {
		got = append(got, err)
	}
	assert.Equal(t, []error{nil, assert.AnError}, got)
}

func FuzzLines(f *testing.F) {
	for _, seed := range []string{"a\r\n\nb", "\xff\xfe\x00\xd8\n\x00", "\x00\x00\xfe\xff\x00", "größe\n😀"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		last := 0
		for _, line := range allLines(t, bytes.NewReader(data), 16) {
			require.Greater(t, line.Number, last)
			require.True(t, utf8.Valid(line.Text) && len(line.Text) <= 16 && !bytes.Contains(line.Text, []byte("\n")))
			require.NotEqual(t, line.Err != nil, len(line.Text) > 0)
			last = line.Number
		}
		if !utf8.Valid(data) || bytes.Contains(data, []byte("\ufffd")) { // in UTF-16, that counts as damage
			return
		}
		want := allLines(t, strings.NewReader(mark+string(data)), 1<<20)
		for name, form := range savedForms(string(data)) {
			require.Equal(t, want, allLines(t, bytes.NewReader(form), 1<<20), name)
		}
	})
}
