package jsonvalue

import (
	"bytes"
	"encoding/json"
	"math/big"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

type base struct {
	ID     int
	Hidden string // by everything's own
	Clash  int
}

type Other struct {
	Clash int
	Title string `json:"Name"` // a tag wins over the field of Third
}

type Third struct{ Name *int }

// optional decodes itself, and knows null.
type optional struct {
	Null bool
	N    int
}

func (o *optional) UnmarshalJSON(text []byte) error {
	o.Null = string(text) == "null"
	return json.Unmarshal(text, &o.N)
}

type everything struct {
	base
	*Other
	Third
	Hidden  *string
	N       int    `json:"n,omitempty"`
	Upper   int    `json:"N"`
	Kind    string `json:"kind"`
	Quoted  int    `json:",string"`
	Ignored int    `json:"-"`
	BadTag  int    `json:"a'b"` //nolint:staticcheck // encoding/json ignores this name
	Flag    bool
	F       float64
	Number  json.Number
	Pair    [2]int
	List    []int
	Bytes   []byte
	ByName  map[string]int
	ByInt   map[int]int
	ByAddr  map[netip.Addr]int
	Addr    netip.Addr
	Time    time.Time
	Big     big.Int
	Any     any
	Raw     json.RawMessage
	RawPtr  *json.RawMessage
	Opt     optional
	Empty   struct{}
	Next    *everything
}

var misread = map[string]string{
	`{"n":1,"n":2}`:                     `duplicate key "n"`,
	`{"n":1,"\u006e":2}`:                `duplicate key "n"`,
	`{"kind":"a","KIND":"b"}`:           `duplicate key "KIND"`,
	`{"kind":"a","\u212aind":"b"}`:      `duplicate key`,
	`{"next":{"id":1,"ID":2}}`:          `duplicate key "ID"`,
	`{"byName":{"a":1,"b":2,"a":3}}`:    `duplicate key "a"`,
	`{"byInt":{"1":1,"+01":2}}`:         `duplicate key "+01"`,
	`{"byAddr":{"::1":1,"0::1":2}}`:     `duplicate key "0::1"`,
	`{"any":[{"a":{"a":1},"a":2}]}`:     `duplicate key "a"`,
	`{"raw":{"a":1,"a":2}}`:             `duplicate key "a"`,
	`null`:                              `null`,
	`{"next":{"list":[null]}}`:          `null into Go struct field .Next.List of type int`,
	`{"quoted":"null"}`:                 `null`,
	`{"list":[1,null]}`:                 `null`,
	`{"byName":{"a":null}}`:             `null`,
	`{"pair":[1,2,3]}`:                  `3 elements: want exactly 2`,
	`{"pair":[1]}`:                      `1 elements: want exactly 2`,
	"{\"kind\":\"\xff\"}":               `not valid UTF-8`,
	"{\"raw\":\"\xff\"}":                `not valid UTF-8`,
	`{"kind":"\ud800"}`:                 `unpaired surrogate`,
	`{"byName":{"\udc00\ud800":1}}`:     `unpaired surrogate`,
	`{"any":["\ud800x"]}`:               `unpaired surrogate`,
	`{"any":{"id":9007199254740993}}`:   `9007199254740993 would be rounded`,
	`{"ignored":1}`:                     `unknown field "ignored"`,
	`{"clash":1}`:                       `unknown field "clash"`,
	`{"a'b":1}`:                         `unknown field "a'b"`,
	`{"n":1} 2`:                         `more text after`,
	`{"n":null`:                         `unexpected EOF`,
	`{"n":{}}`:                          `cannot unmarshal object`,
	`{"byInt":{"x":1,"y":2},"pair":""}`: `cannot unmarshal number x`,
}

var readAsWritten = []string{
	`{"n":1,"N":2,"KIND":"\ud83d\ude00\ufffd","id":3,"name":"x","quoted":"4","pair":[1,2]}`,
	`{"hidden":null,"list":null,"bytes":null,"byName":null,"any":null,"raw":null,"opt":null,"empty":null,"next":null}`,
	`{"byName":{"a":1,"A":2},"byInt":{"1":1,"-1":2},"byAddr":{"::1":1,"::2":2},"bytes":"AQI=","addr":"::1"}`,
	`{"any":[9007199254740992,9223372036854775808,9223372036854776000,0.1,1e300,{"a":{"a":null}}]}`,
	`{"raw":{"\ud800":"\ud800","\ud801":9007199254740993},"rawPtr":["\ud800"]}`,
	`{"time":"2020-01-02T03:04:05Z","big":123456789012345678901234567890}`,
}

// What encoding/json would drop, replace or fill in is refused.
func TestMisreadingIsRefused(t *testing.T) {
	for text, why := range misread {
		_, err := Decode[everything]([]byte(text))
		assert.ErrorContains(t, err, why, text)
	}
	_, err := Decode[int64]([]byte("null"))
	assert.ErrorContains(t, err, "null")
	_, err = Decode[[]time.Time]([]byte("[null]"))
	assert.ErrorContains(t, err, "null")
	_, err = Decode[json.RawMessage]([]byte(strings.Repeat("[", 1<<20)))
	assert.ErrorContains(t, err, "exceeded max depth")
}

// Everything else is accepted.
func TestValidInputIsAccepted(t *testing.T) {
	for _, text := range readAsWritten {
		var want everything
		require.NoError(t, json.Unmarshal([]byte(text), &want))
		got, err := Decode[everything]([]byte(text))
		require.NoError(t, err, text)
		assert.Equal(t, want, got)
	}
	raw, err := Decode[json.RawMessage]([]byte(` [1.0, null] `))
	require.NoError(t, err)
	assert.Equal(t, `[1.0, null]`, string(raw))
}

// A number is rewritten only where an integer is wanted.
func TestOtherNumbersKeepTheirSpelling(t *testing.T) {
	got, err := Decode[everything]([]byte(`{"raw":[1.0,-0.0,1e3],"n":2.0,"opt":3e0,"number":4.0,"byInt":{"1":5.0}}`))
	require.NoError(t, err)
	assert.Equal(t, everything{
		Raw: json.RawMessage(`[1.0,-0.0,1e3]`), N: 2, Opt: optional{N: 3}, Number: "4.0", ByInt: map[int]int{1: 5},
	}, got)
}

// Go 1.26 ignores an invalid name in a tag, and Go 1.27 takes its beginning. Neither may drop the value.
func TestFieldWithAnInvalidTag(t *testing.T) {
	text := []byte(`{"badTag":1}`)
	var want everything
	require.NoError(t, json.Unmarshal(text, &want))
	got, err := Decode[everything](text)
	if want.BadTag == 0 {
		require.ErrorContains(t, err, "unknown field")
	} else {
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}

// Whatever Decode accepts has the value that a strict json.Decoder gives, unless that refuses a float for an integer.
func FuzzDecode(f *testing.F) {
	for text := range misread {
		f.Add([]byte(text))
	}
	for _, text := range readAsWritten {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		got, err := Decode[everything](text)
		if err != nil {
			return
		}
		var want everything
		d := json.NewDecoder(bytes.NewReader(text))
		d.DisallowUnknownFields()
		if err := d.Decode(&want); err != nil {
			require.NotEqual(t, text, plainNumbers(text), "%v", err)
			return
		}
		require.Equal(t, want, got)
	})
}

func BenchmarkDecode(b *testing.B) {
	type order struct {
		To    string
		Cents int64
		SKUs  []string
	}
	item := `{"id":12345,"name":"a name of some length","tags":["x","y"],"price":1.5,"stock":true},`
	b.Run("number", benchmarkOf[int64](`1`))
	b.Run("struct", benchmarkOf[order](`{"to":"ada","cents":100,"skus":["tea","milk"]}`))
	b.Run("map", benchmarkOf[map[string]any](item[:len(item)-1]))
	b.Run("document", benchmarkOf[json.RawMessage]("["+strings.Repeat(item, 100)+"0]"))
}

func benchmarkOf[T any](text string) func(*testing.B) {
	return func(b *testing.B) {
		b.ReportAllocs()
		for input := []byte(text); b.Loop(); {
			if _, err := Decode[T](input); err != nil {
				b.Fatal(err)
			}
		}
	}
}

// Many clients write null for a field that is not set. Like an omitted field, it leaves the zero value.
func TestNullFieldIsOmittedField(t *testing.T) {
	got, err := Decode[everything]([]byte(`{"n":null,"kind":null,"flag":null,"quoted":null,"pair":null,"addr":null,` +
		`"time":null,"big":null,"f":1}`))
	require.NoError(t, err)
	assert.Equal(t, everything{F: 1}, got)
}
