package constraint

import (
	"slices"
	"strings"

	"github.com/droverhq/drover/pluginapi"
)

// limits counts what each node holds against the hard limits of a policy. A moving shard counts on both of its nodes,
// and an unknown figure as the mean of the known ones, without those of waiting shards. The units and their bounds are
// those of package policy, so that both agree on what fits.
type limits struct {
	in   *pluginapi.Snapshot
	list []limit
	// metrics has the hard limits on the metrics of the application.
	metrics []limit
	// unmeasured says that a hard limit has no figure for its mean, which is then 0.
	unmeasured bool
	// triesGuesses says that a shard without a figure fits an empty node, even if the mean does not.
	triesGuesses bool
}

// cutOff is what a figure counts as that was too large for its unit, which may have been chosen for smaller nodes.
const cutOff = 1 << 44

type limit struct {
	label      string
	term       *pluginapi.Term
	values     []uint32 // by shard; nil if each counts as the mean
	isScaled   bool     // those are not whole numbers
	mean       uint64
	used, most []uint64 // by node
	guessed    []bool   // by node: it owns a shard that counts as the mean
}

// countLimits counts the shards of a snapshot against those of its terms that are hard limits.
func countLimits(terms []pluginapi.Term, in *pluginapi.Snapshot) *limits {
	ls, index := &limits{in: in}, -1
	for k := range terms {
		t := &terms[k]
		if t.Kind != pluginapi.TermLimit {
			continue
		}
		index++
		if !t.Hard {
			continue
		}
		l, measured := readLimit(t, in)
		l.label = t.Kind.Label(t.Name, index)
		ls.list = append(ls.list, l)
		if !strings.HasPrefix(t.Of, "#") {
			ls.metrics = append(ls.metrics, l)
		}
		ls.unmeasured = ls.unmeasured || !measured
	}
	for shard := 0; shard < len(in.Owners) && ls.list != nil; shard++ {
		ls.add(uint32(shard), in.OwnerOf(uint32(shard)))
	}
	for _, b := range in.Busy {
		ls.arrive(b.Shard, b.Target)
	}
	return ls
}

func readLimit(t *pluginapi.Term, in *pluginapi.Snapshot) (l limit, measured bool) {
	l = limit{term: t, mean: 1, used: make([]uint64, len(t.Nodes)), most: slices.Clone(t.Nodes)}
	l.guessed = make([]bool, len(t.Nodes))
	shift, factor, scale := 0, uint64(1), pluginapi.WholeScale
	switch t.Of {
	case "#shards":
		return l, true
	case "#traffic":
		l.values, factor = in.Load.RateSlow, 1000
	case "#bytes":
		l.values, shift = make([]uint32, len(in.Load.Bytes)), 10
		for shard, size := range in.Load.Bytes {
			l.values[shard] = uint32(min(size, 1<<41) >> shift)
			if size == pluginapi.UnknownBytes {
				l.values[shard] = pluginapi.UnknownLoad
			}
		}
	default:
		l.values, scale = in.Load.Scaled(t.Of)
		l.isScaled = scale != pluginapi.WholeScale
	}
	for n, most := range l.most {
		if scale == pluginapi.WholeScale {
			l.most[n] = min(most>>shift, 1<<46) * factor
		} else {
			l.most[n] = min(scale.Of(most), 1<<56)
		}
	}
	var total, known uint64
	for shard, v := range l.values {
		switch owner := in.Owners[shard]; {
		case !t.Selects(uint32(shard)):
		case v != pluginapi.UnknownLoad:
			total, known = total+uint64(v), known+1
		case owner != pluginapi.NoOwner:
			l.guessed[owner] = true
		}
	}
	for _, shard := range in.Waiting {
		if len(l.values) > 0 && in.Owners[shard] == pluginapi.NoOwner && t.Selects(shard) &&
			l.values[shard] != pluginapi.UnknownLoad {
			total, known = total-uint64(l.values[shard]), known-1
		}
	}
	l.mean = total / max(known, 1)
	return l, known > 0
}

// beyondLimits returns the shards without an owner whose figure for a metric exceeds a hard limit on every node.
func beyondLimits(terms []pluginapi.Term, in *pluginapi.Snapshot) (shards []uint32) {
	for k := range terms {
		t := &terms[k]
		if !t.Hard || len(t.Nodes) == 0 {
			continue
		}
		values, scale := in.Load.Scaled(t.Of)
		most := scale.Of(slices.Max(t.Nodes))
		for i, v := range values {
			isBeyond := v != pluginapi.UnknownLoad && uint64(v) > most
			if isBeyond && in.Owners[i] == pluginapi.NoOwner && t.Selects(uint32(i)) {
				shards = append(shards, uint32(i))
			}
		}
	}
	slices.Sort(shards)
	return slices.Compact(shards)
}

// isGuess reports whether a shard counts as the mean.
func (l *limit) isGuess(shard uint32) bool {
	return len(l.values) == 0 || l.values[shard] == pluginapi.UnknownLoad
}

func (l *limit) of(shard uint32) uint64 {
	switch {
	case !l.term.Selects(shard):
		return 0
	case l.isGuess(shard):
		return l.mean
	case l.isScaled && l.values[shard] == pluginapi.UnknownLoad-1:
		return cutOff
	}
	return uint64(l.values[shard])
}

// exceeded returns the label of the first limit over which the shard of a query would take a node, or which the node
// exceeds already. Otherwise it returns "".
func (ls *limits) exceeded(q query, node int) string {
	if node == pluginapi.NoTarget || !q.alone && node == ls.in.OwnerOf(q.shard) {
		return ""
	}
	for k := range ls.list {
		l := &ls.list[k]
		needed, freed := l.of(q.shard), l.sum(q.leaving)
		if ls.triesGuesses && l.isGuess(q.shard) {
			needed = min(needed, max(l.most[node], 1))
		}
		if !q.alone {
			needed += l.used[node] + l.sum(q.arriving)
		}
		if l.term.Selects(q.shard) && needed > l.most[node]+freed {
			return l.label
		}
	}
	return ""
}

// isExceeded reports whether a node is over a limit.
func (ls *limits) isExceeded(node int) bool {
	return slices.ContainsFunc(ls.list, func(l limit) bool { return l.used[node] > l.most[node] })
}

// unmeasuredBy returns the label of the first limit on a metric for which a shard has no figure, or "".
func (ls *limits) unmeasuredBy(shard uint32) string {
	for k := range ls.metrics {
		l := &ls.metrics[k]
		if l.term.Selects(shard) && l.isGuess(shard) {
			return l.label
		}
	}
	return ""
}

func (l *limit) sum(shards []uint32) (total uint64) {
	for _, shard := range shards {
		total += l.of(shard)
	}
	return total
}

// lacksFigures reports whether a hard limit has no figure at all, or none for a shard that a node owns.
func (ls *limits) lacksFigures(node int) bool {
	return ls.unmeasured || node != pluginapi.NoTarget &&
		slices.ContainsFunc(ls.list, func(l limit) bool { return l.guessed[node] })
}

// arrive counts a shard on a node to which it is on its way.
func (ls *limits) arrive(shard uint32, node int) {
	if node != ls.in.OwnerOf(shard) {
		ls.add(shard, node)
	}
}

func (ls *limits) add(shard uint32, node int) {
	for k := 0; k < len(ls.list) && node != pluginapi.NoTarget; k++ {
		ls.list[k].used[node] += ls.list[k].of(shard)
	}
}
