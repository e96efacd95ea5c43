package entity

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/data/split"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

const (
	splitTick = 250 * time.Millisecond
	// logAfter is the duration from which a split is logged.
	logAfter = 10 * time.Second
)

// attempt runs a split.Attempt. Commands that wait run on goroutines of their own. The others take effect within the
// step, so that they keep their order.
//
// Lock order: attempt.mu, then shard.mu.
type attempt struct {
	rt           *Runtime
	child        split.Child
	epoch        sharding.Epoch // of the child
	parent, heir *shard         // the generations that it began with; heir is the child's
	ctx          context.Context
	cancel       context.CancelFunc // once nothing is left to copy or to wait for
	decided      chan struct{}
	continueScan chan struct{}
	mirroring    atomic.Bool
	freeze       atomic.Uint32 // a freezeLevel; see freeze.go
	backlogged   atomic.Bool   // it has had to wait for a backlog; see backlog.go
	bursts       int           // pauses that a burst has ended; only the current pause uses it
	frozenAt     sharding.Instant
	beganAt      sharding.Instant
	stoppedIDs   []string // the entities that Stop has taken out of memory; parent.mu guards it

	mu      sync.Mutex
	machine *split.Attempt
}

func (r *Runtime) beginAttempt(c split.Child, epoch sharding.Epoch) {
	r.changing.Lock()
	defer r.changing.Unlock()
	parent, heir := r.shards.get(c.Parent()), r.find(c.ID, epoch)
	if parent == nil || heir == nil {
		return
	}
	a := &attempt{
		rt: r, child: c, epoch: epoch, parent: parent, heir: heir, beganAt: r.cfg.Now(),
		decided: make(chan struct{}), continueScan: make(chan struct{}, 1),
		machine: split.NewAttempt(split.Config{Child: c, Epoch: epoch, Initial: r.splits.layout.Load().Initial()}),
	}
	a.ctx, a.cancel = context.WithCancel(parent.ctx)
	if r.splits.attempts == nil {
		r.splits.attempts = map[sharding.ShardID]*attempt{}
	}
	r.splits.attempts[c.ID] = a
	parent.attempt.Store(a)
	heir.attempt.Store(a)
	go a.run()
}

// run waits for its turn, and then tells the machine the time until the attempt is decided or the parent has left.
func (a *attempt) run() {
	endBulk, err := a.rt.cfg.Pool.beginBulk(a.ctx, a.heir.storage)
	if err != nil {
		endBulk = func() {}
	}
	defer endBulk()
	a.parent.findDeparting(a)
	for a.rt.find(a.parent.id, a.parent.epoch) != nil {
		a.step(split.Ticked{})
		select {
		case <-a.decided:
			return
		case <-time.After(splitTick / 5):
		}
		if a.freeze.Load() != thawed || a.backlogged.Load() || a.ctx.Err() != nil {
			endBulk()
		}
	}
}

func (a *attempt) step(ev split.Event) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, c := range a.machine.Step(a.rt.cfg.Now(), ev) {
		a.do(c)
	}
	if _, ok := ev.(split.Decided); ok {
		a.cancel()
		close(a.decided)
		a.detach()
	}
}

func (a *attempt) do(c split.Command) {
	switch c := c.(type) {
	case split.Wipe:
		a.spawn(split.Wiped{}, func() error { return a.wipe(c.Marker) })
	case split.Scan:
		a.spawn(split.Scanned{Last: true}, a.scan)
	case split.ContinueScan:
		a.continueScan <- struct{}{}
	case split.Write:
		a.spawn(split.Written{}, func() error { return a.write(c.Rows) })
	case split.Pause:
		go func() { a.step(split.Paused{OK: a.pause(c.Patience)}) }()
	case split.Stop:
		a.freeze.Store(stopped)
		a.spawn(split.Stopped{}, a.stop)
		go a.limitFreeze()
	case split.Resume:
		a.resume()
	case split.Request:
		if a.mirroring.Store(false); c.Step.To == protocol.SplitSwitched && a.heir.storage != nil {
			a.heir.storage.MarkFilled()
		}
		a.cancel()
		a.rt.cfg.Advance(c.Step)
	case split.Switch:
		a.switchOver()
	}
}

// spawn reports the end of some work.
func (a *attempt) spawn(done split.Event, work func() error) {
	go func() {
		if err := work(); err != nil {
			done = split.Failed{Why: err.Error()}
		}
		a.step(done)
	}()
}

func (a *attempt) wipe(marker split.Marker) error {
	if a.heir.storage == nil {
		return nil
	}
	return a.heir.storage.With(a.ctx, func(l *shardlog.Handle) error { return l.Wipe(a.ctx, marker) })
}

func (a *attempt) write(rows []journal.Row) error {
	return a.heir.storage.With(a.ctx, func(l *shardlog.Handle) error { return l.Write(a.ctx, rows...) })
}

// mirror passes on a record that a shard has appended.
func (a *attempt) mirror(s *shard, rows []journal.Row) {
	if s == a.parent && a.mirroring.Load() {
		a.step(split.Appended{Rows: rows})
	}
}

// scan reads the departing rows, and then passivates the departing entities that are idle.
func (a *attempt) scan() error {
	if a.parent.storage == nil {
		return nil
	}
	// An append that misses this has advanced the position that the scan then reads.
	a.mirroring.Store(true)
	err := a.parent.storage.With(a.ctx, func(l *shardlog.Handle) error {
		if err := l.EnsureLive(a.ctx); err != nil { // the parent may be a child that lacks its rows
			return err
		}
		return l.ScanBatches(a.ctx, a.child.TakesRow, func(rows []journal.Row) error {
			a.step(split.Scanned{Rows: rows})
			select {
			case <-a.continueScan:
				return nil
			case <-a.ctx.Done():
				return a.ctx.Err()
			}
		})
	})
	if err == nil {
		err = a.passivateIdle()
	}
	return err
}
