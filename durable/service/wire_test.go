package service

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/datamodel/contract"
)

// Whatever scanTurns accepts, encoding/json reads the same.
func FuzzScanTurns(f *testing.F) {
	usual := contract.AppendTurns(nil, "cart", []*contract.Entity{
		{ID: "größe", Epoch: 1<<64 - 1, Version: 2, State: []byte(`{"a": [1]}`), Turns: []contract.Turn{
			{Command: "add", Message: []byte("1e400"), Now: 7, Key: "k"}, {Command: "get"},
		}},
		{ID: "b", Turns: []contract.Turn{{Command: "get"}}},
	})
	_, ok := scanTurns(usual)
	require.True(f, ok, "what a node writes takes the short way")
	for i := range usual {
		f.Add(usual[:i+1])
	}
	f.Add(contract.AppendTurns(nil, "cart", []*contract.Entity{{ID: `"`, Turns: []contract.Turn{{Alarm: "ring"}}}}))
	for _, epoch := range []string{"18446744073709551616", "184467440737095516150", "01", "-1", "1.5", ""} {
		f.Add(bytes.Replace(usual, []byte("18446744073709551615"), []byte(epoch), 1))
	}
	for _, id := range []string{"\xff", "a\nb", `\u0061`} {
		f.Add(bytes.Replace(usual, []byte("größe"), []byte(id), 1))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if got, ok := scanTurns(body); ok {
			want := &contract.Request{}
			require.NoError(t, json.Unmarshal(body, want))
			require.Equal(t, want, got)
		}
	})
}
