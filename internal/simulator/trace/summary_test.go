package trace

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// cycling returns a trace whose rows go through so many IDs in turn.
func cycling(format string, rows, ids int) string {
	text := []byte("time,entity\n")
	for i := range rows {
		text = fmt.Appendf(text, "0,"+format+"\n", i%ids)
	}
	return string(text)
}

func TestWarnings(t *testing.T) {
	for name, c := range map[string]struct {
		text, separator string
		want            []string
	}{
		"no ID has the separator":   {cycling("a:%d", 10, 2), "/", []string{"separator-unused"}},
		"hardly any has it":         {cycling("a:%d", 1000, 2) + "0,a/1\n", "/", []string{"separator-unused"}},
		"some have it":              {"time,entity\n0,a\n0,a/1\n0,a\n", "/", nil},
		"row numbers":               {cycling("%d", 3, 3), "", []string{"unique-ids"}},
		"many IDs, nearly all once": {cycling("%d", 40_000, 39_000), "", []string{"unique-ids"}},
		"many IDs, each twice":      {cycling("%d", 40_000, 20_000), "", nil},
		"unique IDs with one key":   {cycling("a:%d", 10, 10), ":", nil},
		"shards":                    {"time,shard\n0,0\n0,1\n0,2\n", "", nil},
	} {
		trace := mustRead(t, c.text, Options{Shards: 4, KeySeparator: c.separator})
		text, err := json.Marshal(trace.Summary)
		require.NoError(t, err)
		var got struct{ Warnings []string }
		require.NoError(t, json.Unmarshal(text, &got))
		assert.Equal(t, c.want, got.Warnings, name)
	}
}

func TestFlatTrafficHasNoBusiestKeys(t *testing.T) {
	for _, ids := range []int{3000, 10_000} { // all keys are counted, or only some
		flat := cycling("u%d", 2*ids, ids)
		assert.Empty(t, mustRead(t, flat, Options{Shards: 4}).BusiestKeys)
		keys := mustRead(t, flat+cycling("hot%d", 50, 1), Options{Shards: 4}).BusiestKeys
		if assert.Len(t, keys, 1) {
			assert.Equal(t, "hot0", keys[0].Key)
		}
	}
}
