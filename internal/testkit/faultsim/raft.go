package faultsim

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A small raft: terms, votes after randomized time-outs, replication with commit by a majority,
// truncation of what a deposed leader had not committed, snapshots. A leader learns that it is none
// from a higher term, or after a while without a majority; until then it goes on. Members are fixed.

const (
	heartbeat    = 80 * time.Millisecond
	electionMin  = 300 * time.Millisecond
	electionSpan = 300 * time.Millisecond
	appendBatch  = 32
)

type raftEntry struct {
	term  uint64
	entry *protocol.Entry // nil: the entry that opens a term, or a barrier
}

type raftRole uint8

const (
	follower raftRole = iota
	candidate
	leader
)

type proposal struct {
	index, term uint64
	entry       *protocol.Entry // nil: a barrier, or the entry that opens a term
	barrier     bool
}

type raft struct {
	w   *world
	p   *process
	dev *disk
	mem raftLog // as raft has it in memory; between two writes it is what is on the disk

	writing  bool     // raft waits for the disk
	waiting  []func() // for raft
	late     raftLog  // with entries that raft has given up, and that the disk may still write until lateTill
	lateTill int64

	role        raftRole
	leader      int // slot of the term's leader; -1: not known
	commit      uint64
	applied     uint64
	votes       uint64 // bit set of slots
	next, match []uint64
	heard       []int64    // leader: when each follower last answered, own clock
	timer       uint64     // generation of the election timer
	pending     []proposal // in the log, and not applied
	batch       []proposal // to go into the log together
	flushing    bool
	toldAt      int64 // notices to the machine (Elected, Deposed) keep their order

	ledAt         int64 // when it last heard a leader
	resignedUntil int64

	lookups []lookup // the last one for each slot
}

func newRaft(w *world, p *process, dev *disk) *raft {
	r := &raft{
		w:       w,
		p:       p,
		dev:     dev,
		mem:     dev.kept,
		leader:  -1,
		lookups: make([]lookup, w.servers),
		commit:  dev.kept.snapIndex,
		applied: dev.kept.snapIndex,
	}
	r.mem.believed = 0 // it reads where the log ends
	if d := r.mem; d.first > d.snapIndex+1 {
		w.fail("raft model", "%v cannot start: its log begins at %d, and its snapshot ends at %d",
			p.self, d.first, d.snapIndex)
	}
	r.armElection()
	return r
}

func (r *raft) armElection() {
	r.timer++
	gen := r.timer
	r.p.after(electionMin+time.Duration(r.w.rng.Int64N(int64(electionSpan))), func() {
		r.do(func() {
			switch {
			case gen != r.timer || r.role == leader:
			case r.w.opts.health && !r.winsPreVote():
				r.armElection()
			default:
				r.campaign()
			}
		})
	})
}

func (r *raft) peers(f func(slot int)) {
	for s := range r.w.servers {
		if s != r.p.node.slot {
			f(s)
		}
	}
}

// post sends a raft message to the server at slot, if it is found.
func (r *raft) post(slot int, f func(to *raft)) {
	if to := r.w.nodes[slot].proc; to != nil && r.finds(to) {
		r.datagram(to, func() { to.raft.do(func() { f(to.raft) }) })
	}
}

// observe takes a term from a message; false: the message is stale.
func (r *raft) observe(term uint64) bool {
	if term > r.mem.term {
		r.mem.term = term
		r.mem.votedFor = -1
		r.leader = -1
		r.stepDown()
	}
	return term == r.mem.term
}

func (r *raft) stepDown() {
	if r.role == leader {
		r.notify(func() { r.p.stepMachine(coordinator.Deposed{}) })
		lost, kept := r.batch, r.pending
		r.pending, r.batch = nil, nil
		for _, l := range kept {
			r.fail(l, "leadership lost", false)
		}
		for _, l := range lost {
			r.fail(l, "not the leader", true)
		}
		r.w.logf("raft", r.p, "deposed, term now %d", r.mem.term)
	}
	if r.role != follower {
		r.role = follower
		r.armElection()
	}
}

func (r *raft) fail(l proposal, reason string, refused bool) {
	if l.entry == nil {
		return
	}
	r.p.later(5*time.Millisecond, func() {
		r.p.stepMachine(coordinator.ProposalFailed{Command: l.entry.Command, Reason: reason, Refused: refused})
	})
}

// notify tells the machine of a change of role, a little later and in order.
func (r *raft) notify(f func()) {
	at := max(r.toldAt+1, r.w.now+r.w.rng.Int64N(int64(8*time.Millisecond)))
	r.toldAt = at
	r.w.schedule(at, r.p, f)
}

func (r *raft) campaign() {
	d := &r.mem
	d.term++
	d.votedFor = r.p.node.slot
	r.role = candidate
	r.leader = -1
	r.votes = 1 << r.p.node.slot
	r.armElection()
	term, lastIndex, lastTerm, me := d.term, d.last(), d.termAt(d.last()), r.p.node.slot
	r.w.logf("raft", r.p, "campaigns in term %d", term)
	r.settle(func() {
		r.count()
		r.peers(func(slot int) {
			r.post(slot, func(to *raft) { to.voteAsked(me, term, lastIndex, lastTerm) })
		})
	})
}

func (r *raft) voteAsked(from int, term, lastIndex, lastTerm uint64) {
	if !r.observe(term) {
		return
	}
	d := &r.mem
	mine := d.termAt(d.last())
	fresh := lastTerm > mine || lastTerm == mine && lastIndex >= d.last()
	if !fresh || d.votedFor != -1 && d.votedFor != from {
		return
	}
	d.votedFor = from
	r.armElection()
	me := r.p.node.slot
	r.settle(func() { r.post(from, func(to *raft) { to.voteGiven(me, term) }) })
}

func (r *raft) voteGiven(from int, term uint64) {
	if !r.observe(term) || r.role != candidate {
		return
	}
	r.votes |= 1 << from
	r.count()
}

func (r *raft) count() {
	n := 0
	for s := range r.w.servers {
		if r.votes&(1<<s) != 0 {
			n++
		}
	}
	if 2*n <= r.w.servers {
		return
	}
	d := &r.mem
	r.role = leader
	r.leader = r.p.node.slot
	r.next = make([]uint64, r.w.servers)
	r.match = make([]uint64, r.w.servers)
	r.heard = make([]int64, r.w.servers)
	for i := range r.next {
		r.next[i] = d.last() + 1
		r.heard[i] = r.w.now
	}
	term := d.term
	r.w.elected(r.p, term)
	r.batch = append(r.batch, proposal{term: term})
	r.flush()
	r.notify(func() { r.p.stepMachine(coordinator.Elected{Term: term}) })
	r.hint()
	r.beat(term)
}

// hint tells this node's session who leads.
func (r *raft) hint() {
	if l := r.w.nodes[r.leader].proc; l != nil {
		r.p.leaderHinted(l.self, r.mem.term)
	}
}

// beat repeats heartbeats while r leads in term, and gives up without a majority. Heartbeats go out while raft waits
// for the disk, too: nobody can tell by them that nothing is written any more.
func (r *raft) beat(term uint64) {
	if r.role != leader || r.mem.term != term {
		return
	}
	me := r.p.node.slot
	r.peers(func(slot int) {
		if to := r.w.nodes[slot].proc; to != nil {
			r.datagram(to, func() { to.raft.beaten(me, term) })
		}
	})
	r.do(func() {
		if r.role != leader || r.mem.term != term {
			return
		}
		alive := 1
		r.peers(func(slot int) {
			if r.w.now-r.heard[slot] < r.p.node.clock.span(r.w.patience) {
				alive++
			}
		})
		if 2*alive <= r.w.servers {
			r.leader = -1
			r.stepDown()
			return
		}
		r.replicate()
	})
	r.p.after(heartbeat, func() { r.beat(term) })
}

// beaten takes a heartbeat of the leader that r follows, also while raft waits for the disk.
func (r *raft) beaten(from int, term uint64) {
	if r.mem.term != term || r.role != follower || r.leader != from {
		return
	}
	r.ledAt = r.w.now
	r.armElection()
	me := r.p.node.slot
	if to := r.w.nodes[from].proc; to != nil {
		r.datagram(to, func() {
			if l := to.raft; l.role == leader && l.mem.term == term {
				l.heard[me] = l.w.now
			}
		})
	}
}

// flush writes and replicates soon: entries of one moment go together.
func (r *raft) flush() {
	if r.flushing {
		return
	}
	r.flushing = true
	r.p.later(400*time.Microsecond, func() {
		r.flushing = false
		r.do(func() {
			if r.role == leader {
				r.store()
			}
		})
	})
}

// store writes the leader's new entries, and then replicates them. A leader that cannot write is none.
func (r *raft) store() {
	if len(r.batch) == 0 {
		r.replicate()
		r.advance()
		return
	}
	for _, l := range r.batch {
		r.mem.put(raftEntry{r.mem.term, l.entry})
		l.index, l.term = r.mem.last(), r.mem.term
		r.pending = append(r.pending, l)
	}
	r.batch = nil
	r.write(entriesAlone, func(ok bool) {
		if !ok {
			r.leader = -1
			r.stepDown()
			return
		}
		r.replicate()
		r.advance()
	})
}

func (r *raft) replicate() {
	d := &r.mem
	term, me, commit := d.term, r.p.node.slot, r.commit
	r.peers(func(slot int) {
		next := r.next[slot]
		if prev := next - 1; next < d.first || prev > 0 && prev < d.first && prev != d.snapIndex { // compacted away
			index, sterm, data := d.snapIndex, d.snapTerm, d.snap
			r.post(slot, func(to *raft) { to.installed(me, term, index, sterm, data) })
			return
		}
		prev := next - 1
		prevTerm := d.termAt(prev)
		n := min(d.last()-prev, appendBatch)
		entries := d.log[next-d.first : next-d.first+n]
		if dropsLarge(r.p.node, r.w.nodes[slot]) && slices.ContainsFunc(entries, raftEntry.isLarge) {
			entries, n = nil, 0
		}
		r.next[slot] += n // optimistic; a refusal sets it back
		r.post(slot, func(to *raft) { to.appended(me, term, prev, prevTerm, entries, commit) })
	})
}

func (r *raft) follow(from int, term uint64) bool {
	if !r.observe(term) {
		return false
	}
	if r.role == candidate {
		r.role = follower
	}
	r.ledAt = r.w.now
	r.armElection()
	if r.leader != from {
		r.leader = from
		r.hint()
	}
	return true
}

func (r *raft) appended(from int, term, prev, prevTerm uint64, entries []raftEntry, commit uint64) {
	if term < r.mem.term {
		newer := r.mem.term
		r.post(from, func(to *raft) { to.observe(newer) })
		return
	}
	if r.follow(from, term) {
		r.settle(func() { r.take(from, term, prev, prevTerm, entries, commit) })
	}
}

// take compares a leader's entries with the log, writes what is new, and answers.
func (r *raft) take(from int, term, prev, prevTerm uint64, entries []raftEntry, commit uint64) {
	d, me := &r.mem, r.p.node.slot
	if prev < d.snapIndex { // what lies before the snapshot is committed, and so the same
		skip := d.snapIndex - prev
		if skip > uint64(len(entries)) {
			skip = uint64(len(entries))
		}
		entries = entries[skip:]
		prev += skip
		prevTerm = d.termAt(prev)
	}
	if prev > d.last() || prev >= d.snapIndex && d.termAt(prev) != prevTerm {
		hint := min(prev, d.last()+1)
		r.post(from, func(to *raft) { to.refused(me, term, hint) })
		return
	}
	match := prev + uint64(len(entries))
	answer := func(ok bool) {
		if !ok { // the leader finds out by what it sends next
			return
		}
		if c := min(commit, match); c > r.commit {
			r.commit = c
			r.apply()
		}
		r.post(from, func(to *raft) { to.accepted(me, term, match) })
	}
	if r.w.opts.AckUnwritten {
		r.post(from, func(to *raft) { to.accepted(me, term, match) })
	}
	for i, e := range entries {
		index := prev + 1 + uint64(i)
		switch {
		case index > d.last():
			d.put(entries[i:]...)
			r.write(entriesAlone, answer)
			return
		case !d.has(index): // it cannot be read
			return
		case d.termAt(index) != e.term:
			r.w.logf("raft", r.p, "replaces %d–%d", index, d.last())
			d.cut(index)
			d.put(entries[i:]...)
			r.write(index, answer)
			return
		}
	}
	answer(true)
}

func (r *raft) refused(from int, term, hint uint64) {
	if !r.observe(term) || r.role != leader {
		return
	}
	r.heard[from] = r.w.now
	r.next[from] = max(r.match[from]+1, min(r.next[from], hint))
	r.flush()
}

func (r *raft) accepted(from int, term, match uint64) {
	if !r.observe(term) || r.role != leader {
		return
	}
	r.heard[from] = r.w.now
	if match > r.match[from] {
		r.match[from] = match
		r.advance()
	}
	r.next[from] = max(r.next[from], match+1)
}

// advance commits what a majority has, if it is of this term.
func (r *raft) advance() {
	d := &r.mem
	for index := d.last(); index > r.commit && d.termAt(index) == d.term; index-- {
		n := 1
		r.peers(func(slot int) {
			if r.match[slot] >= index {
				n++
			}
		})
		if 2*n > r.w.servers {
			r.commit = index
			r.apply()
			r.flush()
			return
		}
	}
}

// apply feeds committed entries to the machine, in order.
func (r *raft) apply() {
	d := &r.mem
	for r.applied < r.commit {
		r.applied++
		index := r.applied
		e := d.log[index-d.first]
		r.w.committed(index, e)
		if e.entry != nil {
			more := r.applied < r.commit && d.log[index+1-d.first].entry != nil
			r.p.applyEntry(index, e.term, e.entry, more)
		}
		for len(r.pending) > 0 && r.pending[0].index <= index {
			l := r.pending[0]
			r.pending = r.pending[1:]
			if l.barrier && l.index == index && l.term == e.term {
				r.w.passed(r.p, l.term)
				r.p.stepMachine(coordinator.BarrierDone{Term: l.term})
			}
		}
	}
	if d.snapIndex+r.w.snapshotEvery <= r.applied {
		index := r.applied
		r.p.machineLane.post(func() { r.compact(index) })
	}
}

// compact takes a snapshot of the machine, which has applied index, and forgets most of the log before it.
func (r *raft) compact(index uint64) {
	d := &r.mem
	if index <= d.snapIndex || !r.works() { // a snapshot was installed meanwhile, or one was due twice
		return
	}
	data, err := r.p.machine.Snapshot()
	if err != nil {
		r.w.fail("I9", "snapshot at %d on %v: %v", index, r.p.self, err)
		return
	}
	keep := index - min(index-d.first+1, r.w.rng.Uint64N(r.w.trailing)) + 1
	term := d.termAt(index)
	d.compact(index, term, keep, data)
	r.dev.kept.compact(index, term, keep, data)
	r.late.compact(index, term, keep, data)
}

func (r *raft) installed(from int, term, index, sterm uint64, data []byte) {
	if !r.follow(from, term) {
		return
	}
	d, me := &r.mem, r.p.node.slot
	answer := func(ok bool) {
		if ok {
			r.post(from, func(to *raft) { to.accepted(me, term, index) })
		}
	}
	r.settle(func() {
		// A late snapshot must not discard the entries after it, which the leader may have counted.
		if index <= r.commit || index < d.last() && d.has(index) && d.termAt(index) == sterm {
			answer(true)
			return
		}
		d.log, d.first, d.believed = nil, index+1, 0
		d.snapIndex, d.snapTerm, d.snap = index, sterm, data
		r.write(entriesAlone, func(ok bool) {
			if ok {
				r.commit, r.applied = index, index
				r.p.restoreMachine(index, data)
			}
			answer(ok)
		})
	})
}

// propose appends for the machine, which may be wrong in thinking that it leads: then it is told, a little later.
func (r *raft) propose(e *protocol.Entry) {
	if r.role != leader {
		r.fail(proposal{entry: e}, "not the leader", true)
		return
	}
	r.batch = append(r.batch, proposal{entry: e})
	r.flush()
}

func (r *raft) barrier(term uint64) {
	if r.role != leader || r.mem.term != term {
		return // Deposed is on its way
	}
	r.batch = append(r.batch, proposal{barrier: true})
	r.flush()
}

// transfer makes another server campaign at once, as raft's leadership transfer does.
func (r *raft) transfer(slot int) {
	if r.role == leader {
		r.post(slot, func(to *raft) {
			if to.role != leader {
				to.campaign()
			}
		})
	}
}

// leaderOf is the member that won the election of a term; zero: nobody.
func (w *world) leaderOf(term uint64) sharding.Member { return w.leaders[term] }
