package scheduler

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The names with one selector form a class. The log enforces the selectors (metadata/names.go), and a strategy knows
// nothing of them: each call is about one class, and offers only its workers (decision.ClassView). The class with the
// fewest workers comes first, because the others can make way for it. A type without names has only class 0.

// ofClass returns the candidates for a class. For a shard without an owner they are the healthiest of the permitted
// workers that are not full, since any owner is better than none.
func (h *hosts) ofClass(cause Cause, class int) []sharding.Member {
	v := h.view
	if cause != Allocation {
		return v.constraints.InClass(class, h.findCandidates(v.Living()))
	}
	nodes := v.constraints.InClass(class, v.Living())
	if v.Fleet != nil {
		nodes = unlessAll(h.findHosts(nodes), func(who sharding.Member) bool { return !v.hasCapacity(who) })
	}
	return h.findCandidates(nodes)
}

// mayAllocate reports whether some node may have room for a shard without an owner.
func (h *hosts) mayAllocate() bool {
	if len(h.candidates) == 0 {
		return false
	}
	return h.anyCapacity() || slices.ContainsFunc(h.ofClass(Allocation, 0), h.view.hasCapacity)
}

// width returns how many candidates a class permits.
func (h *hosts) width(class int) int {
	if v := h.view; h.widths == nil || h.widthsAt != v.Cluster().Index() {
		h.widths, h.widthsAt = map[int]int{}, v.Cluster().Index()
	}
	if _, known := h.widths[class]; !known {
		h.widths[class] = len(h.view.constraints.InClass(class, h.candidates))
	}
	return h.widths[class]
}

// nextClass cuts the shards of an allocation to one class, and postpones those whose workers are full or absent. A
// class that only tries again comes last, so that it holds up no other.
func (a *allocator) nextClass(shards []uint32) []uint32 {
	v := a.view
	if !v.Named() {
		return shards
	}
	var first, last [][]uint32
	for _, part := range a.view.constraints.Groups(shards, a.hosts.width) {
		if slices.ContainsFunc(part, func(i uint32) bool { return a.pending[i].notBefore == 0 }) {
			first = append(first, part)
		} else {
			last = append(last, part)
		}
	}
	for _, part := range append(first, last...) {
		workers := a.hosts.ofClass(Allocation, v.ClassOf(part[0]))
		if slices.ContainsFunc(workers, v.hasCapacity) {
			if len(part) < len(shards) {
				a.next = 0
			}
			return part
		}
		for _, i := range part {
			p := a.pending[i]
			p.notBefore, p.eager = v.nextInterval(), len(workers) > 0
			a.pending[i] = p
			a.needsRoom(i)
		}
		if len(workers) == 0 && v.Now() >= a.warnNoCandidatesAt {
			a.warnNoCandidatesAt = v.Now().Add(warnDeclinedEvery)
			v.Note(Note{Kind: NoteNoCandidates, Warning: true, Count: len(part), Text: fmt.Sprintf(
				"%s of %s, such as %s: %s", Count(len(part), "shard"), v.Name(), v.Label(part[0]),
				v.noNodeFor(part[0], v.Living()))})
		}
	}
	return nil
}

// deferredCall has admitted moves without a target, which wait for the call about their class.
type deferredCall struct {
	cause  Cause
	shards []uint32
	index  uint64 // of the log when they were admitted
}

// askDeferred makes the next such call, for the shards that have not changed meanwhile.
func (s *Scheduler) askDeferred() {
	for len(s.deferred) > 0 && !s.moves.deciding {
		d := s.deferred[0]
		s.deferred = s.deferred[1:]
		shards := slices.DeleteFunc(d.shards, func(i uint32) bool { return s.view.ShardChangedAt(i) > d.index })
		if len(shards) > 0 {
			s.askForOwners(d.cause, shards)
		}
	}
}

// classTurns chooses the class of each rebalance. After a change of the candidates or the strategy, all are due at
// once. Otherwise each interval has one call, so classes cost an idle leader nothing.
type classTurns struct {
	due     []int
	trigger protocol.Cause // of those
	asked   [protocol.MaxSelectors + 1]sharding.Instant
	moved   [protocol.MaxSelectors + 1]bool // by its last plan
}

// addAll makes every class due. Those that are already keep their places, so that frequent changes starve none.
func (t *classTurns) addAll(h *hosts, trigger protocol.Cause) {
	before := len(t.due)
	for class := range h.view.Classes() {
		if !slices.Contains(t.due[:before], class) {
			t.due = append(t.due, class)
		}
	}
	slices.SortStableFunc(t.due[before:], func(a, b int) int { return cmp.Compare(h.width(a), h.width(b)) })
	t.trigger = trigger
}

// next returns a class that is due. Otherwise it prefers one that has waited long, has many names, or is unsettled.
func (t *classTurns) next(h *hosts) (class int) {
	classes, now := h.view.Classes(), h.view.Now()
	idle := func(class int) bool { return classes[class].Wanted == 0 || h.width(class) == 0 }
	t.due = slices.DeleteFunc(t.due, idle)
	if len(t.due) > 0 {
		class, t.due = t.due[0], t.due[1:]
	} else {
		highest := -1.0
		for k := range classes {
			urgency := now.Sub(t.asked[k]).Seconds() * math.Sqrt(float64(classes[k].Wanted))
			if t.moved[k] {
				urgency *= 8
			}
			if !idle(k) && urgency > highest {
				class, highest = k, urgency
			}
		}
	}
	t.asked[class] = now
	return class
}
