package faultsim

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/internal/storage/split"
	"github.com/droverhq/drover/sharding"
)

// attempt runs a split.Attempt, as internal/entity/splitter and internal/entity/freeze.go do.
type attempt struct {
	h            *host
	machine      *split.Attempt
	child        layout.Child
	epoch        sharding.Epoch // of the child
	parent, heir *shardRun
	restarts     int   // of the parent's log; only that log is mirrored
	unscanned    table // the rest of the scan's snapshot
	mirroring    bool
	frozen       bool
	requested    bool // a switch or an abort, so no further work begins
	decided      bool
}

func (h *host) beginAttempt(c layout.Child, parent, heir *shardRun) {
	w := h.p.w
	a := &attempt{h: h, child: c, epoch: heir.epoch, parent: parent, heir: heir, restarts: parent.restarts}
	a.machine = split.NewAttempt(split.Config{
		Child: c, Epoch: heir.epoch, Initial: h.splits.layout.Initial(), Off: w.opts.split,
	})
	h.splits.attempts[c.ID], parent.attempt, heir.attempt = a, a, a
	h.p.later(50*time.Millisecond, a.tick)
	w.loadDeparting(a)
	if !w.calm && parent.earlierAttempt != 0 { // its request arrives at the worst moment
		h.advance(protocol.SplitStep{Child: c.ID, Epoch: parent.earlierAttempt, To: protocol.SplitSwitched})
	}
}

func (a *attempt) tick() {
	if !a.decided && a.h.run(a.parent.key.Shard, a.parent.epoch) != nil {
		a.step(split.Ticked{})
		a.h.p.after(splitTick/5, a.tick)
	}
}

func (a *attempt) step(ev split.Event) {
	p, w := a.h.p, a.h.p.w
	w.steps++
	commands := a.machine.Step(p.now(), ev)
	if len(commands) > 0 {
		w.logf("split", p, "%v in epoch %v: %v", a.heir.key, a.epoch, ev)
	}
	for _, c := range commands {
		w.logCommand("split", p, c)
		w.disturbSplit(a, c)
		a.do(c)
	}
}

func (a *attempt) decide(switched bool) {
	delete(a.h.splits.attempts, a.child.ID)
	a.step(split.Decided{Switched: switched})
	a.decided = true
	for _, r := range [...]*shardRun{a.parent, a.heir} {
		if r.attempt == a {
			r.attempt = nil
		}
	}
}

func (a *attempt) do(c split.Command) {
	switch c := c.(type) {
	case split.Wipe:
		a.spawn(a.heir, split.Wiped{}, func(done func(bool)) { a.heir.wipe(c.Marker, done) })
	case split.Scan:
		a.spawn(a.parent, split.Scanned{Last: true}, a.scan)
	case split.ContinueScan:
		a.parent.soon(60*time.Millisecond, a.continueScan)
	case split.Write:
		a.spawn(a.heir, split.Written{}, func(done func(bool)) { a.heir.commit(c.Rows, done) })
	case split.Pause:
		a.later(func() {
			a.frozen = true
			a.pause(a.h.p.now().Add(c.Timeout))
		})
	case split.Stop:
		a.spawn(a.parent, split.Stopped{}, func(done func(bool)) { a.parent.flush(func() { done(true) }) })
	case split.Resume:
		a.frozen = false
		a.h.p.do(a.parent.wake)
	case split.Request:
		if !a.requested && c.Step.To == protocol.SplitSwitched {
			a.heir.filled, a.parent.earlierAttempt = true, a.epoch
		}
		a.mirroring, a.requested = false, true
		a.h.advance(c.Step)
	case split.Switch:
		a.switchOver()
	}
}

// later runs f as another goroutine would, unless the attempt has no more work.
func (a *attempt) later(f func()) {
	a.h.p.later(2*time.Millisecond, func() {
		if !a.requested && !a.decided {
			f()
		}
	})
}

// spawn does some work on the log of a shard, if it has one, and reports its end.
func (a *attempt) spawn(r *shardRun, end split.Event, work func(done func(ok bool))) {
	done := func(ok bool) {
		if ok {
			a.step(end)
		} else {
			a.step(split.Failed{Why: "the store refuses a record"})
		}
	}
	a.later(func() {
		if r.hasRows() {
			r.withLog(func() { work(done) })
		} else {
			done(true)
		}
	})
}

func (a *attempt) scan(func(bool)) {
	a.unscanned, _ = a.parent.rows()
	a.mirroring = !a.requested
	a.parent.flush(a.continueScan)
}

func (a *attempt) continueScan() {
	n := min(len(a.unscanned), 1+a.h.p.w.rng.IntN(6))
	rows := a.unscanned[:n]
	a.unscanned = a.unscanned[n:]
	a.step(split.Scanned{Rows: rows, Last: len(a.unscanned) == 0})
}

// mirror passes on a record that a shard has appended.
func (r *shardRun) mirror(record []replication.Row) {
	if a := r.attempt; a != nil && a.parent == r && a.mirroring && a.restarts == r.restarts {
		a.step(split.Appended{Rows: record})
	}
}

func (r *shardRun) isFrozen(entity string) bool {
	a := r.attempt
	return a != nil && a.parent == r && a.frozen && a.child.Takes(entity)
}

func (a *attempt) pause(until sharding.Instant) {
	handling := slices.ContainsFunc(a.parent.order, func(e *entityRun) bool { return e.busy && a.child.Takes(e.id) })
	if handling && a.h.p.now() < until {
		a.later(func() { a.pause(until) })
		return
	}
	a.step(split.Paused{OK: !handling})
}

// switchOver moves the messages of the departing entities to the child.
func (a *attempt) switchOver() {
	a.parent.earlierAttempt = 0
	for _, e := range a.parent.order {
		if !a.child.Takes(e.id) {
			continue
		}
		for _, d := range e.queue {
			switch a.parent.open--; {
			case isAlarm(d):
			case a.heir.killed || a.heir.stopping:
				a.h.p.refuse(d, reasonSwitched)
			default:
				a.heir.enqueue(d)
			}
		}
		e.queue = nil
	}
	a.parent.drained()
}
