package faultsim

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// With Options.Replicate a seed draws standby and min_replicas. Replicas become corrupt, a disk stays full for good,
// and an operator changes the minimum. Two invariants are added:
//
//   - I26: an acknowledged change has been durable on as many disks as the minimum asks for, and no set shrinks below
//     the minimum by a replica that has all of them.
//   - I27: a complete replica is wiped only once it is replaced, or for a snapshot from a verified source.

// replication returns standby and min_replicas of the second type.
func (w *world) replication() (standby, least uint8) {
	switch n := w.opts.Seed / wireEvery; {
	case w.opts.outage:
		return 1 + uint8(n%2), 2
	case w.opts.Replicate:
		drawn := [][2]uint8{{2, 2}, {1, 2}, {2, 0}, {2, 2}, {1, 0}, {2, 3}, {1, 2}, {2, 2}, {0, 0}}[w.opts.Seed%9]
		return drawn[0], drawn[1]
	case w.opts.Copy && n%4 != 0:
		return 1, 0
	}
	return 0, 0
}

func (w *world) planReplicaFaults(at func(times int, what string, do func(*process))) {
	standby, _ := w.replication()
	at(2, "its store hangs for long", func(p *process) {
		p.store.hangsUntil = min(w.now+int64(w.upTo(5*time.Second)), int64(faultsTill))
	})
	at(1, "an operator sets min_replicas", func(*process) {
		if w.rng.IntN(3) == 0 {
			w.ask(coordinator.SetMinReplicas{Type: w.keeps(), Min: uint8(1 + w.rng.IntN(int(standby)+1))}, nil)
		}
	})
	at(2, "a replica becomes corrupt", w.corrupt)
	at(1, "its store may stay full", func(p *process) {
		if standby > 0 && !w.opts.rules && w.rng.IntN(4) == 0 { // beside a forbidden node, too few would be left
			w.schedule(int64(faultsTill), nil, func() {
				if s := p.node.store; s != nil && !w.anyCorrupt() {
					s.fullUntil = math.MaxInt64
				}
			})
		}
	})
}

func (w *world) anyCorrupt() bool {
	return slices.ContainsFunc(w.nodes, func(n *node) bool { return n.store != nil && len(n.store.corrupt) > 0 })
}

// corrupt damages a replica, unless its shard has a damaged one already.
func (w *world) corrupt(p *process) {
	shard := sharding.ShardID(w.rng.Uint32N(w.types[1].shards))
	damaged := func(n *node) bool { return n.store != nil && n.store.corrupt[shard] }
	if p.store.copies[shard].head == nil || slices.ContainsFunc(w.nodes, damaged) {
		return
	}
	if p.store.corrupt == nil {
		p.store.corrupt = map[sharding.ShardID]bool{}
	}
	p.store.corrupt[shard] = true
}

// poll reports a full disk to the machine, and scrubs a replica now and then.
func (r *replica) poll() {
	p, w := r.p, r.p.w
	refuses := ""
	if w.now < p.store.fullUntil {
		refuses = "its disk is full"
	}
	if refuses != r.refuses {
		r.refuses = refuses
		r.step(replication.Polled{Refuses: refuses})
	}
	if shard := sharding.ShardID(w.rng.Uint32N(w.types[1].shards)); r.disk != nil {
		// Nothing can repair the last replica of a shard. So that the run can end, its damage goes away.
		if k := (ShardKey{w.keeps(), shard}); w.calm && slices.Equal(w.setOf(k), []sharding.Incarnation{p.store.id}) {
			delete(p.store.corrupt, shard)
		}
		if r.verify(shard, false) {
			r.step(replication.Verified{Place: replication.Place{Type: w.keeps(), Shard: shard}})
		}
	}
	p.after(copyPatience/2, r.poll)
}

// verify reads a replica, and reports whether it could. whole says that it reads all of it.
func (r *replica) verify(shard sharding.ShardID, whole bool) bool {
	s := r.p.store
	wiped := func(c *replication.Write) bool { return c.Wipe && c.Place.Shard == shard }
	if s.corrupt[shard] && !slices.ContainsFunc(slices.Concat(r.disk.waiting, r.disk.unsynced), wiped) {
		r.step(replication.Verified{Place: replication.Place{Type: r.p.w.keeps(), Shard: shard}, Corrupt: true})
		return false
	}
	if s.verified == nil {
		s.verified = map[sharding.ShardID]bool{}
	}
	s.verified[shard] = s.verified[shard] || whole
	return true
}

func (w *world) noteDurable(s *store, write *replication.Write) {
	for _, r := range slices.Concat(write.Log, write.Apply) {
		if !r.HasRows() || r.Mark.At == 0 {
			continue
		}
		c := w.history.changes[binary.BigEndian.Uint32(r.Rows[0].Value)]
		if c.disks == nil {
			c.disks = map[sharding.Incarnation]bool{}
		}
		c.disks[s.id] = true
	}
}

func (w *world) isOnEnoughDisks(r *shardRun, c *change) {
	if set := w.canon[r.key].Copies; set != nil && len(c.disks) < int(min(c.min, set.Min)) && !w.history.minimumSet {
		w.fail("I26", "%v acknowledges %v of %v, which %d disks have", r.h.p.self, c.rows, r.key, len(c.disks))
	}
}

// keepsMinimum judges the replicas that owners take out of their sets.
func (w *world) keepsMinimum(e *protocol.Entry, changes []Change) {
	w.history.minimumSet = w.history.minimumSet || e.SetMinReplicas != nil
	for _, ch := range changes {
		shard, before, after := ch.Key.Shard, ch.Before.Copies, ch.After.Copies
		if e.ChangeSets == nil || !after.BelowMin() || ch.After.State == protocol.Fenced || w.history.doubted[shard] {
			continue
		}
		for _, n := range w.nodes {
			s := n.store
			if s != nil && before.Has(s.id) && !after.Has(s.id) && !s.isImage && !s.corrupt[shard] &&
				s.copies[shard].head != nil && !s.copies[shard].head.Corrupt && !s.healed[shard] &&
				w.history.hasAll(shard, s.copies[shard]) {
				w.fail("I26", "%v leaves the set of %v below its minimum, and has all changes", n.name, ch.Key)
			}
		}
	}
}

func (w *world) judgeWipe(d *copyDisk, write *replication.Write) {
	k := ShardKey{write.Place.Type, write.Place.Shard}
	r, had := w.canon[k], d.seen[k.Shard].head
	if !write.Wipe || r.Copies == nil || r.Copies.Min == 0 || had == nil || had.Filling ||
		had.CompleteAt > had.Applied.At ||
		had.Life != r.Copies.Life || w.history.sure[k.Shard] == nil ||
		slices.ContainsFunc(d.waiting, func(c *replication.Write) bool { return c.Wipe }) {
		return
	}
	self, owner := d.r.p, w.member(r.Owner)
	switch {
	case write.Head == nil && slices.Contains(r.Copies.Former, self.store.id):
		w.fail("I27", "%v wipes its replica of %v, which is not replaced", self.self, k)
	case write.Head != nil && write.Head.Filling && write.Head.Term.Epoch == r.Epoch && owner != nil &&
		!owner.store.verified[k.Shard]:
		w.fail("I27", "%v overwrites its replica of %v, and %v has not verified its own", self.self, k, r.Owner)
	}
}

// mustCommit says that a shard has no excuse for refusing writes: the run is about to end, and enough disks are
// healthy for its minimum.
func (w *world) mustCommit(k ShardKey) bool {
	if !w.quiet || w.canon[k].Copies == nil {
		return false
	}
	healthy := 0
	for _, n := range w.nodes {
		if !n.proxy && n.store != nil && w.now >= n.store.fullUntil {
			healthy++
		}
	}
	return healthy >= int(w.canon[k].Copies.Min)
}

// disksSettled says what is amiss once all has been calm for long: no shard stays on a faulty disk beside a healthy
// replica, and no corrupt standby stays in a set.
func (w *world) disksSettled() error {
	for _, shard := range slices.Sorted(maps.Keys(w.history.sure)) {
		k := ShardKey{w.keeps(), shard}
		r := w.canon[k]
		if w.now-w.history.moved[shard] < int64(3*time.Second) || len(w.setOf(k)) == 1 {
			continue
		}
		for _, n := range w.nodes {
			if p := n.proc; p != nil && (p.self == r.Owner && w.now < p.store.fullUntil ||
				r.Copies.Has(p.store.id) && p.store.corrupt[shard]) {
				return fmt.Errorf("%v still depends on the faulty disk of %v: %v", k, n.name, describe(r))
			}
		}
	}
	return nil
}
