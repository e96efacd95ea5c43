package replication

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Machine manages the replicas of one store. It is not safe for concurrent use.
type Machine struct {
	cfg       Config
	now       sharding.Instant // the time of the latest Step; it never decreases
	resumedAt sharding.Instant // when this process last resumed from a possible pause; see elapsed
	cmds      []Command        // the commands of the current Step

	shards  map[Place]*shard
	all     []*shard                                 // in order of creation, for deterministic iteration
	watched []*shard                                 // those that the next tick reviews
	batch   []*shard                                 // those with records that wait for a Flush
	members map[sharding.Incarnation]sharding.Member // by store
	// unhealthy has the stores of members that would delay commits.
	unhealthy map[sharding.Incarnation]bool
	draining  map[sharding.Incarnation]bool // the stores of members that are draining
	suspects  []sharding.Member             // the members that are unresponsive
	rosters   rosterTracker
	flows     map[sharding.Incarnation]*flow // by store
	allFlows  []*flow                        // in order of creation

	loaded        bool           // the disk is available: Loaded has come, and no Lost since
	lineage       Lineage        // the store's, from Loaded
	turn          uint64         // the number of Lost events, which is the Turn of new terms
	pending       []pendingWrite // one for each Write that the disk has not finished, in order
	uncommitted   int64          // bytes of the uncommitted records of all owned shards
	tailBytes     int64          // the sum of tail.bytes of all shards
	confirmations []confirmation // the queue of confirm.go
	health        health

	joins   joins
	filling []*shard // the shards that were given a slot to receive a snapshot; see isFilling
}

// shard is this node's state for one shard: its replica, what the map says, and its role as owner or follower.
type shard struct {
	log
	place Place
	// replicas, epoch, mapOwner and ownerless come from the latest shard map. replicas is nil if the shard has never
	// had a second replica, and the map is then ignored.
	replicas  *protocol.Copies
	epoch     sharding.Epoch
	mapOwner  sharding.Member // the owner in that epoch
	ownerless bool            // the shard waits for a store that can own it

	owner    *owner   // nil unless this node owns the shard
	follower follower // its state while another node does
	watched  bool     // it is in Machine.watched
	// confirmed is true once this process has seen the replica agree with the set, or has begun to rebuild it from the
	// owner. See yield.go.
	confirmed bool
	queued    bool // it is in Machine.confirmations
	batched   bool // it is in Machine.batch
	tail      tail
	// handoverEpoch is the epoch in which this node has asked the leader to give the shard to a successor.
	handoverEpoch sharding.Epoch
}

// pendingWrite describes what happens when a Write is done.
type pendingWrite struct {
	shard *shard // nil if only the roster is written

	owner *owner // nil unless the write is from writeLog
	// end and applied become the owner's durable and readable positions.
	end, applied Position
	reply        Send // a follower's reply, if it has a Message
}

// New returns a machine, which writes nothing before Loaded.
func New(cfg Config) *Machine {
	cfg.MaxJoins = cmp.Or(cfg.MaxJoins, 4)
	cfg.MaxLog = cmp.Or(cfg.MaxLog, 1<<30)
	cfg.MaxTail = cmp.Or(cfg.MaxTail, 128<<20)
	cfg.Timeout = cmp.Or(cfg.Timeout, time.Second)
	return &Machine{
		cfg:     cfg,
		rosters: newRosterTracker(),
		shards:  map[Place]*shard{},
		flows:   map[sharding.Incarnation]*flow{},
		joins:   joins{silentAt: map[sharding.Incarnation]sharding.Instant{}},
	}
}

// retryInterval returns how long to wait for a reply before a request is sent again.
func (m *Machine) retryInterval() time.Duration { return m.cfg.Timeout / 4 }

// notifyDelay returns how long a shard must be idle before its followers get an Append only to learn what is
// committed. On a busy shard, the next record tells them.
func (m *Machine) notifyDelay() time.Duration { return min(m.cfg.Timeout/10, 100*time.Millisecond) }

// longTimeout returns the timeout of work that delays no commit.
func (m *Machine) longTimeout() time.Duration { return 10 * m.cfg.Timeout }

// elapsed reports whether d has passed since an instant. The wait restarts after a pause of this process, which must
// not make its peers seem silent.
func (m *Machine) elapsed(since sharding.Instant, d time.Duration) bool {
	return m.now.Sub(max(since, m.resumedAt)) >= d
}

// Step handles one event, and returns the commands to run. The next Step reuses the slice.
func (m *Machine) Step(at sharding.Instant, ev Event) []Command {
	if at.Sub(m.now) > m.cfg.Timeout/2 {
		m.resumedAt = at
	}
	clear(m.cmds)
	m.now, m.cmds = max(m.now, at), m.cmds[:0]
	if !keepsBatch(ev) {
		m.flushBatch()
	}
	switch ev := ev.(type) {
	case Appended:
		m.handleAppended(ev)
	case Written:
		m.handleWritten(ev.Count)
	case Received:
		m.handleReceived(ev)
	case Scanned:
		m.handleScanned(ev)
	case Polled:
		m.handlePolled(ev.Refuses)
	case Verified:
		m.handleVerified(ev)
	case Opened:
		m.handleOpened(m.shard(ev.Place), ev.Epoch)
	case MapChanged:
		m.rosters.updateSets(ev)
		for i := range ev.Records {
			m.updateShard(ev.Type, &ev.Records[i])
		}
	case MapAdvanced:
		if m.cfg.Off.Roster {
			clear(m.rosters.uses)
		}
		changed := m.rosters.advance(ev)
		if changed {
			m.saveRoster()
		}
		m.updateMembers(ev.Members)
	case Ticked:
		m.tick()
	case Loaded:
		m.lineage = ev.Lineage
		m.rosters.restoreNames(ev.Holders)
		m.loadReplicas(ev.Replicas)
	case Lost:
		m.handleLost()
	}
	m.startJoins()
	return m.cmds
}

// End returns the last position of a shard's log, and whether the log is open under epoch e.
func (m *Machine) End(p Place, e sharding.Epoch) (Position, bool) {
	if s := m.openShard(p, e); s != nil {
		return s.end(), true
	}
	return 0, false
}

// BlockedBytes returns the part of UncommittedBytes that belongs to blocked shards.
func (m *Machine) BlockedBytes() (bytes int64) {
	for _, p := range m.BlockedShards() {
		if s := m.shards[p]; m.hasBegun(s) {
			bytes += s.bytes(s.owner.committed, s.end())
		}
	}
	return bytes
}

// UncommittedBytes returns the size of the uncommitted records of all shards that this node owns.
func (m *Machine) UncommittedBytes() int64 { return m.uncommitted }

// Behind reports whether the rows of a shard may lack records that this store has, or belong to an earlier Life.
// Opened corrects both.
func (m *Machine) Behind(p Place) bool {
	s := m.shards[p]
	return s != nil && (s.end() > s.head.Applied.At || s.follower.writes > 0 ||
		s.replicas != nil && s.replicas.Life != s.head.Life)
}

// LastChange returns the position of the last committed record that changes an entity and cannot be read from the rows
// yet, or 0. A read of that entity need not wait for any later one.
func (m *Machine) LastChange(p Place, e sharding.Epoch, entity string) Position {
	s := m.openShard(p, e)
	if s == nil {
		return 0
	}
	for at := s.owner.committed; at > max(s.owner.applied, s.base.At); at-- {
		rows := s.span(at-1, at)[0].Rows
		if slices.ContainsFunc(rows, func(r Row) bool { return r.Entity == entity }) {
			return at
		}
	}
	return 0
}

// Busy reports whether the machine needs ticks.
func (m *Machine) Busy() bool {
	return len(m.watched)+len(m.confirmations)+len(m.batch) > 0 || m.needsDiagnosis()
}

func (m *Machine) emit(c Command) { m.cmds = append(m.cmds, c) }

// shard returns the state of a shard, which it creates if necessary.
func (m *Machine) shard(p Place) *shard {
	s := m.shards[p]
	if s == nil {
		s = &shard{place: p}
		m.shards[p] = s
		m.all = append(m.all, s)
	}
	return s
}

// watch has the next tick review a shard.
func (m *Machine) watch(s *shard) {
	if !s.watched {
		s.watched = true
		m.watched = append(m.watched, s)
	}
}

func (m *Machine) tick() {
	m.diagnose()
	m.sendConfirmations()
	m.recountFlows()
	shards := m.watched
	m.watched = nil
	for _, s := range shards {
		s.watched = false
		m.review(s)
	}
}

// review does the work that is due for a shard, and watches it if more will become due.
func (m *Machine) review(s *shard) {
	switch {
	case s.replicas == nil:
	case !m.loaded:
		if s.owner == nil {
			return
		}
		handsOver := m.reviewHealth(s)
		if handsOver {
			m.reviewSet(s)
		}
	case s.owner != nil:
		m.queueConfirmation(s)
		m.reviewHealth(s)
		m.reviewPeers(s)
		m.reviewJoin(s)
		m.advanceCommit(s)
		m.reviewSet(s)
	default:
		m.reviewFollower(s)
	}
}

// updateShard applies a record of the shard map. It begins or ends this node's ownership.
func (m *Machine) updateShard(t sharding.TypeName, r *protocol.ShardRecord) {
	p, owns := Place{t, r.Shard}, r.Owner == m.cfg.Self
	if r.Copies == nil || m.shards[p] == nil && !owns && !m.isAssigned(r.Copies) {
		return
	}
	s := m.shard(p)
	yielded := r.State == protocol.Fenced && (!r.Copies.Has(m.cfg.Store) || s.handoverEpoch == r.Epoch)
	owns, m.health.canHandOver = owns && !yielded, m.health.canHandOver || r.Copies.Min > 0
	if len(r.Copies.Former) == 0 && s.replicas != nil && len(s.replicas.Former) > 0 {
		s.tail.asked = false
	}
	s.replicas, s.epoch, s.mapOwner, s.ownerless = r.Copies, r.Epoch, r.Owner, r.State == protocol.Waiting
	if s.owner != nil && (!owns || s.owner.epoch != r.Epoch) {
		m.resign(s)
	}
	if owns && s.owner == nil && s.head.Term.Epoch <= r.Epoch {
		s.owner = &owner{epoch: r.Epoch}
	}
	if s.owner != nil {
		m.updatePeers(s)
	}
	s.follower.due = 0
	m.review(s)
}

// isAssigned reports whether this store is in a shard's set, or is its joiner.
func (m *Machine) isAssigned(c *protocol.Copies) bool {
	return c.Has(m.cfg.Store) || c.Joiner() == m.cfg.Store
}

// updateMembers applies the members of the map, and reviews all shards if a change may affect them.
func (m *Machine) updateMembers(all []protocol.MemberRecord) {
	members := make(map[sharding.Incarnation]sharding.Member, len(all))
	unhealthy, draining := map[sharding.Incarnation]bool{}, map[sharding.Incarnation]bool{}
	var suspects []sharding.Member
	for i := range all {
		if all[i].Conditions.Unresponsive() {
			suspects = append(suspects, all[i].Member)
		}
		if store := all[i].Info.Store; !store.IsZero() {
			members[store] = all[i].Member
			if !all[i].Conditions.Prompt() {
				unhealthy[store] = true
			}
			if all[i].Draining {
				draining[store] = true
			}
		}
	}
	sameDrains := len(unhealthy) == 0 || maps.Equal(draining, m.draining)
	m.draining = draining
	if maps.Equal(members, m.members) && maps.Equal(unhealthy, m.unhealthy) && sameDrains &&
		slices.Equal(suspects, m.suspects) {
		return
	}
	m.members, m.unhealthy, m.suspects = members, unhealthy, suspects
	for _, s := range m.all {
		m.review(s)
	}
}

// handleReceived dispatches a message. An owner accepts only the replies of its current term.
func (m *Machine) handleReceived(ev Received) {
	switch ev.Message.Kind {
	case Append, Offer, Piece, Compare:
		if m.loaded {
			m.handleOwnerMessage(m.shard(ev.Message.Place), ev)
		}
	case Probe:
		m.handleProbe(ev)
	case Sync, Ready:
		if s := m.shards[ev.Message.Place]; s != nil && s.owner != nil {
			m.handleSyncOrReady(s, ev)
		}
	default:
		if s := m.shards[ev.Message.Place]; s != nil && m.hasBegun(s) && s.head.Term == ev.Message.Term {
			m.handleReply(s, ev.From, ev.Message)
		}
	}
}

// write emits a Write with the shard's current head, and queues what is to follow it.
func (m *Machine) write(s *shard, w *Write, then pendingWrite) {
	w.Place, then.shard = s.place, s
	m.rosters.addTo(w)
	if s.hasHead {
		if s.replicas != nil {
			s.head.Number = max(s.head.Number, s.replicas.Number)
		}
		m.stampLineage(s)
		w.Head = new(s.head)
	}
	if then.owner == nil {
		s.follower.writes++
	}
	m.beginWrite(then)
	m.emit(w)
}

func (m *Machine) beginWrite(then pendingWrite) {
	if len(m.pending) == 0 {
		m.health.progress = m.now
	}
	m.pending = append(m.pending, then)
}

// handleWritten handles finished writes. It advances the owners' commits, and sends the replies that have waited for
// the writes, so an Ack never precedes the write of its records. Of several Acks for one shard, only the last is sent.
func (m *Machine) handleWritten(count int) {
	m.noteStall()
	done := m.pending[:count]
	m.pending, m.health.progress = m.pending[count:], m.now
	for _, w := range done {
		switch {
		case w.shard == nil:
			m.rosters.writes--
		case w.owner != nil:
			w.owner.durable, w.owner.readable = w.end, w.applied
		default:
			w.shard.follower.writes--
			w.shard.follower.lastReply = w.reply.Message
		}
	}
	for _, w := range done {
		switch reply := w.reply.Message; {
		case w.owner != nil && w.owner == w.shard.owner:
			m.advanceCommit(w.shard)
		case reply != nil && (reply.Kind != Ack || reply == w.shard.follower.lastReply):
			m.emit(w.reply)
		}
	}
	clear(done)
}

func (m *Machine) loadReplicas(replicas []Kept) {
	m.loaded = true
	m.saveRoster()
	for _, k := range replicas {
		m.shard(k.Place).log = logOf(k.Head, k.Log)
	}
	for _, s := range m.all {
		m.review(s)
	}
}

// handleLost ends all open logs, and forgets what the disk was believed to have. Owners keep their peers, since they
// must go on counting them.
func (m *Machine) handleLost() {
	m.discardBatch()
	for _, s := range m.all {
		if m.hasBegun(s) {
			m.emit(Ended{Place: s.place, Lost: true})
			s.owner.begun = false
			m.restartJoin(s)
		}
		if s.replicas != nil && s.replicas.Min > 0 { // the disk may return with a damaged log, as after a crash
			s.confirmed = false
			if s.owner != nil {
				s.owner.compared = len(s.replicas.Set) == 1
			}
		}
		s.log, s.follower, s.tail = log{}, follower{offered: s.follower.offered}, tail{}
	}
	m.loaded, m.pending, m.uncommitted, m.tailBytes = false, nil, 0, 0
	m.health.failedAt = [2]sharding.Instant{m.now, m.health.failedAt[0]}
	m.rosters.unsaved, m.rosters.stale, m.rosters.writes = m.rosters.latest.Revision > 0, true, 0
	m.turn++
}
