package export

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func endsOf(lines []string) (text string, err error) {
	var e Ends
	for i, line := range lines {
		text += strings.TrimSpace(string(e.Take(i+1, []byte(line)))) + "\n"
	}
	return text, e.Err()
}

func TestEachCutOfAnExportIsNoticed(t *testing.T) {
	const a, b, c = `{"id":"a","state":{}}` + "\n", `{"id":"b","state":1}` + "\n", `{"id":"c","state":"}"}` + "\n"
	for _, writes := range [][]string{{}, {""}, {a}, {a, b}, {a + b + c}, {"", a, "", b + c, ""}, {a + b, c}} {
		var out bytes.Buffer
		m := endMarker{to: &out}
		for _, lines := range writes {
			require.NoError(t, m.write([]byte(lines)))
		}
		require.NoError(t, m.end())
		lines := slices.Collect(strings.Lines(out.String()))
		text, err := endsOf(lines)
		require.NoError(t, err)
		assert.Equal(t, strings.Join(writes, ""), text)
		for n, line := range lines {
			assert.True(t, json.Valid([]byte(line)), line)
			_, err = endsOf(slices.Concat(lines, lines[:n]))
			assert.Equal(t, n > 0, err != nil, "a whole export, and %d lines of another", n)
		}
		slices.Reverse(lines)
		_, err = endsOf(lines)
		assert.NoError(t, err, "in another order")
	}
	_, err := endsOf([]string{a, "{ \"id\": \"b\", \"state\": 1 }\r\n", "{\t\"id\":\"c\",\"state\":1\t}"})
	assert.NoError(t, err, "an earlier release's export, or one written by hand")
}
