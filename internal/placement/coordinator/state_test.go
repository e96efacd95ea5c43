package coordinator

import (
	"slices"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func snapshotOf(t require.TestingT, s *metadata.State) []byte {
	b, err := s.Snapshot()
	require.NoError(t, err)
	return b
}

func allRecords(s *metadata.State) map[sharding.TypeName][]protocol.ShardRecord {
	out := map[sharding.TypeName][]protocol.ShardRecord{}
	for _, n := range s.Types() {
		out[n] = s.Shards(n)
	}
	return out
}

// applyUnseen applies an entry to the state, without a step of the leader.
func (r *rig) applyUnseen(kind protocol.Kind, e protocol.Entry) Result {
	r.index++
	e.Kind, e.Term = kind, r.term
	return r.m.state.Apply(r.index, r.term, &e)
}

func handovers(t *metadata.Type) (shards []uint32) {
	for i := range t.NumShards() {
		if _, exists := t.Handover(i); exists {
			shards = append(shards, i)
		}
	}
	return shards
}

func without(stores []sharding.Incarnation, store sharding.Incarnation) []sharding.Incarnation {
	return slices.DeleteFunc(slices.Clone(stores), func(o sharding.Incarnation) bool { return o == store })
}
