package faultsim

import (
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/entity/region"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/internal/storage/split"
	"github.com/droverhq/drover/sharding"
)

// This file models internal/entity/splitter and the splits of its runtime: it follows the state of each split in the
// map, makes a child live, and cleans its parent. attempt.go models the fill and the freeze.

const splitTick = 250 * time.Millisecond

// hostSplits has the splits of one type in one process, by child.
type hostSplits struct {
	layout   *layout.Layout // nil until the type has been doubled
	attempts map[sharding.ShardID]*attempt
	reports  map[sharding.ShardID]*splitReport
}

// runSplit is the part of one generation of a shard in splits.
type runSplit struct {
	attempt  *attempt // of which it is the parent or the child
	restarts int      // of its log

	// Since the last restart:
	filled  bool // it has committed all rows of its split
	marking bool // its live marker is on its way
	live    bool
}

// splitReport is the work that leads to the next state of a switched split, and its report to the leader.
type splitReport struct {
	step          protocol.SplitStep
	run           *shardRun
	work          func(done func(ok bool))
	restarts      int // of the run when the work began
	working, done bool
}

func (h *host) serves(s sharding.ShardID, entity string) bool {
	return h.splits.layout == nil || h.splits.layout.Serves(s, entity)
}

// newest returns the present generation of a shard, or nil.
func (h *host) newest(s sharding.ShardID) *shardRun {
	if runs := h.shards[s]; len(runs) > 0 {
		return runs[len(runs)-1]
	}
	return nil
}

func (h *host) setLayout(layout *layout.Layout) {
	if h.splits.layout == nil {
		h.splits.attempts, h.splits.reports = map[sharding.ShardID]*attempt{}, map[sharding.ShardID]*splitReport{}
	}
	h.splits.layout = layout
	for _, id := range slices.Sorted(maps.Keys(h.splits.attempts)) {
		if !layout.IsAlias(id) {
			h.splits.attempts[id].decide(true)
		}
	}
}

func (h *host) split(c region.SplitLocal) {
	id := c.Child.ID
	if a := h.splits.attempts[id]; a != nil && (a.epoch != c.Epoch || c.State == protocol.SplitNone) {
		a.decide(false)
	}
	child, parent := h.run(id, c.Epoch), h.newest(c.Child.Parent())
	switch c.State {
	case protocol.SplitFilling:
		if h.splits.attempts[id] == nil && child != nil && parent != nil {
			h.beginAttempt(c.Child, parent, child)
		}
	case protocol.SplitSwitched:
		h.report(id, protocol.SplitLive, child, func(done func(bool)) { child.awaitLive(done) })
	case protocol.SplitLive:
		h.report(id, protocol.SplitCleaned, parent, func(done func(bool)) { parent.clean(c.Child, done) })
	default:
		delete(h.splits.reports, id)
	}
}

func (h *host) report(child sharding.ShardID, to protocol.SplitState, r *shardRun, work func(done func(bool))) {
	if old := h.splits.reports[child]; old != nil && old.step.To == to && old.run == r {
		return
	}
	if delete(h.splits.reports, child); r != nil {
		rep := &splitReport{step: protocol.SplitStep{Child: child, Epoch: r.epoch, To: to}, run: r, work: work}
		h.splits.reports[child] = rep
		h.p.later(time.Millisecond, rep.tick)
	}
}

func (rep *splitReport) tick() {
	r, h := rep.run, rep.run.h
	if h.splits.reports[rep.step.Child] != rep || !r.isWritable() {
		return
	}
	h.p.after(splitTick, rep.tick)
	if rep.restarts != r.restarts {
		rep.restarts, rep.working, rep.done = r.restarts, false, false
	}
	switch {
	case rep.done:
		h.advance(rep.step)
	case !rep.working:
		rep.working = true
		rep.work(func(ok bool) {
			if rep.working, rep.done = false, ok; ok {
				h.advance(rep.step)
			}
		})
	}
}

// advance sends a step to the leader. While faults last, it may also arrive when it is outdated.
func (h *host) advance(step protocol.SplitStep) {
	p := h.p
	send := func() {
		if !p.following.IsZero() {
			p.sendControl(p.following, &protocol.AdvanceSplits{Type: h.conf.Type, Steps: []protocol.SplitStep{step}})
		}
	}
	if p.w.now >= p.muteSplitsUntil {
		send()
	}
	if !p.w.calm {
		p.later(3*time.Second, send)
	}
}

// restarted follows the end of a log. An attempt hears of it before the next log takes a record.
func (r *shardRun) restarted() {
	r.runSplit = runSplit{attempt: r.attempt, restarts: r.restarts + 1}
	if r.attempt != nil {
		r.attempt.step(split.Failed{Why: "a shard has restarted"})
	}
}

// isLive reports whether entities may read. It opens the log, and has a child commit its live marker.
func (r *shardRun) isLive() bool {
	layout := r.h.splits.layout
	switch {
	case !r.hasRows() || layout == nil || uint32(r.key.Shard) < layout.Initial():
		return r.isOpen()
	case layout.IsAlias(r.key.Shard) || !r.isOpen():
		return false
	case !r.live && !r.marking && r.isWritable():
		r.marking = true
		r.mark(layout.Initial())
	}
	return r.live
}

// mark commits the live marker. In a database, an owner that has not filled the child first copies the rows again.
func (r *shardRun) mark(initial uint32) {
	done := func(ok bool) {
		r.marking, r.live = false, ok
		r.soon(50*time.Millisecond, r.wake)
	}
	marker := []replication.Row{split.Marker{Live: true, Initial: initial}.Row()}
	switch rows, _ := r.rows(); {
	case split.FindMarker(rows...).Live:
		r.flush(func() { done(true) })
	case r.shared != nil && !r.filled:
		child := r.h.splits.layout.Child(r.key.Shard)
		r.wipe(split.Marker{Initial: initial}, func(bool) {
			departed := r.h.p.w.inDatabase(child.Parent()).rows.filter(split.TakenBy(child))
			r.commitInParts(departed, func(bool) { r.commit(marker, done) })
		})
	default:
		r.commit(marker, done)
	}
}

func (r *shardRun) awaitLive(done func(ok bool)) {
	switch {
	case !r.hasRows() || r.isLive():
		done(true)
	case r.isWritable():
		r.h.p.after(20*time.Millisecond, func() { r.awaitLive(done) })
	}
}

// wipe commits a marker, and deletes all other rows.
func (r *shardRun) wipe(marker split.Marker, done func(ok bool)) {
	rows, _ := r.rows()
	others := rows.filter(func(row replication.Row) bool { return !split.IsMarker(row) })
	r.commitInParts(append([]replication.Row{marker.Row()}, others.deletions()...), done)
}

// clean deletes the rows that have departed to a child.
func (r *shardRun) clean(c layout.Child, done func(ok bool)) {
	if !r.hasRows() {
		done(true)
		return
	}
	r.withLog(func() {
		r.soon(300*time.Millisecond, func() {
			r.h.p.w.judgeCleaning(r, c)
			rows, _ := r.rows()
			r.commitInParts(rows.filter(split.TakenBy(c)).deletions(), done)
		})
	})
}

func (r *shardRun) commitInParts(rows []replication.Row, done func(ok bool)) {
	if len(rows) == 0 {
		r.flush(func() { done(true) })
		return
	}
	n := min(len(rows), 1+r.h.p.w.rng.IntN(8))
	r.commit(rows[:n], func(ok bool) {
		if ok {
			r.commitInParts(rows[n:], done)
		} else {
			done(false)
		}
	})
}
