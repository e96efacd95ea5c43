package jsonscan

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Stored records depend on these exact results.
func TestNormalForm(t *testing.T) {
	const normal = `{"b":[1200,-0.05,1.5,0,1e30,1e-30,{"y":null}],"c":{"z":true,"x":{}},"a":"é/\n\"\u0001"}`
	got, order := Normalize([]byte(normal))
	assert.Equal(t, normal, string(got))
	assert.Equal(t, []byte{1, 2, 0, 1, 0}, order)

	other := ` {"\u0061": "\u00e9\/\u000a\"\u0001", "c": {"x": { }, "z": true},
		"b": [1.2e3, -5E-2, 1.50, -0.0, 10e29, 0.1e-29, {"y": null}]}`
	require.Equal(t, Hash([]byte(normal)), Hash([]byte(other)))
	assert.Equal(t, normal, string(Reorder([]byte(other), order)))

	deep := strings.Repeat("[", 99) + strings.Repeat("]", 99)
	for _, text := range []string{`{"a":1,"\u0061":2}`, `[1,`, `{"a":}`, deep} {
		got, _ = Normalize([]byte(text))
		assert.Nil(t, got, text)
	}
}

// The normal form has the text's value, and follows from the text after encoding/json has sorted and escaped it.
func FuzzNormalForm(f *testing.F) {
	f.Add([]byte(`{"b":[{"d":1.0,"c":"<"}],"a":1e99999999999999999999}`), []byte{9})
	f.Fuzz(func(t *testing.T, text, anyOrder []byte) {
		Reorder(text, anyOrder)
		normal, order := Normalize(text)
		if normal == nil {
			return
		}
		require.Equal(t, Hash(text), Hash(normal))
		require.Equal(t, normal, Reorder(normal, order))
		if !utf8.Valid(normal) { // encoding/json would replace characters
			return
		}
		var value any
		d := json.NewDecoder(bytes.NewReader(text))
		d.UseNumber()
		require.NoError(t, d.Decode(&value))
		sorted, err := json.MarshalIndent(value, "", " ")
		require.NoError(t, err)
		require.Equal(t, normal, Reorder(sorted, order))
	})
}
