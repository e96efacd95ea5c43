package strategy

import (
	"bytes"
	"encoding/json"
	"math"
	"math/rand/v2"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/host/harness/scenario"
	"github.com/droverhq/drover/internal/encoding/snapshotfile"
	"github.com/droverhq/drover/internal/simulator/answers"
	"github.com/droverhq/drover/internal/strategy/records"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies/leastshard"
)

// The JSON and the scenario of a record both give a strategy the recorded input.
func TestRecordedCallKeepsItsInput(t *testing.T) {
	s, err := host.NewNative("native", leastshard.Declared{}, nil)
	require.NoError(t, err)
	r := rand.New(rand.NewPCG(1, 0))
	for k := range uint64(10) {
		snap, shards := answers.Random(r)
		snap.Seed = math.MaxUint64 >> (k % 3)
		op := pluginapi.OpAllocate
		if k%2 == 0 || len(shards) == 0 {
			op, shards = pluginapi.OpRebalance, nil
		}
		e := records.Entry{Record: s.Call(t.Context(), op, snap, shards, 0).Record}
		in, err := inputOf(e)
		require.NoError(t, err)

		var out bytes.Buffer
		require.NoError(t, showCall(&out, e, in))
		var shown struct {
			Input    json.RawMessage
			Decision *decisionView
		}
		require.NoError(t, json.Unmarshal(out.Bytes(), &shown))
		require.NotNil(t, shown.Decision)
		again, err := snapshotfile.Parse(shown.Input)
		require.NoError(t, err)
		require.Equal(t, e.Record.Input, s.Call(t.Context(), again.Op, &again.Snapshot, again.Shards, 0).Record.Input)

		path := filepath.Join(t.TempDir(), "call.toml")
		require.NoError(t, saveCall(path, e.Record, in))
		saved, err := scenario.Load(path)
		require.NoError(t, err)
		snap, err = saved[0].Cluster.Snapshot()
		require.NoError(t, err)
		require.Equal(t, e.Record.Input, s.Call(t.Context(), op, snap, shards, 0).Record.Input)
	}
}
