package export

import (
	"encoding/json"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/datamodel/keeper"
)

var goodLines = map[string]Line{
	`{"id":"a","state":{"n":1e400, "m":0.10}}`: {ID: "a", State: []byte(`{"n":1e400, "m":0.10}`)},
	`{"state":1,"id":9007199254740993,"version":2.0}`: {
		ID: "9007199254740993", Version: 2, State: []byte("1"),
	},
	`{"id":"\u00e4","state":[],"version":null,"stored":null}`:   {ID: "ä", State: []byte("[]")},
	`{"id":"?","escapedId":"%FF","stored":"AQ==","state":null}`: {ID: "\xff", Stored: []byte{1}},
	`{"id":"a","state":null,"etag":"e"}`:                        {ID: "a", State: []byte("null"), ETag: "e"},
	`{"id":"a","state":null,"log":[{"position":1,"value":"x"}]}`: {
		ID: "a", Log: []byte(`[{"position":1,"value":"x"}]`),
	},
	`{"id":"a","version":2,"state":5,"beforeVersion":1,"before":5}`: {
		ID: "a", Version: 2, State: []byte("5"), CopyOfVersion: 1,
	},
	`{"id":"a","alarms":[]}`:                            {ID: "a", Alarms: []byte("[]")},
	`{"id":"a","state":1,"beforeVersion":1,"before":2}`: {ID: "a", State: []byte("1")},
	`{"id":"a","beforeVersion":1,"before":2}`:           {ID: "a"},
}

var badLines = []string{
	`id,state`, `[]`, `{"id":"a","state":1}{}`, `{"id":"a","state":1`, `{"id":"a","state":}`, `{“id”:"a"}`, `{}`,
	`{"id":"a"}`, `{"id":"a","state":null}`, `{"id":"","state":1}`, `{"id":1.5,"state":1}`, `{"id":"\ud800","state":1}`,
	`{"id":"a","id":"b","state":1}`, `{"id":"a","state":1,"revision":2}`, `{"id":"a","state":1,"version":0}`,
	`{"id":"a","state":1,"etag":5}`, `{"id":"a","stored":"!"}`, `{"escapedId":"%","state":1}`,
}

func TestParse(t *testing.T) {
	for text, want := range goodLines {
		got, err := Parse([]byte(text))
		assert.NoError(t, err, text)
		assert.Equal(t, want, got, text)
	}
	for _, text := range badLines {
		_, err := Parse([]byte(text))
		assert.Error(t, err, text)
	}
}

// Whatever is accepted is JSON, and reads the same after an export.
func FuzzParse(f *testing.F) {
	for text := range goodLines {
		f.Add([]byte(text))
	}
	for _, text := range badLines {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		l, err := Parse(text)
		if err != nil || l.State == nil || !utf8.Valid(text) {
			return
		}
		require.True(t, json.Valid(text))
		x := keeper.Exported{Version: 1, State: l.State}
		again, err := Parse(appendLine(nil, l.ID, []byte{1}, x, x, parts{}, true))
		require.NoError(t, err)
		require.Equal(t, Line{ID: l.ID, Version: 1, State: l.State, ETag: keeper.ETag([]byte{1})}, again)
	})
}
