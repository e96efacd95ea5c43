package faultsim

import (
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// With Options.Keep disks come back with old states too: as images, empty, and as copies on other nodes. Whatever left
// a node before it sent a renewal that was granted must be there wherever its shard is served later, unless an
// operator has given it up; and what was given up is never served again (I23).

// store is what a node's disk has of its entities.
type store struct {
	id    sharding.Incarnation
	count protocol.StoreCount
	rows  map[ShardKey]*written // the last of each shard

	// With Options.Copy:
	copies                map[sharding.ShardID]shardCopy // as they are durable
	roster                replication.Roster
	checkpoint            replication.Checkpoint
	granted               protocol.StoreCount       // that the log surely knows of
	isImage               bool                      // and no coordinator has let it in yet
	behind                map[sharding.ShardID]bool // it lacks changes of these, and the log does not know
	fullUntil, hangsUntil int64
	corrupt               map[sharding.ShardID]bool // reads of these fail their checksum
	healed                map[sharding.ShardID]bool // are marked as corrupt in an image, which lacks the damage
	verified              map[sharding.ShardID]bool // have passed a check, once
}

// written is what one message has changed, with all that was before it.
type written struct {
	n      int
	first  *written
	before *written
}

func (s *store) write(k ShardKey) {
	s.count.Records++
	next := &written{n: 1, before: s.rows[k]}
	next.first = next
	if next.before != nil {
		next.n, next.first = next.before.n+1, next.before.first
	}
	s.rows[k] = next
}

// image is a copy of the disk as it is now.
func (s *store) image() *store {
	return &store{
		id: s.id, count: s.count, rows: maps.Clone(s.rows), checkpoint: s.checkpoint,
		copies: maps.Clone(s.copies), roster: s.roster, behind: maps.Clone(s.behind), isImage: true,
	}
}

// has says that an earlier change is among all those that led to this one.
func (c *written) has(earlier *written) bool {
	for c != nil && c.n > earlier.n {
		c = c.before
	}
	return c == earlier
}

// keptRows is what the world knows of the shards' state.
type keptRows struct {
	store map[ShardKey]sharding.Incarnation // that serves, or served, the shard
	must  map[ShardKey]*written             // was there when a renewal was sent that was granted
	lost  map[*written]bool                 // the first of what was given up
}

func newKeptRows() keptRows {
	return keptRows{map[ShardKey]sharding.Incarnation{}, map[ShardKey]*written{}, map[*written]bool{}}
}

// granted notes what a store had when its node sent a renewal that was granted.
func (w *world) granted(p *process, ack *protocol.LeaseAck) {
	for k, last := range p.renewed[ack.Seq] { // unordered: each shard is noted alone
		if must := w.kept.must[k]; w.canon[k].Owner == p.self && (must == nil || last.n > must.n) {
			w.kept.must[k], w.kept.store[k] = last, p.store.id
		}
	}
	delete(p.renewed, ack.Seq)
	if last := p.renewal; last != nil && last.Seq == ack.Seq && last.Count.Records > 0 {
		p.store.granted = *last.Count
	}
}

// serves judges a process that begins a message.
func (w *world) serves(p *process, k ShardKey) {
	if k.Type != w.keeps() || w.opts.Copy {
		return
	}
	w.kept.store[k] = p.store.id
	has := p.store.rows[k]
	if must := w.kept.must[k]; must != nil && !has.has(must) {
		w.fail("I23", "%v serves %v without what was acknowledged: %d changes were known, and its store has "+
			"others", p.self,
			k, must.n)
	}
	if has != nil && w.kept.lost[has.first] {
		w.fail("I23", "%v serves what %v had before it was given up for lost", p.self, k)
	}
}

// givenUp notes what an operator gives up, just before it happens.
func (w *world) givenUp(s *metadata.State, g *protocol.GiveUpStore) {
	if slices.ContainsFunc(s.Members(), func(m protocol.MemberRecord) bool { return m.Info.Store == g.Store }) {
		return // it is there, and the entry changes nothing
	}
	w.lastCopyGivenUp(g)
	for k, id := range w.kept.store { // unordered: each shard is judged alone
		if id != g.Store {
			continue
		}
		if must := w.kept.must[k]; must != nil && g.Keep == nil {
			w.kept.lost[must.first] = true
		}
		delete(w.kept.must, k)
	}
}

// tellCount tells the session how far the store has come, as the shell does before each event.
func (p *process) tellCount() {
	if p.store == nil || p.counted != nil && *p.counted == p.store.count {
		return
	}
	count := p.store.count
	p.counted = &count
	for _, c := range p.session.Step(p.now(), session.StoreCounted{Count: count}) {
		p.w.logCommand("session", p, c)
		p.sessionCommand(c)
	}
}

// planOldDisks draws when disks come back with old states.
func (w *world) planOldDisks(at func(what string, do func(n *node))) {
	for range 2 {
		at("a disk comes back as an old image", func(n *node) {
			if n.store == nil {
				return
			}
			image := n.store.image()
			w.soon(w.upTo(4*time.Second), func() { w.goBack(n, image) })
		})
	}
	at("a disk is not mounted", func(n *node) {
		if n.store != nil {
			w.goBack(n, &store{id: n.store.id, rows: map[ShardKey]*written{}})
		}
	})
	at("a node starts with a copy of another's disk", func(other *node) {
		n := w.anyNode()
		if other == n || n.proxy || other.store == nil || n.store == nil { // a proxy would have it, and not serve it
			return
		}
		if w.rng.IntN(2) == 0 {
			w.crashFor(other, 3*w.ttl)
		}
		w.goBack(n, other.store.image())
	})
}

// goBack starts a node again with another disk than its own.
func (w *world) goBack(n *node, image *store) {
	if n.store != image && (n.newest == nil || n.store != nil && n.newest.count.Less(n.store.count)) {
		n.newest = n.store
	}
	w.replace(n, image, w.upTo(2*w.ttl))
}

// mend is what an operator does about a store that is refused as an old one: bring the right disk, or give up what is
// missing. The node waits for that.
func (w *world) mend(p *process) {
	if p.isOld {
		return
	}
	p.isOld = true
	right := p.node.newest
	if right == nil || w.rng.IntN(2) == 0 {
		w.soon(w.upTo(2*time.Second), func() { w.giveUp(p.node) })
		return
	}
	p.node.newest, right.isImage = nil, true // it is old itself, if an image has served since
	p.do(func() { w.replace(p.node, right, w.upTo(time.Second)) })
}
