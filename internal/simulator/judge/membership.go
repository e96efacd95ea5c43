package judge

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// probeRounds is the most rebalances that follow each change in excessMoves.
const probeRounds = 64

// excessMoves holds a strategy to Goal.MovesPercent. It is a probe: from a settled input, one node departs and then
// joins again. The least that can move is that node's shards.
func (s *Subject) excessMoves(settled *pluginapi.Snapshot, percent uint64) string {
	counts := settled.Placement().Counts
	at := slices.IndexFunc(settled.Candidates, func(n int) bool {
		return counts[n] > 0 && !slices.ContainsFunc(settled.Pinned, func(p pluginapi.Pin) bool { return p.Node == n })
	})
	if at < 0 || len(settled.Candidates) < 2 || len(settled.Busy) > 0 {
		return ""
	}
	node, in := settled.Candidates[at], withOwnNodes(settled)
	describe := func(event string, moves, least int) string {
		if float64(moves) <= float64(least)*float64(percent)/100+spareMoves {
			return ""
		}
		return fmt.Sprintf("if node %s %s, it moves %d of %s where %d would do, and its goal allows %d%% of that",
			in.Nodes[node].Name, event, moves, count(numPresent(in), "shard"), least, percent)
	}
	in.Owners, in.Standby, in.Standby2, in.Joining = slices.Clone(in.Owners), nil, nil, nil
	in.MaxMoves = uint64(len(in.Owners))
	if len(s.moves(in)) > 0 { // only the host's limit has held them back
		return ""
	}
	in.Nodes[node].State = pluginapi.StateLeaving
	in.Candidates = slices.Delete(slices.Clone(in.Candidates), at, at+1)
	var orphans []uint32
	for shard, owner := range in.Owners {
		if owner == uint32(node) {
			orphans = append(orphans, uint32(shard))
		}
	}
	if !s.reallocate(in, orphans) {
		return ""
	}
	moves, ended := s.settle(in)
	if detail := describe("departs", len(orphans)+moves, len(orphans)); detail != "" || !ended {
		return detail
	}
	in.Nodes[node].State, in.Candidates = settled.Nodes[node].State, settled.Candidates
	moves, _ = s.settle(in)
	return describe("joins", moves, max(in.Placement().Counts[node], len(orphans)))
}

// reallocate gives some shards of a probe new owners, and reports whether the strategy has answered.
func (s *Subject) reallocate(in *pluginapi.Snapshot, shards []uint32) bool {
	for _, shard := range shards {
		in.Owners[shard] = pluginapi.NoOwner
	}
	d := s.Strategy.Allocate(s.Context, s.input(in), shards)
	for k := 0; d.Err == nil && k < len(shards); k++ {
		in.Owners[shards[k]] = uint32(d.Homes.Nodes[k]) // NoTarget becomes NoOwner
	}
	return d.Err == nil
}

// settle applies the strategy's moves to a probe, and reports how many there were and whether they have ended.
func (s *Subject) settle(in *pluginapi.Snapshot) (total int, ended bool) {
	for range probeRounds {
		moves := s.moves(in)
		if len(moves) == 0 {
			return total, true
		}
		var released []uint32
		for _, mv := range moves {
			in.Owners[mv.Shard] = uint32(mv.Target)
			if mv.Target == pluginapi.NoTarget {
				released = append(released, mv.Shard)
			}
		}
		total += len(moves)
		if released != nil && !s.reallocate(in, released) {
			break
		}
	}
	return total, false
}
