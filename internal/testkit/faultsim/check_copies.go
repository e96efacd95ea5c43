package faultsim

import (
	"cmp"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// I24 is judged by the rows alone, and by no position or hash of the machines. The world knows every change that an
// entity has made, and what it followed. All that was acknowledged or read is one line of such changes, and every
// store of the set has that line durable, at every moment.

// change is what one message has done to a shard.
type change struct {
	rows   rows  // after it
	table  table // likewise: see rows.go
	depth  int
	before *change
	min    uint8                         // of the shard when it was made
	disks  map[sharding.Incarnation]bool // on which its record has been durable
}

func (c *change) follows(earlier *change) bool {
	for c.depth > earlier.depth {
		c = c.before
	}
	return c == earlier
}

// history is what the world knows of the state that moves.
type history struct {
	changes []*change // by number; the first is the empty shard
	sure    map[sharding.ShardID]*change
	epoch   map[sharding.ShardID]sharding.Epoch // the newest that has read
	givenUp map[sharding.ShardID]sharding.Epoch // owners up to this one have lost their state
	placed  map[sharding.ShardID]uint64         // the entry that gave it its first home
	doubted map[sharding.ShardID]bool           // changes were given up, or lost by a disk unnoticed
	moved   map[sharding.ShardID]int64          // when its owner or target last changed
	swapped map[sharding.ShardID]int64          // when other standbys were last chosen

	minimumSet bool // by an operator, so a change may have been committed under a lower one
}

func newHistory() history {
	return history{
		changes: []*change{{}},
		sure:    map[sharding.ShardID]*change{},
		epoch:   map[sharding.ShardID]sharding.Epoch{},
		givenUp: map[sharding.ShardID]sharding.Epoch{},
		placed:  map[sharding.ShardID]uint64{},
		doubted: map[sharding.ShardID]bool{},
		moved:   map[sharding.ShardID]int64{},
		swapped: map[sharding.ShardID]int64{},
	}
}

// hasAll says that a copy has all that was acknowledged.
func (h *history) hasAll(shard sharding.ShardID, of shardCopy) bool {
	found, sure := of.state(), h.sure[shard]
	c := h.changes[found[0]]
	return c.rows == found && (sure == nil || c.follows(sure))
}

// changeOf sets or deletes a row.
func (w *world) changeOf(before *change) (*change, []replication.Row) {
	number := uint32(len(w.history.changes))
	c := &change{rows: before.rows, depth: before.depth + 1, before: before}
	key := 1 + w.rng.IntN(len(c.rows)-1)
	c.rows[0], c.rows[key] = number, number*min(w.rng.Uint32N(4), 1)
	w.history.changes = append(w.history.changes, c)
	return c, []replication.Row{rowOf(0, number), rowOf(key, c.rows[key])}
}

// read judges what an owner finds when it opens a shard.
func (w *world) read(r *shardRun, found rows) *change {
	h, shard := &w.history, r.key.Shard
	c := h.changes[found[0]]
	if c.rows != found {
		w.fail("I24", "%v reads %v of %v, which the shard never had: it had %v", r.h.p.self, found, r.key, c.rows)
	}
	if sure := h.sure[shard]; sure != nil && r.epoch >= h.epoch[shard] && !c.follows(sure) {
		w.fail("I24", "%v reads %v of %v, and %v was acknowledged", r.h.p.self, found, r.key, sure.rows)
	}
	h.epoch[shard] = max(h.epoch[shard], r.epoch)
	w.acknowledged(r, c)
	return c
}

// acknowledged judges a change that may leave its node.
func (w *world) acknowledged(r *shardRun, c *change) {
	h, shard := &w.history, r.key.Shard
	sure := h.sure[shard]
	switch {
	case r.epoch <= h.givenUp[shard] || sure != nil && sure.follows(c):
	case sure != nil && !c.follows(sure) || r.epoch < h.epoch[shard]:
		w.fail("I24", "%v acknowledges %v of %v in epoch %d, beside what epoch %d has", r.h.p.self, c.rows, r.key,
			r.epoch, h.epoch[shard])
	default:
		h.sure[shard] = c
		w.isOnEnoughDisks(r, c)
		w.setHasAll(r.key)
	}
}

// setOf gives the stores that may own a shard, by the newest entry.
func (w *world) setOf(k ShardKey) []sharding.Incarnation {
	if c := w.canon[k].Copies; c != nil {
		return c.Set
	}
	return []sharding.Incarnation{w.kept.store[k]}
}

// setHasAll looks at the disks of a set, but for old images that have not been let in.
func (w *world) setHasAll(k ShardKey) {
	sure := w.history.sure[k.Shard]
	if sure == nil {
		return
	}
	set := w.setOf(k)
	for _, n := range w.nodes {
		if n.store == nil || n.store.isImage || !slices.Contains(set, n.store.id) {
			continue
		}
		if n.store.behind[k.Shard] {
			continue
		}
		has := n.store.copies[k.Shard]
		if c := w.history.changes[has.rows[0]]; !c.follows(sure) && !sure.follows(c) {
			w.fail("I24", "the rows of %v on %v have %v, which was cut off", k, n.name, has.rows)
		}
		if !w.history.hasAll(k.Shard, has) {
			w.fail("I24", "%v is in the set of %v with %v, and %v was acknowledged", n.name, k, has.state(), sure.rows)
		}
	}
}

// takes judges a write. No store of the set takes one of an older epoch after a newer one has read.
func (w *world) takes(p *process, c *replication.Write) {
	k, newest := ShardKey{c.Place.Type, c.Place.Shard}, w.history.epoch[c.Place.Shard]
	marksCorruption := !c.Lazy && len(c.Apply)+len(c.Log)+len(c.Unlog) == 0 && w.opts.Replicate
	if c.Head != nil && !c.Wipe && !marksCorruption && c.Head.Term.Epoch < newest && w.history.sure[k.Shard] != nil &&
		slices.Contains(w.setOf(k), p.store.id) {
		w.fail("I24", "%v takes a write of %v in epoch %d after epoch %d has read",
			p.self, k, c.Head.Term.Epoch, newest)
	}
}

// neverParted judges the refusal of a copy. No copy of a set has rows that its owner's history lacks.
func (w *world) neverParted(p *process, to sharding.Member, msg *replication.Message) {
	k := ShardKey{msg.Place.Type, msg.Place.Shard}
	parted := msg.Kind == replication.Ahead && !msg.Unconfirmed || strings.Contains(msg.Why, "another record")
	if r := w.canon[k]; parted && r.Owner == to && r.Epoch == msg.Term.Epoch && r.Copies.Has(p.store.id) {
		w.fail("I24", "%v is in the set of %v, and cannot follow its owner: %s", p.self, k, msg.Why)
	}
}

// setsChanged follows an entry.
func (w *world) setsChanged(changes []Change) {
	for _, ch := range changes {
		if ch.Key.Type != w.keeps() {
			continue
		}
		if p := w.member(ch.After.Owner); p != nil {
			w.kept.store[ch.Key] = p.store.id
		}
		if ch.After.Epoch != ch.Before.Epoch || ch.After.Target != ch.Before.Target {
			w.history.moved[ch.Key.Shard] = w.now
		}
		if !slices.Equal(ch.After.Copies.Standbys(), ch.Before.Copies.Standbys()) {
			w.history.swapped[ch.Key.Shard] = w.now
		}
		w.history.placed[ch.Key.Shard] = cmp.Or(w.history.placed[ch.Key.Shard], ch.After.Granted)
		w.judgeBehind(ch.Key)
		w.setHasAll(ch.Key)
	}
}

// lastCopyGivenUp forgets what was acknowledged of the shards that have no other store than the one given up.
func (w *world) lastCopyGivenUp(g *protocol.GiveUpStore) {
	for shard := range sharding.ShardID(w.types[1].shards) {
		if k := (ShardKey{w.keeps(), shard}); slices.Equal(w.setOf(k), []sharding.Incarnation{g.Store}) {
			w.loseRows(shard)
			w.history.givenUp[shard], w.history.doubted[shard] = w.canon[k].Epoch, true
		}
	}
}
