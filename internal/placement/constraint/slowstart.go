package constraint

import (
	"time"

	"github.com/droverhq/drover/pluginapi"
)

// A hard limit cannot count a shard that has neither a measured nor a declared figure. So such shards start slowly, as
// TCP does. A worker first gets one. Then it may wait for as many figures as it has other shards, which doubles its
// shards with each round of reports. Meanwhile the hard limit counts the new ones as the mean. That is a guess, so
// together they get only half of the free room, and the last ones start singly.
//
// A shard that has run for FirstFigureTimeout without a figure is no longer waited for. If no shard of the type has a
// figure by then, nobody reports the metric, and all may start.

// FirstFigureTimeout is how long a running shard's first figure is waited for.
const FirstFigureTimeout = 30 * time.Second

// slowStart counts the shards of each worker, by its index in the terms. The zero value limits nothing.
type slowStart struct {
	awaited []int // those whose first figure is waited for
	others  []int
}

// countStarts needs the count of the limits, without reservations.
func (s *Set) countStarts() slowStart {
	counted, nodes := s.usage.counted, len(s.Policy.input.Nodes)
	if !s.leader.SlowStart() || len(counted.metrics) == 0 {
		return slowStart{}
	}
	starts, timedOut := slowStart{awaited: make([]int, nodes), others: make([]int, nodes)}, false
	for i := range s.t.NumShards() {
		owner := counted.in.OwnerOf(i)
		switch {
		case owner == pluginapi.NoTarget:
		case counted.unmeasuredBy(i) == "":
			starts.others[owner]++
		case s.leader.AwaitsFigure(i):
			starts.awaited[owner]++
		default:
			starts.others[owner]++
			timedOut = true
		}
	}
	if timedOut && counted.unmeasured {
		return slowStart{}
	}
	for _, b := range counted.in.Busy {
		starts.arrive(counted.unmeasuredBy(b.Shard) != "", b.Target)
	}
	return starts
}

// arrive counts a shard that is on its way to a worker.
func (c *slowStart) arrive(isUnmeasured bool, node int) {
	if isUnmeasured && c.awaited != nil && node != pluginapi.NoTarget {
		c.awaited[node]++
	}
}

// IsUnmeasured reports whether a shard starts slowly.
func (s *Set) IsUnmeasured(shard uint32) bool { return s.unmeasuredBy(shard) != "" }

// unmeasuredBy returns the label of the hard limit for which a shard starts slowly, or "".
func (s *Set) unmeasuredBy(shard uint32) string {
	if !s.HasLimits() {
		return ""
	}
	counted := s.limits()
	if s.usage.starts.awaited == nil {
		return ""
	}
	return counted.unmeasuredBy(shard)
}

// UnmeasuredStarts returns how many more shards that start slowly a worker may get now. Call it only after IsUnmeasured
// has reported true for some shard.
func (s *Set) UnmeasuredStarts(slot uint32) int {
	node, starts := s.Policy.at(s.t.Node(slot)).index, &s.usage.starts
	if node == pluginapi.NoTarget {
		return 1
	}
	awaited, allowed := starts.awaited[node], starts.others[node]
	for _, l := range s.usage.counted.metrics {
		if l.mean > 0 {
			places := (l.most[node]-min(l.used[node], l.most[node]))/l.mean + uint64(awaited)
			allowed = int(min(uint64(allowed), places/2))
		}
	}
	return max(max(allowed, 1)-awaited, 0)
}

func (s *Set) checkSlowStart(q query) (bool, string) {
	if q.alone || s.isCounted(q) {
		return false, ""
	}
	label := s.unmeasuredBy(q.shard)
	return label != "" && s.UnmeasuredStarts(q.node.Slot) == 0, label
}
