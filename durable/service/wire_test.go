package service

import (
	"encoding/json"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/service/contract"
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
	f.Fuzz(func(t *testing.T, body []byte) {
		if got, ok := scanTurns(body); ok {
			want := &contract.Request{}
			require.NoError(t, json.Unmarshal(body, want))
			require.Equal(t, want, got)
		}
	})
}
