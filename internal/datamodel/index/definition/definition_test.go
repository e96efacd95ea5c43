package definition

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/datamodel/index"
)

func FuzzParse(f *testing.F) {
	f.Add(`{ by = ["a", "-b.c"], show = ["d"], on = "" }`, `{"a":[1,"x"],"b":{"c":-0}}`, `[1]`, `1e999`)
	f.Add("a, b", `{"a":"`, `null`, `"x"`)
	f.Fuzz(func(t *testing.T, text, value, equal, from string) {
		d, err := Parse("indexes.x", text)
		if err != nil {
			return
		}
		again, err := Parse("indexes.x", d.Spec)
		require.NoError(t, err)
		require.Equal(t, d, again)
		entries, _ := d.Index.Entries([]byte(value))
		for _, key := range entries.Keys {
			require.LessOrEqual(t, len(key), index.MaxFields*(index.MaxString+18))
		}
		d.Explain([]byte(value))
		_, _, _ = d.Index.Range(index.Query{Equal: equal, From: from})
	})
}

func TestErrorsNameTheCause(t *testing.T) {
	for text, want := range map[string]string{
		`{ by = ["a"], shw = [] }`: `did you mean "show"`, `$.a.b`: `did you mean "a.b"`, `tags[*]`: `mean "tags"`,
		`a,-a`: "twice", `a,b,c,d,e`: "5 paths", `{ by = "a" }`: "a list", `{"by":["a"]}`: "TOML", `a,`: "not a path",
		`{by=["zip desc"]}`: `mean "-zip"`, `a, b.c ASC`: `mean "b.c"`, `-$.a`: `mean "-a"`,
		`["zip"]`: `{ by = ["zip"] }`, `[zip`: `{ by = ["status"] }`,
	} {
		_, err := Parse("indexes.x", text)
		assert.ErrorContains(t, err, want, text)
	}
	x, err := index.New([]string{"status", "b"}, []string{"c"})
	require.NoError(t, err)
	for want, q := range map[string]index.Query{
		"JSON array": {Equal: "open"}, "3 values": {Equal: "[1,2,3]"}, "leaves none": {Equal: "[1,2]", From: "1"},
		"for status": {Equal: "[[1]]"}, "different types": {From: "1", Before: `"2"`}, "quotes": {From: "2026-01-01"},
	} {
		_, _, err := x.Range(q)
		assert.ErrorContains(t, err, want)
	}
	_, err = x.Entries([]byte(`{"status":[1],"b":[2]}`))
	assert.ErrorContains(t, err, "arrays")
	for excess := range 2 {
		text := strings.Repeat("x", index.MaxShowBytes-len(`{"c":""}`)+excess)
		entries, err := x.Entries([]byte(`{"status":1,"b":2,"c":"` + text + `"}`))
		require.NoError(t, err)
		assert.Equal(t, excess > 0, entries.Truncated)
	}
	assert.Contains(t, (&Definition{Index: x}).Explain([]byte(`{"Status":1}`)), `did you mean "Status"`)
}

func TestExplainSuggestsAWholePath(t *testing.T) {
	for path, want := range map[string]string{
		"state.status": `has no field "state.status" (did you mean "status"?)`,
		"value.a.zip":  `has no field "value.a.zip" (did you mean "a.zip"?)`,
		"a.zpi":        `has no field "a.zpi" (did you mean "a.zip"?)`,
		"other.thing":  `has no field "other.thing"`,
		"a.zip":        "",
	} {
		d, err := Parse("indexes.x", path)
		require.NoError(t, err)
		assert.Equal(t, want, d.Explain([]byte(`{"status":1,"a":{"zip":2}}`)))
	}
}
