package scheduler

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/decision"
	"github.com/droverhq/drover/sharding"
)

// The names with one selector form a class. The log enforces the selectors (metadata/names.go), and a strategy knows
// nothing of them: each call is about one class, and offers only its workers (decision.ClassView). The class with the
// fewest workers comes first, because the others can make way for it. A type without names has only class 0.

// inClass returns those of some members that a class permits.
func (v *View) inClass(class int, members []sharding.Member) []sharding.Member {
	if class == 0 {
		return members
	}
	return slices.DeleteFunc(slices.Clone(members), func(who sharding.Member) bool {
		return !v.NodeOf(who).InClass(class)
	})
}

// ofClass returns the candidates for a class. For a shard without an owner they are the healthiest of the permitted
// workers, since any owner is better than none.
func (h *hosts) ofClass(cause Cause, class int) []sharding.Member {
	if cause == Allocation {
		return h.findCandidates(h.view.inClass(class, h.view.Living()))
	}
	return h.view.inClass(class, h.findCandidates(h.view.Living()))
}

// width returns how many candidates a class permits.
func (h *hosts) width(class int) int {
	if v := h.view; h.widths == nil || h.widthsAt != v.Cluster().Index() {
		h.widths, h.widthsAt = map[int]int{}, v.Cluster().Index()
	}
	if _, known := h.widths[class]; !known {
		h.widths[class] = len(h.view.inClass(class, h.candidates))
	}
	return h.widths[class]
}

// byClass divides some shards by their classes, the narrowest first. Each part keeps their order.
func (h *hosts) byClass(shards []uint32) [][]uint32 {
	v := h.view
	if !v.Named() {
		return [][]uint32{shards}
	}
	parts := make([][]uint32, len(v.Classes()))
	for _, i := range shards {
		parts[v.ClassOf(i)] = append(parts[v.ClassOf(i)], i)
	}
	parts = slices.DeleteFunc(parts, func(part []uint32) bool { return part == nil })
	slices.SortStableFunc(parts, func(a, b []uint32) int {
		return cmp.Compare(h.width(v.ClassOf(a[0])), h.width(v.ClassOf(b[0])))
	})
	return parts
}

// showClass limits the input of a call to a class. Its candidates must be final.
func (v *View) showClass(c *Call, class int) {
	if v.Named() {
		c.Class = v.Classes()[class].Require
		c.Input = decision.ClassView(c.Input, func(i uint32) bool { return v.Wanted(i) && v.ClassOf(i) == class })
	}
}

// nextClass cuts the shards of an allocation to one class, and postpones those whose workers are full or absent. A
// class that only tries again comes last, so that it holds up no other.
func (a *allocator) nextClass(shards []uint32) []uint32 {
	v := a.view
	if !v.Named() {
		return shards
	}
	var first, last [][]uint32
	for _, part := range a.hosts.byClass(shards) {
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
				v.unmatched(part[0]))})
		}
	}
	return nil
}

func (v *View) unmatched(i uint32) string {
	if slices.ContainsFunc(v.Slots(), func(n uint32) bool { return v.Node(n).Forbidden && v.Permits(i, n) }) {
		return fmt.Sprintf("no available worker matches both its require = %q and that of the type: start one, or "+
			"change one of the rules", v.Item(i).Require)
	}
	return fmt.Sprintf("no available worker matches its require = %q: start one, or put the name with another rule",
		v.Item(i).Require)
}

// waitsForClass says why the rule of its name leaves a shard without a candidate, or returns "".
func (h *hosts) waitsForClass(cause Cause, i uint32) string {
	v := h.view
	if v.ClassOf(i) == 0 {
		return ""
	}
	switch workers := h.ofClass(cause, v.ClassOf(i)); {
	case len(workers) == 0:
		return v.unmatched(i)
	case !slices.ContainsFunc(workers, v.hasCapacity):
		return fmt.Sprintf("the workers that match its require = %q are at worker.max_shards", v.Item(i).Require)
	}
	return ""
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
