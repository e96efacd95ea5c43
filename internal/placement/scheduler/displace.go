package scheduler

import (
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A strategy sees the names of other classes as pinned, so it cannot make room for a name whose workers are full, by
// worker.max_shards or a hard limit. The scheduler then moves names that may also run elsewhere. It does so only if
// that makes enough room, and the strategy chooses their targets.

const (
	displaceEvery = 100 * time.Millisecond
	// maxPlaced bounds the names of a class for which one scan makes room on one worker.
	maxPlaced = 64
)

// displacer is the source for names that take the room of others.
type displacer struct {
	env
	pending func(shard uint32) bool // whether it waits for an allocation

	waiting map[uint32]struct{} // the names that have found no room since the last scan
	next    sharding.Instant
	class   int // for which the last scan has made room
}

// add notes that a shard has got no target.
func (d *displacer) add(i uint32) {
	if d.view.ClassOf(i) != 0 {
		d.waiting[i] = struct{}{}
	}
}

// run makes room for the narrowest class for which that is possible.
func (d *displacer) run() {
	v := d.view
	if len(d.waiting) == 0 || d.moves.deciding || v.Now() < d.next {
		return
	}
	d.next = v.Now().Add(displaceEvery)
	waiting := slices.DeleteFunc(slices.Sorted(maps.Keys(d.waiting)), func(i uint32) bool {
		return !d.pending(i) && (v.Busy(i) || !v.hasToLeave(i))
	})
	clear(d.waiting)
	for _, part := range d.view.constraints.Groups(waiting, d.hosts.width) {
		b := d.newBatch(Displacement)
		d.class = v.ClassOf(part[0])
		d.plan(&b, part)
		if len(b.open) > 0 {
			slices.Sort(b.open)
			d.askForOwners(Displacement, b.open)
			return
		}
	}
}

// outside returns those of some members that the waiting class does not permit.
func (d *displacer) outside(members []sharding.Member) []sharding.Member {
	return slices.DeleteFunc(slices.Clone(members), func(who sharding.Member) bool {
		return d.view.NodeOf(who).InClass(d.class)
	})
}

// plan divides the waiting names of a class among its workers, and admits the moves that make room for them.
func (d *displacer) plan(b *batch, waiting []uint32) {
	v := d.view
	workers := v.constraints.InClass(d.class, d.hosts.candidates)
	targets := slices.DeleteFunc(d.outside(d.hosts.candidates), func(who sharding.Member) bool {
		return !v.hasCapacity(who) || !v.Fleet.Proven(who)
	})
	for _, who := range workers { // what is leaving makes room already
		waiting = waiting[min(d.moves.leaving[v.NodeOf(who).Slot], len(waiting)):]
	}
	for k := 0; k < len(workers) && len(waiting) > 0 && len(targets) > 0 && !b.full(); k++ {
		slot := v.NodeOf(workers[k]).Slot
		if d.moves.leaving[slot] > 0 {
			continue
		}
		movable, needed := d.movable(slot, targets), 0
		if v.constraints.HasLimits() { // so that few have to move
			v.sortBySize(movable)
		}
		var placed []uint32
		for j := 0; j < min(len(waiting), maxPlaced) && len(placed)*len(workers) < len(waiting); j++ {
			with := append(placed, waiting[j])
			n := sort.Search(len(movable)+1, func(n int) bool { return d.fits(with, movable[:n], workers[k]) })
			if n <= len(movable) {
				placed, needed = with, n
			}
		}
		waiting = slices.DeleteFunc(waiting, func(i uint32) bool { return slices.Contains(placed, i) })
		for _, i := range movable[:needed] {
			d.admit(b, v.openIntent(Displacement, i))
		}
	}
}

// movable returns the shards of a worker that one of some targets can take.
func (d *displacer) movable(slot uint32, targets []sharding.Member) []uint32 {
	v := d.view
	return slices.DeleteFunc(v.ShardsOf(slot), func(i uint32) bool {
		return v.Owner(i) != slot || v.State(i) != protocol.Homed || v.ClassOf(i) == d.class || v.Held(i) ||
			v.isSuspect(i) || !v.anyMayTake(i, targets)
	})
}

// fits reports whether a worker has room for some shards once others have left it.
func (d *displacer) fits(shards, leaving []uint32, who sharding.Member) bool {
	v, last := d.view, len(shards)-1
	verdict := v.constraints.CheckExchange(shards[last], v.NodeOf(who).Slot, shards[:last], leaving)
	return !verdict.Excludes()
}
