package session

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func TestSessionFollowsWorkers(t *testing.T) {
	a := protocol.WorkerRecord{Member: sharding.Member{Node: "a", Incarnation: sharding.Incarnation{1}}, Address: "a:1"}
	b := protocol.WorkerRecord{Member: sharding.Member{Node: "b", Incarnation: sharding.Incarnation{2}}}
	s := New(Config{Regions: []protocol.RegionInfo{{Type: "t", Workers: &protocol.WorkerSettings{}}}})
	// update applies the next revision, in parts, and returns the workers that it concerns.
	update := func(full bool, workers protocol.WorkerDelta, owner sharding.Member) WorkersChanged {
		u := &protocol.ShardMapUpdate{From: s.revision, To: sharding.Revision{Index: s.revision.Index + 1}, Full: full}
		shards := []protocol.ShardRecord{{Shard: 0, Owner: owner}, {Shard: 1, Owner: owner}}
		u.Types = []protocol.TypeDelta{{Type: "t", NumShards: 2, Workers: &workers, Shards: shards}}
		s.out = nil
		for _, part := range u.Parts(1) {
			s.mapUpdated(part)
		}
		var changed WorkersChanged
		for _, c := range s.out {
			if to, is := c.(ToRegion); is {
				require.Empty(t, to.Type, "no region has the type")
			}
			if w, is := c.(WorkersChanged); is {
				changed = w
			}
		}
		return changed
	}
	update(true, protocol.WorkerDelta{All: true, Changed: []protocol.WorkerRecord{b, a}}, a.Member)
	workers, _ := s.Workers("t")
	assert.Equal(t, []protocol.WorkerRecord{a, b}, workers)
	assert.Empty(t, s.Members())

	moved := update(false, protocol.WorkerDelta{}, b.Member)
	assert.Subset(t, moved.Changed, []sharding.Incarnation{{1}, {2}})
	assert.Equal(t, b.Member, s.Record("t", 1).Owner)

	lagged := update(false, protocol.WorkerDelta{All: true, Changed: []protocol.WorkerRecord{b}}, b.Member)
	assert.Contains(t, lagged.Gone, a.Member.Incarnation)
	assert.NotContains(t, lagged.Changed, a.Member.Incarnation)
	update(false, protocol.WorkerDelta{Gone: []sharding.Incarnation{{2}}}, sharding.Member{})
	workers, isWorkerType := s.Workers("t")
	assert.Empty(t, workers)
	assert.True(t, isWorkerType)
}

// One update may span a handoff and the next plan. The target then has to prepare the shard again.
func TestNewEpochWakesTheSameTarget(t *testing.T) {
	target := sharding.Member{Node: "b", Incarnation: sharding.Incarnation{2}}
	s := New(Config{})
	for k, workers := range [][]protocol.WorkerRecord{{{Member: target}}, nil} {
		record := protocol.ShardRecord{State: protocol.Homed, Epoch: sharding.Epoch(k + 1), Target: target}
		s.out = nil
		s.mapUpdated(&protocol.ShardMapUpdate{
			From: s.revision, To: sharding.Revision{Index: uint64(k + 1)}, Full: k == 0,
			Types: []protocol.TypeDelta{{
				Type: "t", NumShards: 1, Workers: &protocol.WorkerDelta{Changed: workers},
				Shards: []protocol.ShardRecord{record},
			}},
		})
	}
	require.IsType(t, WorkersChanged{}, s.out[0])
	assert.Contains(t, s.out[0].(WorkersChanged).Changed, target.Incarnation)
}
