package protocol

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestEqualItemsGetEqualBytes(t *testing.T) {
	for data, want := range map[string]string{
		``: ``, ` null `: ``, `{"b": 1.10, "a": "\u00e9<&>"}`: `{"a":"é<&>","b":1.10}`,
		`[12345678901234567890123]`: `[12345678901234567890123]`,
	} {
		n := NamedShard{Name: "می\u200cخواهم 7/$(x)", Data: []byte(data), Require: " zone in (eu) "}
		require.NoError(t, n.Normalize())
		assert.Equal(t, want, string(n.Data))
		assert.Equal(t, "zone=eu", n.Require)
	}
}

func TestBadItemsNameTheirFault(t *testing.T) {
	for want, n := range map[string]NamedShard{
		"has 0 bytes":    {},
		"has 254 bytes":  {Name: strings.Repeat("a", 254)},
		"not printable":  {Name: "a\x1b[2J"},
		`\u202e`:         {Name: "a\u202e"},
		"with a space":   {Name: "a "},
		"is not JSON":    {Name: "a", Data: []byte(`{"a":1} x`)},
		"in UTF-8":       {Name: "a", Data: []byte("\"\xff\"")},
		"has 4097 bytes": {Name: "a", Data: []byte(`"` + strings.Repeat("a", 4095) + `"`)},
		"the rule of":    {Name: "a", Require: "zone in ("},
		"atleast":        {Name: "a", Require: "atleast 2 (zone=a)"},
	} {
		assert.ErrorContains(t, n.Normalize(), want)
	}
}

// A list that is read and put again must not restart a name.
func FuzzNormalize(f *testing.F) {
	f.Add("a", []byte(`{"b":["\ud800",1e400],"b":2}`), "a notin (c,b),!d")
	f.Fuzz(func(t *testing.T, name string, data []byte, rule string) {
		once := NamedShard{Name: name, Data: data, Require: rule}
		err := once.Normalize()
		if err != nil {
			return
		}
		twice := once
		require.NoError(t, twice.Normalize())
		require.Equal(t, once, twice)
	})
}
