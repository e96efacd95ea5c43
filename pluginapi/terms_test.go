package pluginapi_test

import (
	"slices"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/pluginapi"
)

var (
	termsCluster = &pluginapi.Snapshot{Nodes: make([]pluginapi.Node, 2), Owners: make([]uint32, 9)}
	someTerms    = pluginapi.Terms{Priced: true, Budget: 1 << 40, Tolerance: 7, List: []pluginapi.Term{
		{Kind: pluginapi.TermRequire, Name: "eu", Nodes: []uint64{0, 1}, Shards: []byte{2, 1}},
		{Kind: pluginapi.TermLimit, Of: "players", Nodes: []uint64{1 << 63, 0}},
		{Kind: pluginapi.TermLimit, Of: "heap", Hard: true, Nodes: []uint64{5, 6}},
		{Kind: pluginapi.TermSpread, Groups: []uint32{0, 0, 1, 1, 2, 2, 3, 3, 1 << 31}, Nodes: []uint64{7, 7}},
		{Kind: pluginapi.TermShare, Percent: 5, Nodes: []uint64{1, 0}},
	}}
)

func TestTermsRoundTrip(t *testing.T) {
	got, err := pluginapi.DecodeTerms(pluginapi.AppendTerms(nil, &someTerms), termsCluster)
	require.NoError(t, err)
	require.Equal(t, &someTerms, got)
	for shard := range uint32(9) {
		require.Equal(t, shard == 1 || shard == 8, got.List[0].Selects(shard))
		require.True(t, got.List[1].Selects(shard))
	}
}

func TestTermsMayGrow(t *testing.T) {
	nodes := cbor.Tag{Number: 71, Content: make([]byte, 16)}
	data, err := cbor.Marshal(map[string]any{
		"later": []int{1}, "terms": []any{map[string]any{"kind": "later", "nodes": nodes, "sets": []int{1, 2}}},
	})
	require.NoError(t, err)
	got, err := pluginapi.DecodeTerms(data, termsCluster)
	require.NoError(t, err)
	require.Equal(t, []pluginapi.Term{{Kind: "later", Nodes: []uint64{0, 0}}}, got.List)
}

func TestBadTermsAreRefused(t *testing.T) {
	for says, list := range map[string][]pluginapi.Term{
		"want a kind":      {{Nodes: []uint64{0, 0}}},
		"each of 2 nodes":  {{Kind: pluginapi.TermPrefer, Nodes: []uint64{0}}},
		"each of 9 shards": {{Kind: pluginapi.TermPrefer, Nodes: []uint64{0, 0}, Shards: []byte{}}},
		"want a group for": {{Kind: pluginapi.TermSpread, Nodes: []uint64{0, 0}, Groups: []uint32{1}}},
		"at most 64 terms": slices.Repeat(someTerms.List[:1], pluginapi.MaxTerms+1),
	} {
		_, err := pluginapi.DecodeTerms(pluginapi.AppendTerms(nil, &pluginapi.Terms{List: list}), termsCluster)
		require.ErrorContains(t, err, says)
	}
	_, err := pluginapi.DecodeTerms(pluginapi.AppendFailure(nil, "no"), termsCluster)
	require.Equal(t, &pluginapi.Failure{Message: "no"}, err)
}

// Whatever is accepted can be indexed by any node and shard, and survives being encoded again.
func FuzzDecodeTerms(f *testing.F) {
	f.Add(pluginapi.AppendTerms(nil, &someTerms))
	f.Add(pluginapi.AppendFailure(nil, "no"))
	f.Add([]byte{0xf6})
	f.Fuzz(func(t *testing.T, data []byte) {
		terms, err := pluginapi.DecodeTerms(data, termsCluster)
		if err != nil || terms == nil {
			return
		}
		require.LessOrEqual(t, len(terms.List), pluginapi.MaxTerms)
		for _, term := range terms.List {
			require.Len(t, term.Nodes, 2)
			require.NotPanics(t, func() { term.Selects(8) })
		}
		again, err := pluginapi.DecodeTerms(pluginapi.AppendTerms(nil, terms), termsCluster)
		require.NoError(t, err)
		require.Equal(t, terms, again)
	})
}
