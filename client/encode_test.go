package client

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/assert"
)

func FuzzRawMessageIsEncodedAsByMarshal(f *testing.F) {
	for _, text := range []string{
		`{"put":"x"}`, `{"put": 1}`, "1\n", `"<"`, `">"`, `"&"`, "\"\u2028\"", "\"\u2029\"", "\"\xff\"", `{"put":`, ``,
	} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		want, wantErr := json.Marshal(json.RawMessage(text))
		got, err := encodeJSON(json.RawMessage(text))
		assert.Equal(t, wantErr != nil, err != nil)
		assert.Equal(t, string(want), string(got))
	})
}
