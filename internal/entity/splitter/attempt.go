// Package splitter does the I/O of a shard's split (docs/internals/resharding.md). An Attempt executes the commands of
// a split.Attempt: it copies the departing rows to the child, and has the departing entities frozen. After the switch,
// a Reporter runs the remaining steps, MarkLive and Clean, and reports them to the leader.
//
// The parent is the shard that is split, and the child the new one, to which some of its entities depart. A freeze
// first pauses those between two messages, and then stops them. The switch is the leader's commit of the new routing.
// Package shardlog defines epoch, generation and live.
//
// Goroutines: Attempt.Run, one for each command that waits, and one that limits the freeze; one for each task of a
// Reporter; and one that watches the holder of the ScanLimit.
//
// Lock order: Attempt.mu, then the locks of Entities. An append to the parent takes Attempt.mu, through Appended.
package splitter

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/internal/storage/split"
	"github.com/droverhq/drover/sharding"
)

const (
	// Tick is the interval at which a step of a split is repeated.
	Tick = 250 * time.Millisecond
	// MaxStop is how long the departing entities may take to stop and to commit their last records.
	MaxStop = 10 * time.Second
	// logAfter is the duration from which a split is logged.
	logAfter = 10 * time.Second
)

// Entities are those of the parent that depart to the child. Pause, Stop, Resume, Transfer and Untrack are called
// within a step, and must not block.
type Entities interface {
	// Track finds the entities, and Untrack ends that once the attempt is decided.
	Track()
	Untrack()
	// Present reports whether the parent is still on this node.
	Present() bool
	// All returns the entities that are in memory.
	All() []Entity

	// Passivate removes idle entities from memory, so that the freeze has few to stop.
	Passivate(ctx context.Context) error
	// Pause lets no entity start another message. It fails while a backup reads the child's rows from the parent.
	Pause() bool
	// Stop makes the paused entities stop. wait returns once their records are committed and their tells have left.
	Stop() (wait func(context.Context) error)
	// Resume ends a freeze.
	Resume()
	// Transfer moves their messages to the child.
	Transfer()
}

// Config describes an attempt.
type Config struct {
	Split         split.Config
	Parent, Child *shardlog.Log // nil if the entities keep no state
	Entities      Entities
	Scans         ScanLimit
	Now           func() sharding.Instant
	// Advance sends a step to the leader. It must not block.
	Advance func(protocol.SplitStep)
	// Warn logs a rate-limited warning about the parent.
	Warn func(text string, attrs ...any)
	// Logger has the attributes of the parent.
	Logger *slog.Logger
}

// Attempt runs a split.Attempt. Commands that wait run on goroutines of their own. The others take effect within the
// step, so that they keep their order.
type Attempt struct {
	cfg          Config
	ctx          context.Context
	cancel       context.CancelFunc // once nothing is left to copy or to wait for
	decided      chan struct{}
	continueScan chan struct{}
	mirroring    atomic.Bool // the parent's new records are copied too
	frozen       atomic.Bool
	backlogged   atomic.Bool // it has had to wait for a backlog
	bursts       int         // pauses that a burst has ended; only the current pause uses it
	beganAt      sharding.Instant

	mu       sync.Mutex
	machine  *split.Attempt
	frozenAt sharding.Instant
	stopped  bool // the freeze has stopped the entities
}

// NewAttempt returns an attempt, whose Run must then be started. ctx ends with the parent.
func NewAttempt(ctx context.Context, cfg Config) *Attempt {
	a := &Attempt{
		cfg: cfg, decided: make(chan struct{}), continueScan: make(chan struct{}, 1),
		beganAt: cfg.Now(), machine: split.NewAttempt(cfg.Split),
	}
	a.ctx, a.cancel = context.WithCancel(ctx)
	return a
}

// Run waits for the ScanLimit, and then ticks the machine until the attempt is decided or the parent has left.
func (a *Attempt) Run() {
	release, err := a.cfg.Scans.acquire(a.ctx, a.cfg.Child)
	if err != nil {
		release = func() {}
	}
	defer release()
	a.cfg.Entities.Track()
	for a.cfg.Entities.Present() {
		a.step(split.Ticked{})
		select {
		case <-a.decided:
			return
		case <-time.After(Tick / 5):
		}
		if a.frozen.Load() || a.backlogged.Load() || a.ctx.Err() != nil { // other splits may scan meanwhile
			release()
		}
	}
}

// Decide ends the attempt with the leader's decision. It must be called at most once.
func (a *Attempt) Decide(switched bool) { a.step(split.Decided{Switched: switched}) }

// Fail aborts the attempt, unless it has requested the switch.
func (a *Attempt) Fail(why string) { a.step(split.Failed{Why: why}) }

// Appended receives each record of the parent.
func (a *Attempt) Appended(rows []journal.Row) {
	if a.mirroring.Load() {
		a.step(split.Appended{Rows: rows})
	}
}

func (a *Attempt) step(ev split.Event) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, c := range a.machine.Step(a.cfg.Now(), ev) {
		a.execute(c)
	}
	if _, ok := ev.(split.Decided); ok {
		a.cancel()
		close(a.decided)
		a.cfg.Entities.Untrack()
	}
}

func (a *Attempt) execute(c split.Command) {
	switch c := c.(type) {
	case split.Wipe:
		a.spawn(split.Wiped{}, func() error {
			return a.withChild(func(h *shardlog.Handle) error { return h.Wipe(a.ctx, c.Marker) })
		})
	case split.Scan:
		a.spawn(split.Scanned{Last: true}, a.scan)
	case split.ContinueScan:
		a.continueScan <- struct{}{}
	case split.Write:
		a.spawn(split.Written{}, func() error {
			return a.withChild(func(h *shardlog.Handle) error { return h.Write(a.ctx, c.Rows...) })
		})
	case split.Pause:
		go func() { a.step(split.Paused{OK: a.pause(c.Timeout)}) }()
	case split.Stop:
		a.stopped = true
		await := a.cfg.Entities.Stop()
		a.spawn(split.Stopped{}, func() error { return await(a.ctx) })
		go a.limitFreeze()
	case split.Resume:
		a.stopped = false
		a.frozen.Store(false)
		a.cfg.Entities.Resume()
	case split.Request:
		a.mirroring.Store(false)
		if c.Step.To == protocol.SplitSwitched && a.cfg.Child != nil {
			a.cfg.Child.MarkCopied()
		}
		a.cancel()
		a.cfg.Advance(c.Step)
	case split.Switch:
		a.cfg.Entities.Transfer()
		a.logSwitch()
	}
}

func (a *Attempt) logSwitch() {
	now, level := a.cfg.Now(), slog.LevelDebug
	if now.Sub(a.beganAt) >= logAfter && a.stopped {
		level = slog.LevelInfo
	}
	a.cfg.Logger.Log(a.ctx, level, "a shard is split", "child", a.cfg.Split.Child.ID,
		"took", now.Sub(a.beganAt).Round(time.Millisecond), "pause", now.Sub(a.frozenAt).Round(time.Millisecond))
}

// spawn runs work on a goroutine, and passes done or its failure to the machine.
func (a *Attempt) spawn(done split.Event, work func() error) {
	go func() {
		if err := work(); err != nil {
			done = split.Failed{Why: err.Error()}
		}
		a.step(done)
	}()
}

func (a *Attempt) withChild(use func(*shardlog.Handle) error) error {
	if a.cfg.Child == nil {
		return nil
	}
	return a.cfg.Child.With(a.ctx, use)
}

// scan reads the departing rows, and then passivates the departing entities that are idle.
func (a *Attempt) scan() error {
	if a.cfg.Parent == nil {
		return nil
	}
	// An append that misses this has advanced the position that the scan then reads.
	a.mirroring.Store(true)
	err := a.cfg.Parent.With(a.ctx, func(h *shardlog.Handle) error {
		if err := h.EnsureLive(a.ctx); err != nil { // the parent may be a child that lacks its rows
			return err
		}
		return h.ScanBatches(a.ctx, split.NeededBy(a.cfg.Split.Child), func(rows []journal.Row) error {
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
		err = a.cfg.Entities.Passivate(a.ctx)
	}
	return err
}

// limitFreeze aborts an attempt that has not requested the switch in time. Otherwise an entity whose Stop hangs, or a
// child that cannot commit, would keep all departing entities frozen.
func (a *Attempt) limitFreeze() {
	if wait.For(a.ctx, MaxStop) == nil {
		a.Fail(fmt.Sprint("the departing entities have not stopped and committed within ", MaxStop))
	}
}
