package jsonscan

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
)

// The scanner accepts what encoding/json accepts, strings have the same content, and a value keeps its hash when
// encoding/json rewrites its whitespace and escapes.
func FuzzAgainstEncodingJSON(f *testing.F) {
	for _, text := range []string{
		` {"b":[1,-0.5e+3,true,false,null,{}], "a":"<\u00e9\n\/"} `, `"\ud83d\ude00"`, `"\ud83d\u0041"`, `"\u12"`,
		`"\x"`, `"\`, "\"\n\"", `01`, `-`, `1.`, `1e`, `[1,]`, `[1}`, `{"a":1,}`, `{"a"}`, `{1:2}`, `nul`, ``, "1\x00",
		`[] []`, strings.Repeat("[", maxDepth) + strings.Repeat("]", maxDepth),
		strings.Repeat("[", maxDepth+1) + strings.Repeat("]", maxDepth+1),
	} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		hash := Hash(text)
		require.Equal(t, json.Valid(text), Valid(text))
		rewritten, err := json.Marshal(json.RawMessage(text))
		if err != nil || text == nil {
			return
		}
		require.Equal(t, hash, Hash(rewritten))
		var want string
		if text = bytes.TrimSpace(text); text[0] == '"' && utf8.Valid(Unquote(text)) && utf8.Valid(text) {
			require.NoError(t, json.Unmarshal(text, &want))
			require.Equal(t, want, string(Unquote(text)))
		}
	})
}

// The texts of one row have the same hash, and no two rows share one.
func TestHash(t *testing.T) {
	seen := map[uint64]string{}
	for _, row := range [][]string{
		{`{"a":1,"b":{"c":2,"d":3}}`, ` { "b" : {"d":3,"c":2}, "\u0061":1 }`},
		{`{"a":2,"b":{"c":1,"d":3}}`}, {`{"a":1,"b":{"c":3,"d":2}}`}, {`{"a":1}`}, {`{"a":1,"a":1}`}, {`{"A":1}`},
		{`[1,2]`, "[1,\n2]"}, {`[2,1]`}, {`[[1],2]`}, {`[[1,2]]`}, {`[]`}, {`[[]]`}, {`{}`}, {`""`},
		{`null`}, {`true`}, {`false`}, {`"null"`}, {`"100"`},
		{`100`, `100.00`, `1e2`, `0.1E+3`, `1000e-1`}, {`-100`}, {`10`}, {`0.01`, `1e-2`}, {`101`},
		{`0`, `-0.0`, `0e5`}, {`1e-999`}, {`1e999`}, {`1e9999999999999999999`}, {`1e9999999999999999998`},
		{`9007199254740992`}, {`9007199254740993`}, {`0.1`}, {`0.10000000000000000000000000000000000000001`},
		{`"é/😀"`, `"\u00E9\/\ud83d\ude00"`}, {`"\ud800"`}, {`"\ud801"`}, {`"\ufffd"`}, {"\"\xff\""},
		{`{"a":1`}, {`{"a":1}}`}, {``},
	} {
		hash := Hash([]byte(row[0]))
		require.NotContains(t, seen, hash, "%s and %s", row[0], seen[hash])
		seen[hash] = row[0]
		for _, text := range row[1:] {
			require.Equal(t, hash, Hash([]byte(text)), "%s and %s", row[0], text)
		}
	}
}

// Stored idempotency records depend on this value.
func TestHashIsStable(t *testing.T) {
	require.Equal(t, uint64(0xeb58796441de62b2), Hash([]byte(`{"put":{"a":[1.50,-2e3,0,"x",true,false,null]}}`)))
}
