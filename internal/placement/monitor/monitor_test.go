package monitor

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

type snapshot = pluginapi.Snapshot

// cluster has three nodes, and 30 shards of 100 messages a second on the first.
func cluster() *snapshot {
	return &snapshot{
		Nodes: []pluginapi.Node{{Name: "a"}, {Name: "b"}, {Name: "c"}}, Candidates: []int{0, 1, 2},
		Owners: make([]uint32, 30), Load: pluginapi.ShardLoads{RateFast: slices.Repeat([]uint32{100_000}, 30)},
	}
}

func at(round int) sharding.Instant {
	return sharding.Instant(1).Add(time.Duration(round) * 2 * time.Second)
}

// Only moves that repeat under steady conditions are a finding.
func TestNeverSettles(t *testing.T) {
	const never = -1
	type story func(round int, in *snapshot) pluginapi.Plan
	move := func(in *snapshot, shard, from, to int) pluginapi.Plan {
		in.Owners[shard] = uint32(from)
		return pluginapi.Plan{Moves: []pluginapi.Move{{Shard: uint32(shard), Target: to}}}
	}
	swing := func(change func(odd uint32, in *snapshot)) story {
		return func(r int, in *snapshot) pluginapi.Plan {
			change(uint32(r%2), in)
			return move(in, 0, r%2, 1-r%2)
		}
	}
	steady := swing(func(uint32, *snapshot) {})
	every := func(n int) story {
		return func(r int, in *snapshot) (p pluginapi.Plan) {
			if r%n == 0 {
				p = steady(r/n, in)
			}
			return p
		}
	}
	metric := func(value uint32) []pluginapi.ShardMetric {
		return []pluginapi.ShardMetric{{Name: "cost", Values: slices.Repeat([]uint32{value}, 30)}}
	}
	standby := func(from, to int) pluginapi.Plan {
		return pluginapi.Plan{Standbys: []pluginapi.StandbyMove{{From: from, To: to}}}
	}
	for name, c := range map[string]struct {
		round int
		plan  story
	}{
		"back and forth":   {5, steady},
		"with a cooldown":  {100, every(20)},
		"in a circle":      {5, func(r int, in *snapshot) pluginapi.Plan { return move(in, 0, r%3, (r+1)%3) }},
		"a standby":        {5, func(r int, _ *snapshot) pluginapi.Plan { return standby(1+r%2, 2-r%2) }},
		"under noise":      {5, swing(func(odd uint32, in *snapshot) { in.Load.RateFast[1] += odd * 90_000 })},
		"a steady metric":  {5, swing(func(odd uint32, in *snapshot) { in.Load.Metrics = metric(1000 + odd) })},
		"a metric changes": {never, swing(func(odd uint32, in *snapshot) { in.Load.Metrics = metric(1000 << odd) })},
		"a node's metric changes": {never, swing(func(odd uint32, in *snapshot) {
			in.Nodes[2].Metrics = []pluginapi.NodeMetric{{Name: "heap", Value: 1000 << odd}}
		})},
		"rare corrections": {never, every(50)},
		"deferred":         {never, func(r int, in *snapshot) pluginapi.Plan { return move(in, 0, 0, 1+r%2) }},
		"standby deferred": {never, func(int, *snapshot) pluginapi.Plan { return standby(1, 2) }},
		"there and back": {never, func(r int, in *snapshot) pluginapi.Plan {
			return move(in, r%30, min(r/30, 1), 1-min(r/30, 1))
		}},
		"among other moves": {never, func(r int, in *snapshot) pluginapi.Plan {
			if r%10 == 5 {
				return move(in, 1+r/10%29, r/290%2, 2)
			}
			return every(10)(r, in)
		}},
		"load changes": {never, swing(func(odd uint32, in *snapshot) { in.Load.RateFast[1] += odd * 900_000 })},
		"other types": {never, swing(func(odd uint32, in *snapshot) {
			in.Nodes[1].Load.OtherBytes = pluginapi.Known(uint64(odd) << 30)
		})},
		"a node fails messages": {never, swing(func(odd uint32, in *snapshot) {
			in.Nodes[1].Load.Failures = pluginapi.Known(uint64(odd) * 500)
		})},
		"restarts":   {never, swing(func(odd uint32, in *snapshot) { in.Nodes[2].Incarnation = fmt.Sprint(odd) })},
		"candidates": {never, swing(func(odd uint32, in *snapshot) { in.Candidates = in.Candidates[:2+odd] })},
	} {
		var m Monitor
		found := never
		for r := 0; r < 1000 && found == never; r++ {
			in := cluster()
			m.Rebalanced(at(r), in, c.plan(r, in))
			if list := m.Findings(); len(list) > 0 {
				assert.Equal(t, finding.NeverSettles, list[0].Name, name)
				found = r
			}
		}
		assert.Equal(t, c.round, found, name)
		for r := range quietPlans {
			m.Rebalanced(at(1000+r), cluster(), pluginapi.Plan{})
		}
		assert.Empty(t, m.Findings(), "%s: after the moves have ended", name)
	}
}

// A shard is unallocated from MaxWait until it has an owner, or no node could take it.
func TestUnallocated(t *testing.T) {
	allocate := func(m *Monitor, round int, in *snapshot, node int) {
		m.Allocated(at(round), in, []uint32{7}, pluginapi.Homes{Nodes: []int{node}})
	}
	pinned := cluster()
	pinned.Pinned = []pluginapi.Pin{{Shard: 7}}
	for name, end := range map[string]func(*Monitor){
		"by the strategy": func(m *Monitor) { allocate(m, 16, cluster(), 0) },
		"by the host":     func(m *Monitor) { m.Rebalanced(at(16), cluster(), pluginapi.Plan{}) },
		"no candidates":   func(m *Monitor) { allocate(m, 16, &snapshot{}, pluginapi.NoTarget) },
		"pinned":          func(m *Monitor) { allocate(m, 16, pinned, pluginapi.NoTarget) },
	} {
		var m Monitor
		for r := range 16 {
			assert.Empty(t, m.Findings())
			allocate(&m, r, cluster(), pluginapi.NoTarget)
		}
		assert.Equal(t, finding.Unallocated, m.Findings()[0].Name)
		end(&m)
		assert.Empty(t, m.Findings(), name)
	}
}
