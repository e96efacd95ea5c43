package scenario_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/service/scenario"
)

const bump = `given = [{ state = { count = 0 }, entries.cards.a = { n = 1 } }]
[[step]]
command = "entries"
message = [{ op = "bump", key = "a" }]
expect.entries.cards.a = `

func TestOtherEntriesFail(t *testing.T) {
	_, err := play(t, services(t, nil), bump+"{ n = 1 }")
	assert.ErrorContains(t, err, `got: {"cards":{"a":{"n":2}}}`)

	records, err := play(t, services(t, nil), bump+"{ n = 2 }")
	require.NoError(t, err)
	changed := services(t, func(next codeFunc) codeFunc {
		return func(body []byte) ([]byte, error) {
			return next(bytes.ReplaceAll(body, []byte(`"n":1`), []byte(`"n":5`)))
		}
	})
	assert.ErrorAs(t, scenario.Repeat(t.Context(), changed, records), new(*scenario.DifferenceError))
}

func TestWrongUsesOfCollectionsFail(t *testing.T) {
	large := `"` + strings.Repeat("x", 1<<20) + `"`
	for want, result := range map[string]string{
		`the "need" of the service`: `"need":[{"collection":"a","keys":["b"]}]`,
		"must return its state":     `"turns":[{"reply":1,"writes":[["a","b",1]]}]`,
		"too-large":                 `"version":2,"state":1,"turns":[{"reply":1,"writes":[["a","b",` + large + `]]}]`,
	} {
		all := services(t, func(codeFunc) codeFunc {
			return func([]byte) ([]byte, error) { return []byte(`{"entities":[{` + result + `}]}`), nil }
		})
		_, err := play(t, all, `step = [{ command = "go", expect.reply = 1 }]`)
		assert.ErrorContains(t, err, want)
	}
}

func TestInvalidEntries(t *testing.T) {
	for expect, want := range map[string]string{
		`entries = {}`:                "a table for each collection",
		`entries.a = 1`:               "a table for each collection",
		`entries_json = '{"a":null}'`: "a table for each collection",
		`entries."1" = {}`:            "the name of a collection",
		`entries.a."" = 1`:            "1 to 512 bytes",
	} {
		_, err := scenario.Parse("t.toml", "[[step]]\nexpect."+expect)
		assert.ErrorContains(t, err, want, expect)
	}
}
