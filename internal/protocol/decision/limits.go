package decision

import (
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// Limits counts what each node holds against the hard limits of a policy. A moving shard counts on both of its nodes,
// and an unknown figure as the mean of the known ones, without those of waiting shards. The units and their bounds are
// those of package policy, so that both agree on what fits.
type Limits struct {
	in   *pluginapi.Snapshot
	list []limit
	// unmeasured says that a hard limit is not checked, because none of its shards has a figure.
	unmeasured bool
}

type limit struct {
	label      string
	term       *pluginapi.Term
	values     []uint32 // by shard; nil if each counts as the mean
	mean       uint64
	used, most []uint64 // by node
	guessed    []bool   // by node: it owns a shard that counts as the mean
}

// HardLimits counts the shards of a snapshot against those of its terms that are hard limits.
func HardLimits(terms []pluginapi.Term, in *pluginapi.Snapshot) *Limits {
	ls, index := &Limits{in: in}, -1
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
		if measured {
			l.label = t.Kind.Label(t.Name, index)
			ls.list = append(ls.list, l)
		}
		ls.unmeasured = ls.unmeasured || !measured
	}
	for shard := 0; shard < len(in.Owners) && ls.list != nil; shard++ {
		ls.add(uint32(shard), in.OwnerOf(uint32(shard)))
	}
	for _, b := range in.Busy {
		ls.Add(b.Shard, b.Target)
	}
	return ls
}

func readLimit(t *pluginapi.Term, in *pluginapi.Snapshot) (l limit, measured bool) {
	l = limit{term: t, mean: 1, used: make([]uint64, len(t.Nodes)), most: slices.Clone(t.Nodes)}
	l.guessed = make([]bool, len(t.Nodes))
	shift, factor := 0, uint64(1)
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
		l.values = in.Load.Metric(t.Of)
	}
	for n, most := range l.most {
		l.most[n] = min(most>>shift, 1<<46) * factor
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

func (l *limit) of(shard uint32) uint64 {
	switch {
	case !l.term.Selects(shard):
		return 0
	case l.values == nil || l.values[shard] == pluginapi.UnknownLoad:
		return l.mean
	}
	return uint64(l.values[shard])
}

// Exceeded returns the label of the first limit over which a shard would take a node, or which the node
// exceeds already. Otherwise it returns "".
func (ls *Limits) Exceeded(shard uint32, node int) string {
	if node == pluginapi.NoTarget || node == ls.in.OwnerOf(shard) {
		return ""
	}
	for k := range ls.list {
		l := &ls.list[k]
		if l.term.Selects(shard) && l.used[node]+l.of(shard) > l.most[node] {
			return l.label
		}
	}
	return ""
}

// FitsAlone reports whether a shard would be within the limits of a node without other shards.
func (ls *Limits) FitsAlone(shard uint32, node int) bool {
	return !slices.ContainsFunc(ls.list, func(l limit) bool { return l.of(shard) > l.most[node] })
}

// FitsInstead reports whether some shards would be within the limits of a node once others have left it.
func (ls *Limits) FitsInstead(shards, leaving []uint32, node int) bool {
	return !slices.ContainsFunc(ls.list, func(l limit) bool {
		return l.used[node]+l.sum(shards) > l.most[node]+l.sum(leaving)
	})
}

func (l *limit) sum(shards []uint32) (total uint64) {
	for _, shard := range shards {
		total += l.of(shard)
	}
	return total
}

// LacksFigures reports whether a hard limit has no figure at all, or none for a shard that a node owns.
func (ls *Limits) LacksFigures(node int) bool {
	return ls.unmeasured || node != pluginapi.NoTarget &&
		slices.ContainsFunc(ls.list, func(l limit) bool { return l.guessed[node] })
}

// FirstExceeded adds the moves of a decision in order, up to the first that exceeds a limit. A pin is not the
// strategy's choice, so it is skipped if it does not fit.
func (ls *Limits) FirstExceeded(moves []pluginapi.Move) (shard uint32, node int, label string) {
	for _, mv := range moves {
		label = ls.Exceeded(mv.Shard, mv.Target)
		if label == "" {
			ls.Add(mv.Shard, mv.Target)
		} else if ls.in.PinnedTo(mv.Shard) != mv.Target {
			return mv.Shard, mv.Target, label
		}
	}
	return 0, 0, ""
}

// Add counts a shard on a node to which it is on its way.
func (ls *Limits) Add(shard uint32, node int) {
	if node != ls.in.OwnerOf(shard) {
		ls.add(shard, node)
	}
}

func (ls *Limits) add(shard uint32, node int) {
	for k := 0; k < len(ls.list) && node != pluginapi.NoTarget; k++ {
		ls.list[k].used[node] += ls.list[k].of(shard)
	}
}
