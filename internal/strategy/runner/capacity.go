package runner

import (
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/pluginapi"
)

// warnOfCapacity logs that a type's candidates differ in capacity although its strategy ignores that. It runs with
// every call, and so notices joins, swaps, promotions and rollbacks alike, but logs only when the condition begins.
func (s *Strategist) warnOfCapacity(a coordinator.AskStrategy, l *loading) {
	smallest, largest := capacityRange(a.Input)
	applies := smallest != nil && smallest.Weight != largest.Weight && ignoresCapacity(l)
	s.mu.Lock()
	warned := s.capacityWarned[a.Type] == a.Spec.Digest
	if applies {
		s.capacityWarned[a.Type] = a.Spec.Digest
	} else {
		delete(s.capacityWarned, a.Type)
	}
	s.mu.Unlock()
	if applies && !warned {
		s.cfg.Logger.Warn("nodes differ in capacity, but the strategy ignores it", "type", a.Type,
			"strategy", a.Spec.Source, "smallest", smallest.Name, "smallest_capacity", smallest.Weight,
			"largest", largest.Name, "largest_capacity", largest.Weight,
			"hint", "drover strategy swap "+string(a.Type)+" builtin:balanced")
	}
}

// capacityRange returns the candidates with the least and the most capacity; nil if there is no candidate.
func capacityRange(in *pluginapi.Snapshot) (smallest, largest *pluginapi.Node) {
	for _, c := range in.Candidates {
		n := &in.Nodes[c]
		if smallest == nil || n.Weight < smallest.Weight {
			smallest = n
		}
		if largest == nil || n.Weight > largest.Weight {
			largest = n
		}
	}
	return smallest, largest
}

// ignoresCapacity reports whether a strategy that is about to be called says so. For a built-in one it asks the native
// package: the module may still be compiling, or be from a release whose modules did not say.
func ignoresCapacity(l *loading) bool {
	if _, native, ok := builtin(l.key.digest); ok {
		d, ok := native.(pluginapi.Describer)
		return ok && d.Describe().IgnoresCapacity
	}
	return l.ignoresCapacity
}
