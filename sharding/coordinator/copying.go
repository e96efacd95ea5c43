package coordinator

import (
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// copying is the leader's part in the copies of one type's shards.
type copying struct {
	asked      map[uint32]protocol.SetChange // by owners, and not proposed yet
	askedOrder shardQueue                    // has the keys of asked
	changing   bool                          // such an entry is on its way

	moves map[uint32]sharding.Instant // that are being copied, and since when
	rests map[uint32]sharding.Instant // shards whose move was given up are left alone until then
	// aimless are shards that the strategy wants moved without saying where. Their state needs a target first.
	aimless []uint32

	standbys  standbys
	regaining regaining
	strays    map[uint32]stray
	muted     map[warning]sharding.Instant // until when
}

func newCopying() copying {
	return copying{
		asked:     map[uint32]protocol.SetChange{},
		moves:     map[uint32]sharding.Instant{},
		rests:     map[uint32]sharding.Instant{},
		standbys:  newStandbys(),
		regaining: regaining{shards: map[uint32]sharding.Incarnation{}},
		strays:    map[uint32]stray{},
		muted:     map[warning]sharding.Instant{},
	}
}

// restsLonger is how many times as long as its move had taken a shard is left alone after that was given up. So a
// move that can never succeed takes a fifth of the time at the most.
const restsLonger = 4

func (m *Machine) isResting(r *run, i uint32) bool { return m.at < r.copying.rests[i] }

// reconcileCopies follows a shard that has changed.
func (m *Machine) reconcileCopies(r *run, t *typeState, i uint32) {
	if !t.keepsState() {
		return
	}
	c := &r.copying
	c.standbys.changed.add(i)
	c.regaining.follow(i, t.copies[i])
	since, was := c.moves[i]
	switch is := t.isCopying(i); {
	case is && !was:
		c.moves[i] = m.at
		delete(c.rests, i)
		r.moving++
	case was && !is:
		delete(c.moves, i)
		r.moving--
		r.lastMove = m.at
		d := t.decisions[t.decided[i]]
		aborted := d != nil && d.Cause == protocol.CauseAborted
		m.copyEnded(r, i, m.at.Sub(since), aborted)
		if aborted {
			c.rests[i] = m.at.Add(min(max(restsLonger*m.at.Sub(since), m.cfg.RebalanceInterval), time.Hour))
			m.note(Note{Kind: NoteMoveAborted, Level: Warn, Type: t.name, Shard: sharding.ShardID(i),
				Node: m.state.slots[t.owner[i]].member.Node, Text: t.reasons[i]})
		}
	}
}

// setsAsked takes the requests of an owner.
func (m *Machine) setsAsked(from sharding.Member, msg *protocol.ChangeSets) {
	for _, ch := range msg.Changes {
		t, r, i := m.owned(from, msg.Type, ch.Shard, ch.Epoch)
		if t == nil || !m.state.mayChange(t, &ch) || m.holdsEviction(t, &ch) {
			continue
		}
		ch.Why = clip(ch.Why)
		m.replicasStalled(r, t, &ch)
		c := t.copies[i]
		if len(ch.Stalled) == 0 || !ch.Failed.IsZero() || !ch.Heir.IsZero() || !sameStores(ch.Set, c.Set) {
			r.copying.asked[i] = ch
			r.copying.askedOrder.add(i)
		}
	}
}

func sameStores(a, b []sharding.Incarnation) bool {
	return len(a) == len(b) &&
		!slices.ContainsFunc(a, func(s sharding.Incarnation) bool { return !slices.Contains(b, s) })
}

// replicasStalled has the standbys replaced that hold up a shard at its minimum.
func (m *Machine) replicasStalled(r *run, t *typeState, ch *protocol.SetChange) {
	b := &r.copying.standbys
	for _, store := range ch.Stalled[:min(len(ch.Stalled), len(ch.Set))] {
		if !slices.Contains(ch.Set, store) {
			continue
		}
		l := link{m.state.storeAt(t.owner[ch.Shard]), store}
		if m.mayWarn(r, warning{l, true}) {
			node := m.state.nodeOf(store)
			m.note(Note{Kind: NoteCopyFailed, Level: Warn, Type: t.name, Node: node, Text: fmt.Sprintf(
				"writes to shards of %s on node %s are blocked: min_replicas needs the replicas on node %s, which "+
					"take no writes", t.name, m.state.nodeOf(l.owner), node)})
		}
		if reg := m.state.slots[m.state.newest(m.state.nodeOf(store))].reg; reg != nil && reg.info.Store != store {
			m.evict(store)
		}
		b.failed[l], b.stalled[l] = m.at, m.at
		b.changed.add(uint32(ch.Shard))
	}
}

// warning is about a link that has failed, or that blocks writes.
type warning struct {
	link
	blocks bool
}

// mayWarn limits each warning to one per shunFor, so a failure that lasts stays visible in the log.
func (m *Machine) mayWarn(r *run, w warning) bool {
	if m.at < r.copying.muted[w] {
		return false
	}
	r.copying.muted[w] = m.at.Add(shunFor)
	return true
}

// driveSets proposes what owners have asked for. What they ask for meanwhile shares the next entry.
func (m *Machine) driveSets(r *run, t *typeState) {
	c := &r.copying
	if c.changing || len(c.asked) == 0 || m.overdue { // shards without an owner come first
		return
	}
	body := &protocol.ChangeSets{Type: t.name}
	for c.askedOrder.size > 0 && len(body.Changes) < plansPerEntry {
		m.charge(1, costOfRecord)
		i := c.askedOrder.pop()
		if ch, is := c.asked[i]; is && m.state.mayChange(t, &ch) {
			body.Changes = append(body.Changes, ch)
			m.copyFailed(r, t, &ch)
		}
		delete(c.asked, i)
	}
	if c.changing = len(body.Changes) > 0; c.changing {
		e := &protocol.Entry{Kind: protocol.KindChangeSets, ChangeSets: body}
		m.proposeFor(r, e, func(Result) { c.changing = false })
	}
}

// copyFailed keeps new standbys of an owner away from a store that it has given up, and warns of that.
func (m *Machine) copyFailed(r *run, t *typeState, ch *protocol.SetChange) {
	l := link{m.state.storeAt(t.owner[ch.Shard]), ch.Failed}
	if !ch.Heir.IsZero() { // the strategy must not move it straight back
		l.copy, r.copying.rests[uint32(ch.Shard)] = l.owner, m.at.Add(shunFor)
	}
	if l.copy.IsZero() {
		return
	}
	if !ch.Absent {
		r.copying.standbys.faulty[l.copy] = m.at
		r.copying.standbys.rests[uint32(ch.Shard)] = m.at.Add(restAfterFailure)
	}
	if m.mayWarn(r, warning{l, false}) {
		node := m.state.nodeOf(l.copy)
		what := fmt.Sprintf("gives up its replicas of shards of %s on node %s", t.name, node)
		if l.owner == l.copy {
			what = fmt.Sprintf("yields shards of %s to their standbys", t.name)
		}
		m.note(Note{Kind: NoteCopyFailed, Level: Warn, Type: t.name, Node: node,
			Text: fmt.Sprintf("node %s %s: %s", m.state.nodeOf(l.owner), what, ch.Why)})
	}
	r.copying.standbys.failed[l] = m.at
}

// driveAimless asks the strategy where those shards go that it wants moved.
func (m *Machine) driveAimless(r *run, t *typeState) {
	c := &r.copying
	if r.phase != idle || len(c.aimless) == 0 {
		return
	}
	shards := c.aimless[:min(len(c.aimless), HomesPerQuestion)]
	c.aimless = nil
	if !m.state.paused && len(r.candidates) > 0 && t.usable() {
		m.askAllocate(r, t, shards, protocol.CauseRebalance)
	}
}

// parting gives the move of a shard whose owner has no time to copy it: to a copy of the set, or to nobody.
func (m *Machine) parting(r *run, t *typeState, i uint32) protocol.Move {
	s := m.state
	move := protocol.Move{
		Shard:  sharding.ShardID(i),
		From:   s.slots[t.owner[i]].member,
		Epoch:  t.epoch[i],
		Reason: "its state stays here: it waits for this node",
	}
	for _, who := range slices.Concat(r.candidates, r.replicaHosts, m.refusing) { // any replica is better than none
		if t.copies[i].Has(s.storeAt(s.lookup[who])) && s.fit(t, who) {
			move.Target, move.Reason = who, "a copy of its state is there"
			break
		}
	}
	return move
}
