package replication

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Machine has the copies of one store. One goroutine at a time steps it.
type Machine struct {
	cfg   Config
	at    sharding.Instant
	awake sharding.Instant // silence counts from here: before, this process may have stood still
	cmds  []Command

	shards  map[Place]*shard
	all     []*shard                                 // in the order in which they came
	watched []*shard                                 // those for which time matters
	batch   []*shard                                 // those with records that wait for a Flush
	members map[sharding.Incarnation]sharding.Member // by store
	// unhealthy has the stores of members that would delay commits.
	unhealthy map[sharding.Incarnation]bool
	draining  map[sharding.Incarnation]bool
	suspects  []sharding.Member // that are unresponsive
	roll      roll
	flows     map[sharding.Incarnation]*flow // by store
	allFlows  []*flow                        // in the order in which they came

	loaded        bool
	lineage       Lineage
	turn          uint64    // see Term
	writing       []writing // that the disk has not answered, in order
	unsure        int64     // bytes of all owners' records that are not sure
	tails         int64     // bytes of all shards' tails
	confirmations []confirmation
	health        health

	joins   joins
	filling []*shard // that receive a snapshot
}

// shard is what this node knows of one shard.
type shard struct {
	log
	place   Place
	copies  *protocol.Copies // of the map; nil: the shard has never had a second copy, and the map does not matter
	epoch   sharding.Epoch   // of the map
	home    sharding.Member  // its owner in that epoch
	waits   bool             // it has no owner
	owner   *owner           // nil: this node does not own it
	copy    follower
	watched bool
	current bool // this process has seen that its copy is that of the set: see yield.go
	queued  bool // in confirmations
	batched bool // in batch
	tail    tail
	// handsOver is the epoch in which this node has asked that another one takes the shard.
	handsOver sharding.Epoch
}

// writing is what follows a Write once it is done.
type writing struct {
	shard      *shard // nil: it is the roster alone
	owner      *owner // that has written up to end, and rows up to shown
	end, shown Position
	answer     Send // of a copy
}

// New makes a machine. It writes nothing before Loaded.
func New(cfg Config) *Machine {
	cfg.AtOnce = cmp.Or(cfg.AtOnce, 4)
	cfg.MaxLog = cmp.Or(cfg.MaxLog, 1<<30)
	cfg.MaxTail = cmp.Or(cfg.MaxTail, 128<<20)
	cfg.Patience = cmp.Or(cfg.Patience, time.Second)
	return &Machine{
		cfg:    cfg,
		roll:   newRoll(),
		shards: map[Place]*shard{},
		flows:  map[sharding.Incarnation]*flow{},
		joins:  joins{mute: map[sharding.Incarnation]sharding.Instant{}},
	}
}

// repeatAfter is how long an answer may take before the question is sent again.
func (m *Machine) repeatAfter() time.Duration { return m.cfg.Patience / 4 }

// noticeAfter is how long a shard must be idle before its replicas get an Append only to learn what is committed.
// On a busy shard, the next record tells them.
func (m *Machine) noticeAfter() time.Duration { return min(m.cfg.Patience/10, 100*time.Millisecond) }

// grace is how long things may take that hold up no record.
func (m *Machine) grace() time.Duration { return 10 * m.cfg.Patience }

// waited says that so much time has passed since an instant, while this process ran.
func (m *Machine) waited(since sharding.Instant, d time.Duration) bool {
	return m.at.Sub(max(since, m.awake)) >= d
}

// Step takes one event and gives what is to be done. The next Step uses the slice again.
func (m *Machine) Step(at sharding.Instant, ev Event) []Command {
	if at.Sub(m.at) > m.cfg.Patience/2 {
		m.awake = at
	}
	clear(m.cmds)
	m.at, m.cmds = max(m.at, at), m.cmds[:0]
	if !keepsBatch(ev) {
		m.flushBatch()
	}
	switch ev := ev.(type) {
	case Appended:
		m.appended(ev)
	case Written:
		m.written(ev.Count)
	case Received:
		m.received(ev)
	case Scanned:
		m.scanned(ev)
	case Polled:
		m.polled(ev.Refuses)
	case Verified:
		m.verified(ev)
	case Opened:
		m.opened(m.shard(ev.Place), ev.Epoch)
	case MapChanged:
		m.roll.follow(ev)
		for i := range ev.Records {
			m.mapChanged(ev.Type, &ev.Records[i])
		}
	case MapAdvanced:
		if m.cfg.Off.Roster {
			clear(m.roll.uses)
		}
		if m.roll.advance(ev) {
			m.saveRoster()
		}
		m.membersChanged(ev.Members)
	case Ticked:
		m.tick()
	case Loaded:
		m.lineage = ev.Lineage
		m.roll.recall(ev.Holders)
		m.load(ev.Copies)
	case Lost:
		m.lose()
	}
	m.startJoins()
	return m.cmds
}

// End gives the last position of a log that was opened under an epoch; false: it takes no records.
func (m *Machine) End(p Place, e sharding.Epoch) (Position, bool) {
	if s := m.writes(p, e); s != nil {
		return s.end(), true
	}
	return 0, false
}

// UnsureBlocked gives the part of Unsure that belongs to blocked shards.
func (m *Machine) UnsureBlocked() (bytes int64) {
	for _, p := range m.BlockedShards() {
		if s := m.shards[p]; m.hasBegun(s) {
			bytes += s.bytes(s.owner.sure, s.end())
		}
	}
	return bytes
}

// Unsure gives the bytes of all records that wait for a disk or a copy.
func (m *Machine) Unsure() int64 { return m.unsure }

// Behind says that the rows of a shard may lack records that this store has, or are those of an earlier Life. Opened
// corrects both.
func (m *Machine) Behind(p Place) bool {
	s := m.shards[p]
	return s != nil && (s.end() > s.head.Applied.At || s.copy.writes > 0 ||
		s.copies != nil && s.copies.Life != s.head.Life)
}

// LastChange returns the position of the last committed record that changes an entity and cannot be read from the rows
// yet, or 0. A read of that entity need not wait for any later one.
func (m *Machine) LastChange(p Place, e sharding.Epoch, entity string) Position {
	s := m.writes(p, e)
	if s == nil {
		return 0
	}
	for at := s.owner.sure; at > max(s.owner.shown, s.base.At); at-- {
		rows := s.span(at-1, at)[0].Rows
		if slices.ContainsFunc(rows, func(r Row) bool { return r.Entity == entity }) {
			return at
		}
	}
	return 0
}

// Busy says that the machine needs ticks.
func (m *Machine) Busy() bool {
	return len(m.watched)+len(m.confirmations)+len(m.batch) > 0 || m.needsDiagnosis()
}

func (m *Machine) do(c Command) { m.cmds = append(m.cmds, c) }

func (m *Machine) shard(p Place) *shard {
	s := m.shards[p]
	if s == nil {
		s = &shard{place: p}
		m.shards[p] = s
		m.all = append(m.all, s)
	}
	return s
}

func (m *Machine) watch(s *shard) {
	if !s.watched {
		s.watched = true
		m.watched = append(m.watched, s)
	}
}

func (m *Machine) tick() {
	m.diagnose()
	m.confirm()
	m.recountFlows()
	shards := m.watched
	m.watched = nil
	for _, s := range shards {
		s.watched = false
		m.review(s)
	}
}

// review does what is due for a shard, and has it watched if more will be.
func (m *Machine) review(s *shard) {
	switch {
	case s.copies == nil:
	case !m.loaded:
		if s.owner != nil && m.reviewHealth(s) {
			m.reviewSet(s)
		}
	case s.owner != nil:
		m.queueConfirmation(s)
		m.reviewHealth(s)
		m.reviewPeers(s)
		m.reviewJoin(s)
		m.advance(s)
		m.reviewSet(s)
	default:
		m.reviewCopy(s)
	}
}

func (m *Machine) mapChanged(t sharding.TypeName, r *protocol.ShardRecord) {
	p, mine := Place{t, r.Shard}, r.Owner == m.cfg.Self
	if r.Copies == nil || m.shards[p] == nil && !mine && !m.belongs(r.Copies) {
		return
	}
	s := m.shard(p)
	yielded := r.State == protocol.Fenced && (!r.Copies.Has(m.cfg.Store) || s.handsOver == r.Epoch)
	mine, m.health.matters = mine && !yielded, m.health.matters || r.Copies.Min > 0
	if len(r.Copies.Former) == 0 && s.copies != nil && len(s.copies.Former) > 0 {
		s.tail.asked = false
	}
	s.copies, s.epoch, s.home, s.waits = r.Copies, r.Epoch, r.Owner, r.State == protocol.Waiting
	if s.owner != nil && (!mine || s.owner.epoch != r.Epoch) {
		m.resign(s)
	}
	if mine && s.owner == nil && s.head.Term.Epoch <= r.Epoch {
		s.owner = &owner{epoch: r.Epoch}
	}
	if s.owner != nil {
		m.followSet(s)
	}
	s.copy.due = 0
	m.review(s)
}

// belongs says that this store is in a set, or is to enter it.
func (m *Machine) belongs(c *protocol.Copies) bool {
	return c.Has(m.cfg.Store) || c.Joiner() == m.cfg.Store
}

func (m *Machine) membersChanged(all []protocol.MemberRecord) {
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

func (m *Machine) received(ev Received) {
	switch ev.Message.Kind {
	case Append, Offer, Piece, Compare:
		if m.loaded {
			m.follow(m.shard(ev.Message.Place), ev)
		}
	case Probe:
		m.probed(ev)
	case Sync, Ready:
		if s := m.shards[ev.Message.Place]; s != nil && s.owner != nil {
			m.heardFrom(s, ev)
		}
	default:
		if s := m.shards[ev.Message.Place]; s != nil && m.hasBegun(s) && s.head.Term == ev.Message.Term {
			m.answered(s, ev.From, ev.Message)
		}
	}
}

// write gives a write to the disk, with the head as it is now.
func (m *Machine) write(s *shard, w *Write, then writing) {
	w.Place, then.shard = s.place, s
	m.roll.addTo(w)
	if s.kept {
		if s.copies != nil {
			s.head.Number = max(s.head.Number, s.copies.Number)
		}
		m.stampLineage(s)
		w.Head = new(s.head)
	}
	if then.owner == nil {
		s.copy.writes++
	}
	m.beginWrite(then)
	m.do(w)
}

func (m *Machine) beginWrite(then writing) {
	if len(m.writing) == 0 {
		m.health.progress = m.at
	}
	m.writing = append(m.writing, then)
}

// written follows up writes that are done. Each shard advances once, and sends one acknowledgement.
func (m *Machine) written(count int) {
	m.noteStall()
	done := m.writing[:count]
	m.writing, m.health.progress = m.writing[count:], m.at
	for _, w := range done {
		switch {
		case w.shard == nil:
			m.roll.writes--
		case w.owner != nil:
			w.owner.durable, w.owner.readable = w.end, w.shown
		default:
			w.shard.copy.writes--
			w.shard.copy.answer = w.answer.Message
		}
	}
	for _, w := range done {
		switch answer := w.answer.Message; {
		case w.owner != nil && w.owner == w.shard.owner:
			m.advance(w.shard)
		case answer != nil && (answer.Kind != Ack || answer == w.shard.copy.answer):
			m.do(w.answer)
		}
	}
	clear(done)
}

func (m *Machine) load(copies []Kept) {
	m.loaded = true
	m.saveRoster()
	for _, k := range copies {
		m.shard(k.Place).log = logOf(k.Head, k.Log)
	}
	for _, s := range m.all {
		m.review(s)
	}
}

// lose forgets all that the disk was believed to have. Owners remember whom they have to count.
func (m *Machine) lose() {
	m.discardBatch()
	for _, s := range m.all {
		if m.hasBegun(s) {
			m.do(Ended{Place: s.place, Lost: true})
			s.owner.begun = false
			m.restartJoin(s)
		}
		if s.copies != nil && s.copies.Min > 0 { // the disk may come back with a damaged log, as after a crash
			if s.current = false; s.owner != nil {
				s.owner.compared = len(s.copies.Set) == 1
			}
		}
		s.log, s.copy, s.tail = log{}, follower{offered: s.copy.offered}, tail{}
	}
	m.loaded, m.writing, m.unsure, m.tails = false, nil, 0, 0
	m.health.failed = [2]sharding.Instant{m.at, m.health.failed[0]}
	m.roll.unsaved, m.roll.stale, m.roll.writes = m.roll.now.Revision > 0, true, 0
	m.turn++
}
