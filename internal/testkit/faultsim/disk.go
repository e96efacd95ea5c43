package faultsim

import (
	"slices"
	"time"
)

// A server's disk, and what its log does with it (internal/cluster/consensus/store.go in the real thing). raft changes
// its copy of the log in memory and then writes; it does nothing else before the disk has answered, and nobody hears
// of the change before. A crash brings back what was written.
//
// A full disk refuses a write, and one that hangs does not answer. raft gives up entries after a while in both cases,
// and goes on without them. A term, a vote, and entries that take the place of deleted ones it writes again until that
// succeeds, and is silent meanwhile.

const (
	diskPatience = 400 * time.Millisecond // how long raft waits for entries to be written
	diskRetry    = 60 * time.Millisecond
)

// disk is the disk of a server.
type disk struct {
	kept      raftLog
	fullTill  int64 // it refuses what is written before
	tightTill int64 // it has no room for a new file before: the log begins one after a deletion
	hangsTill int64 // it answers nothing before
}

// raftLog is what a server keeps: its term and vote, its log, and the snapshot of what came before.
type raftLog struct {
	term      uint64
	votedFor  int // slot; -1: nobody
	first     uint64
	log       []raftEntry // log[0] has index first
	snapIndex uint64
	snapTerm  uint64
	snap      []byte
	// believed is the index of the last entry as raft has it in memory, and believedTerm its term, where they are
	// wrong; see Options.ForgetAppend.
	believed, believedTerm uint64
}

func (d *raftLog) last() uint64 { return max(d.believed, d.first+uint64(len(d.log))-1) }

func (d *raftLog) has(index uint64) bool {
	return index >= d.first && index < d.first+uint64(len(d.log))
}

func (d *raftLog) termAt(index uint64) uint64 {
	switch {
	case index == d.believed && index > 0:
		return d.believedTerm
	case index == d.snapIndex:
		return d.snapTerm
	case !d.has(index):
		return 0
	}
	return d.log[index-d.first].term
}

// put appends entries. Memory, disk and messages share one array, so an entry in it is never overwritten.
func (d *raftLog) put(entries ...raftEntry) {
	if d.believed > 0 { // a log takes no entry behind a gap: all before it goes
		d.log, d.first, d.believed = nil, d.believed+1, 0
	}
	if spare := d.log[len(d.log):cap(d.log)]; len(spare) > 0 && spare[0].term != 0 { // no entry has term 0
		d.log = slices.Clip(d.log)
	}
	d.log = append(d.log, entries...)
}

// cut deletes the entries from index on.
func (d *raftLog) cut(index uint64) {
	if d.has(index) {
		d.log = d.log[:index-d.first]
	}
}

// compact forgets the log before keep: a snapshot of index holds it.
func (d *raftLog) compact(index, term, keep uint64, snap []byte) {
	if keep > d.first && keep <= d.first+uint64(len(d.log)) {
		d.log = d.log[keep-d.first:]
		d.first = keep
	}
	d.snapIndex, d.snapTerm, d.snap = index, term, snap
}

// works says that the disk takes a write now.
func (r *raft) works() bool { return r.w.now >= r.dev.hangsTill && r.w.now >= r.dev.fullTill }

// do runs f when the disk has answered what raft waits for.
func (r *raft) do(f func()) {
	if r.writing {
		r.waiting = append(r.waiting, f)
		return
	}
	f()
}

// goOn does what has waited for the disk.
func (r *raft) goOn() {
	for len(r.waiting) > 0 && !r.writing {
		f := r.waiting[0]
		r.waiting = r.waiting[1:]
		f()
	}
}

// settle does then once the term and the vote are on the disk.
func (r *raft) settle(then func()) {
	if r.mem.term == r.dev.kept.term && r.mem.votedFor == r.dev.kept.votedFor {
		then()
		return
	}
	r.write(0, func(bool) { then() })
}

// Entries may be given up; anything else, which insists, never is.
const entriesAlone = ^uint64(0)

// write brings what is in memory to the disk, and says whether it is there. With entriesAlone it gives up entries that
// the disk does not take in time. With another number but 0 it first deletes the entries from there on.
func (r *raft) write(cut uint64, then func(ok bool)) {
	r.writing = true
	began := r.w.now
	end := func(ok bool) {
		r.writing = false
		then(ok)
		r.goOn()
	}
	var try func()
	try = func() {
		w := r.w
		switch {
		case w.now < r.dev.hangsTill && cut == entriesAlone && r.p.node.clock.span(diskPatience) <= w.now-began:
			w.logf("disk", r.p, "has not answered for %v: entries are given up", diskPatience)
			r.lateTill = r.dev.hangsTill
			r.late = r.mem
			r.mem = r.dev.kept
			end(false)
			return
		case w.now < r.dev.hangsTill:
		case w.now >= r.dev.fullTill && (w.now >= r.dev.tightTill || cut == 0 || cut == entriesAlone):
			r.dev.kept = r.mem
			end(true)
			return
		case cut == entriesAlone:
			w.logf("disk", r.p, "is full: entries are refused")
			r.mem = r.dev.kept
			end(false)
			return
		case cut > 0:
			last, term := r.dev.kept.last(), r.dev.kept.termAt(r.dev.kept.last())
			r.dev.kept.cut(cut)
			if w.opts.ForgetAppend {
				w.logf("disk", r.p, "is full: what takes the place of %d–%d is given up", cut, last)
				r.mem = r.dev.kept
				r.mem.believed, r.mem.believedTerm = last, term
				end(false)
				return
			}
		}
		r.p.after(diskRetry, try)
	}
	if cut == entriesAlone && r.w.now < r.lateTill { // the entries before still wait
		r.mem = r.dev.kept
		r.p.later(time.Microsecond, func() { end(false) })
		return
	}
	d := 40*time.Microsecond + r.w.upTo(300*time.Microsecond)
	if r.w.rng.IntN(300) == 0 {
		d = r.w.upTo(60 * time.Millisecond)
	}
	r.p.after(d, try)
}

// crashed: what was on its way to the disk may have got there, or not.
func (r *raft) crashed() {
	w := r.w
	switch {
	case w.rng.IntN(2) == 0:
	case r.writing && r.works():
		r.dev.kept = r.mem
	case w.now < r.lateTill && r.late.term == r.dev.kept.term && r.late.votedFor == r.dev.kept.votedFor:
		r.dev.kept = r.late
	}
}

// fill leaves a server's disk without room for d.
func (w *world) fill(n *node, d time.Duration) {
	n.disk.fullTill = max(n.disk.fullTill, min(w.now+int64(d), int64(faultsTill)-1))
}

// tighten leaves a server's disk without room for a new file for d.
func (w *world) tighten(n *node, d time.Duration) {
	n.disk.tightTill = max(n.disk.tightTill, min(w.now+int64(d), int64(faultsTill)-1))
}

// hang lets a server's disk answer nothing for d.
func (w *world) hang(n *node, d time.Duration) {
	n.disk.hangsTill = max(n.disk.hangsTill, min(w.now+int64(d), int64(faultsTill)-1))
}

// caughtUp: once faults have ended every server follows the log, whatever its disk has been through.
func (w *world) caughtUp() {
	for _, n := range w.nodes[:w.servers] {
		if r := n.proc.raft; r.applied+100 < w.applied {
			w.fail("raft model", "%v has applied the log up to %d, and others up to %d",
				n.proc.self, r.applied, w.applied)
		}
	}
}

func (w *world) anyServer() *node { return w.nodes[w.rng.IntN(w.servers)] }
