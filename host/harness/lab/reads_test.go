package lab

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies/hash"
)

// declaring is the built-in hash, but gives the zone of a node as its reason, and fails beyond some shards.
type declaring struct {
	hash.Declared
	reads []string
	takes int
}

func (d declaring) Reads(pluginapi.Config) []string { return d.reads }

func (d declaring) Allocate(s *pluginapi.Snapshot, shards []uint32) (pluginapi.Homes, error) {
	if len(shards) > d.takes {
		return pluginapi.Homes{}, errors.New("too many")
	}
	homes, err := d.Strategy.Allocate(s, shards)
	homes.Reason = s.Nodes[0].Zone
	return homes, err
}

func TestAWrongDeclarationFails(t *testing.T) {
	c := NewCluster(2, 4).Zone("z", "a")
	conform := func(d declaring) []*Fault {
		faults, err := Native("d", d).Conform(t.Context(), c)
		require.NoError(t, err)
		return faults
	}
	require.Empty(t, conform(declaring{reads: []string{"nodes.zone"}, takes: pluginapi.MaxAllocation}))

	faults := conform(declaring{reads: []string{"nodes.zone"}, takes: pluginapi.MaxAllocation - 1})
	require.Len(t, faults, 1)
	require.Contains(t, faults[0].Right, "most_shards")

	misspelt := declaring{reads: []string{"nodes.zones"}, takes: pluginapi.MaxAllocation}
	faults = conform(misspelt)
	require.Len(t, faults, 1)
	require.ErrorIs(t, faults[0].Answer.Err, host.ErrReads)
	require.Contains(t, faults[0].What, `["nodes.zone"]`)

	s := Native("d", misspelt)
	run, err := Simulate(t.Context(), s, c, Options{Rounds: 3})
	require.NoError(t, err)
	require.ErrorIs(t, IsFault(s.Failure(run)).Answer.Err, host.ErrReads)
}

func TestAPartialRecordServesOnlyItsOwnStrategy(t *testing.T) {
	h, err := host.NewNative("hash", hash.Declared{}, nil)
	require.NoError(t, err)
	for shards, want := range map[int]Judgement{100: Agrees, 30_000: NotCompared} {
		in, err := NewCluster(2, shards).Even().Snapshot()
		require.NoError(t, err)
		record := h.Call(t.Context(), pluginapi.OpRebalance, in, nil, 0).Record
		got, err := Native("other", hash.Declared{}).Backtest(t.Context(), record, nil)
		require.NoError(t, err)
		require.Equal(t, want, got.Judgement)
	}
}
