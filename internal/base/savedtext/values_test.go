package savedtext

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// allValues returns each value in its compact form, after its line.
func allValues(from io.Reader) (values []string, isArray bool, err error) {
	isArray, err = EachValue(from, 100, func(value Line) error {
		var compact bytes.Buffer
		err := json.Compact(&compact, value.Text)
		values = append(values, fmt.Sprint(value.Number, " ", &compact))
		return err
	})
	return values, isArray, err
}

func TestValuesReadTheSameInEveryForm(t *testing.T) {
	for text, want := range map[string][]string{
		"":                                     nil,
		"[]":                                   nil,
		"{\"a\":\"ö\"}\n\n{}":                  {`1 {"a":"ö"}`, "3 {}"},
		"{\n  \"a\": 1\n}\n{\n}\n":             {`1 {"a":1}`, "4 {}"},
		"[{\"a\":\"ö\"}, \n {}]\n":             {`1 {"a":"ö"}`, "2 {}"},
		"\n[\n {\n  \"a\": [1]\n },\n {}\n]\n": {`3 {"a":[1]}`, "6 {}"},
	} {
		forms := savedForms(text)
		forms["plain"] = []byte(text)
		for name, data := range forms {
			for _, from := range []io.Reader{bytes.NewReader(data), iotest.OneByteReader(bytes.NewReader(data))} {
				values, isArray, err := allValues(from)
				require.NoError(t, err, "%s: %q", name, text)
				assert.Equal(t, want, values, "%s: %q", name, text)
				assert.Equal(t, strings.HasSuffix(strings.TrimSpace(text), "]"), isArray, "%s: %q", name, text)
			}
		}
	}
}

func TestOnlyAWholeArrayPasses(t *testing.T) {
	const whole = "[{\"a\":[1]},\n{\"b\":2}\n]"
	bad := []string{whole + whole, whole + "\nERROR", whole + "]", "[{},]", "[{} {}]", "[{}}", "[\"\xf6\"]", "]"}
	for end := 1; end < len(whole); end++ {
		bad = append(bad, whole[:end])
	}
	for _, text := range bad {
		_, isArray, err := allValues(strings.NewReader(text))
		require.Error(t, err, text)
		assert.False(t, isArray, text)
	}
	long := "[" + strings.Repeat(`{"a":1},`, 1000) + "{}]"
	values, _, err := allValues(strings.NewReader(long))
	require.NoError(t, err, "the limit is that of a value, and not of a line")
	assert.Len(t, values, 1001)
}

// endless repeats a byte. It fails after a megabyte, so that a test does not hang.
type endless struct {
	repeated byte
	read     int
}

func (e *endless) Read(p []byte) (int, error) {
	if e.read > 1<<20 {
		return 0, assert.AnError
	}
	e.read += len(p)
	return copy(p, bytes.Repeat([]byte{e.repeated}, len(p))), nil
}

func TestEndlessLineIsRefusedAtOnce(t *testing.T) {
	for line, err := range Lines(&endless{repeated: 'x'}, 100) {
		require.NoError(t, err)
		require.Error(t, line.Err)
		break
	}
	for _, start := range []string{"", `"`, "{}\n", `["`, "[{},", "[{}", "[]"} {
		for _, repeated := range []byte("x \x00") {
			_, _, err := allValues(io.MultiReader(strings.NewReader(start), &endless{repeated: repeated}))
			require.Error(t, err, "%q, %q", start, repeated)
			assert.NotErrorIs(t, err, assert.AnError, "%q, %q", start, repeated)
		}
	}
}

func FuzzEachValue(f *testing.F) {
	for _, seed := range []string{"[{},\n1]", "{\n}\n{}", "{}\n{", "\xff\xfe[\x00]\x00", "[1,,2]"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if _, isArray, _ := allValues(bytes.NewReader(data)); isArray {
			text, err := UTF8(data)
			require.NoError(t, err)
			require.True(t, json.Valid(text))
		}
	})
}
