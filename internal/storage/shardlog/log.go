// Package shardlog is the log of one shard on its owner. A Log opens the store's log on first use, appends the records
// of all entities, and holds back their replies and outgoing messages (outputs) until the records are committed
// (commitgate). It also keeps the rows of the shard itself: the timer index, the marker of a restore (seal.go) and
// that of a split (child.go). A Handle gives backups, restores and splits access to the same log.
//
// Terms:
//
//   - The epoch is the fencing token of an ownership. It grows when the shard gets an owner, and the store refuses the
//     records of an earlier one.
//   - A generation is one start of the shard on this node, with its own Log. A restart after an error of the store
//     begins another generation in the same epoch.
//   - The lease is the time for which the cluster guarantees that the shard has no other owner. Serving may also need
//     the node's short lease, which is renewed on demand.
//   - A split moves some entities of a parent shard to a new child. Until the leader commits the switch, which changes
//     the routing, the child is an alias: the parent serves its entities. After the switch, the child commits a marker
//     that its rows are complete, and is then live.
//   - A shard is sealed, and refuses writes, while a restore fills it.
//   - A journal.Place names a shard in a store. A store may be external and used by all nodes (journal.Shared), apply
//     records after their commit (Lagging, Applying), or refuse writes for lack of in-sync replicas (Blockable).
//
// Goroutines: one timer for the earliest row of the index, and one for each scan of the index that has paused. The
// store calls onCommit on its own goroutines, and the callbacks of AfterCommit run there, with no lock held.
//
// Lock order: seal.step, Log.opening, Log.marking, Log.mu, and then the lock of Capacity. The Owner is never called
// under Log.mu. It may hold its own lock while it calls CloseIfIdle, which only tries Log.opening.
package shardlog

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/iolock"
	"github.com/droverhq/drover/internal/base/latency"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/internal/storage/commitgate"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// Config is what the logs of one entity type share.
type Config struct {
	Type   sharding.TypeName
	Now    func() sharding.Instant
	Wall   func() time.Time // the time of day, by which timers expire
	Held   func() bool      // reports whether timers must wait; may be nil
	Logger *slog.Logger
	// Layout returns the type's splits, or nil if it has never been resharded.
	Layout func() *layout.Layout
	// Capacity limits the uncommitted records. It may be nil.
	Capacity Capacity
	// Commits takes a sample of the commit latencies, if there is a Capacity. It may be nil.
	Commits *latency.Histogram
}

// Owner runs the entities of the shard. It is not the owner of the glossary (docs/concepts.md), which is a node.
type Owner interface {
	// Wake has an entity run its due work. at is the time in its row of the index, or 0.
	Wake(entity string, at int64)
	// Congested reports whether a scan that has woken so many entities should pause.
	Congested(woken int) bool
	// PassivateAll returns once the entities that are in memory now have left it.
	PassivateAll(ctx context.Context) error

	// AwaitLease waits for a lease that is being renewed. It reports whether both leases are valid, and whether the
	// shard's own is.
	AwaitLease(ctx context.Context) (mayServe, owns bool)
	// Leaving reports whether the shard has begun to stop, or has ended.
	Leaving() bool
	// Ended reports whether the shard has ended on this node, so that its rows may be gone. It takes no lock.
	Ended() bool

	// Opened follows each opening of the store's log.
	Opened()
	// Appended follows each record, before its commit.
	Appended(rows []journal.Row)
	// Unsealed reports that a restore or a split has finished, and the shard's entities can be loaded.
	Unsealed()
	// Failed reports that uncommitted records may be lost, so that the shard must restart. It must not block.
	Failed()
}

// Log is the log of one generation of a shard. A shard without messages never opens the store's log, and an idle one
// closes it again.
type Log struct {
	Subscribers Subscribers

	cfg        *Config
	owner      Owner
	ctx        context.Context // ends with the shard
	store      journal.Store
	place      journal.Place
	epoch      sharding.Epoch
	seal       seal
	pause      pause
	generation atomic.Uint64

	marking iolock.Mutex // held while a child becomes live
	isLive  atomic.Bool
	copied  atomic.Bool // this generation has committed all rows of its split

	handleWrites atomic.Uint64 // see HandleWrites

	opening iolock.Mutex // held to open or close the store's log; guards lost
	lost    bool         // the store was rolled back while the log was closed

	mu          sync.Mutex
	journal     journal.Log // nil: not open
	gate        commitgate.Gate[waiter]
	appends     uint64      // counts the records that the gate knows of
	calling     int         // how many calls of onCommit are calling waiters
	finish      func()      // of AfterAll, until it is due
	timer       *time.Timer // for the earliest row of the index
	next        int64       // when it fires, in ns since 1970; 0: it does not
	window      *window     // the first rows of the index; nil while the log is closed
	refs        int         // handles and scans of the index, which keep the log open
	uncommitted []Write     // the records that hold capacity, in order
	scanned     bool        // a scan of the whole index has begun
}

// waiter is an output in the commit gate. lost is nil if its records are committed, or else why that is unknown.
type waiter = func(lost error)

// New returns the log of a shard, without opening it. ctx ends with the shard.
func New(
	ctx context.Context, cfg *Config, store journal.Store, id sharding.ShardID, epoch sharding.Epoch, owner Owner,
) *Log {
	place := journal.Place{Type: cfg.Type, Shard: id}
	return &Log{cfg: cfg, owner: owner, ctx: ctx, store: store, place: place, epoch: epoch}
}

// Store returns the store that has the shard.
func (l *Log) Store() journal.Store { return l.store }

// Generation returns a random number that identifies this generation.
func (l *Log) Generation() uint64 {
	if l.generation.Load() == 0 {
		l.generation.CompareAndSwap(0, rand.Uint64()|1)
	}
	return l.generation.Load()
}

// Open returns the store's log. The first call may wait for a disk.
func (l *Log) Open(ctx context.Context) (journal.Log, error) {
	l.opening.Lock()
	defer l.opening.Unlock()
	l.mu.Lock()
	log, closed := l.journal, l.gate.Closed()
	l.mu.Unlock()
	switch {
	case closed:
		return nil, journal.ErrFenced
	case l.lost:
		return nil, journal.ErrLost
	case log != nil:
		return log, nil
	}
	log, err := l.store.Open(ctx, l.place, l.epoch, l.onCommit)
	if err != nil {
		return nil, err
	}
	if at, was := log.Durable(), l.Latest(); at < was { // readers would wait forever for the missing records
		log.Close()
		l.lost = true
		l.cfg.Logger.Warn("the store has lost changes of an idle shard, which restarts from the stored state",
			"type", l.cfg.Type, "shard", l.place.Shard, "position", at, "was", was,
			"hint", "the database was restored, or has failed over to a replica that lagged; resync the type's feeds")
		l.owner.Failed()
		return nil, journal.ErrLost
	}
	from := []byte(firstTimer)
	l.mu.Lock()
	closed = l.gate.Closed()
	if !closed {
		if !l.scanned {
			from, l.scanned = nil, true
		}
		l.journal = log
		l.refs++
	}
	l.mu.Unlock()
	if closed {
		log.Close()
		return nil, journal.ErrFenced
	}
	l.scanTimers(log, from)
	l.owner.Opened()
	return log, nil
}

type tracingLog interface {
	AppendTraced(rows []journal.Row, traces []string) (journal.Position, error)
}

// Append adds a record to log, which Open has returned. It waits for a pause, but not for the commit. The
// standbys of a replicated log record a span in each of the traces.
func (l *Log) Append(log journal.Log, rows []journal.Row, traces ...string) (at journal.Position, err error) {
	l.pause.enter()
	defer l.pause.leave()
	if traced, ok := log.(tracingLog); ok && len(traces) > 0 {
		at, err = traced.AppendTraced(rows, traces)
	} else {
		at, err = log.Append(rows)
	}
	if err != nil {
		return 0, err
	}
	record := l.takeCapacity(at, rows)
	l.mu.Lock()
	l.gate.Append(at)
	l.appends++
	l.window.apply(rows)
	if record.Position != 0 {
		l.uncommitted = append(l.uncommitted, record)
		if l.gate.Closed() {
			l.releaseLost()
		} else {
			l.releaseCommitted(log.Durable()) // onCommit may have come first
		}
	}
	l.mu.Unlock()
	l.owner.Appended(rows)
	return at, nil
}

// onCommit is called by the log when more of it is committed, or when it has failed.
func (l *Log) onCommit(at journal.Position, err error) {
	var done commitgate.Batch[waiter]
	l.mu.Lock()
	if err == nil {
		l.gate.Commit(at)
		l.releaseCommitted(at)
		done = l.gate.Release()
	} else {
		l.releaseLost()
		done = l.gate.Close()
	}
	l.calling++
	l.mu.Unlock()
	for do := range done.All {
		do(err)
	}
	l.mu.Lock()
	l.calling--
	l.unlockAndFinish()
	if err != nil {
		l.owner.Failed()
	}
}

// AfterAll calls do once every record is committed or the log has ended, and the callbacks of AfterCommit have
// returned. So do may close the log and give up the shard without losing an output. A Log takes one such call.
func (l *Log) AfterAll(do func()) {
	l.lockGate()
	l.finish = do
	l.unlockAndFinish()
}

// unlockAndFinish unlocks l.mu, and calls the function of AfterAll if it is due.
func (l *Log) unlockAndFinish() {
	do := l.finish
	if do == nil || l.calling > 0 || !l.gate.Idle() && !l.gate.Closed() {
		l.mu.Unlock()
		return
	}
	l.finish = nil
	l.mu.Unlock()
	do()
}

// lockGate locks l.mu and tells the gate the log's committed position, which may be ahead of the calls of onCommit.
func (l *Log) lockGate() {
	l.mu.Lock()
	if l.journal != nil {
		l.gate.Commit(l.journal.Durable())
	}
}

// AfterCommit calls do once the log is committed up to a position, at once if it is already. If the log fails or is
// closed first, do gets an error, and the records may or may not survive. Callbacks run in no fixed order.
func (l *Log) AfterCommit(at journal.Position, do func(lost error)) {
	l.lockGate()
	verdict := l.gate.Submit(at, do)
	l.mu.Unlock()
	switch verdict {
	case commitgate.Committed:
		do(nil)
	case commitgate.Unknown:
		do(journal.ErrLost)
	case commitgate.Held:
	}
}

// Wait returns once the log is committed up to a position.
func (l *Log) Wait(ctx context.Context, at journal.Position) error {
	done := make(chan error, 1)
	l.AfterCommit(at, func(lost error) { done <- lost })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Committed reports whether the log is known to be committed up to a position.
func (l *Log) Committed(at journal.Position) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.journal == nil || at <= l.journal.Durable()
}

// Latest returns the position of the latest record.
func (l *Log) Latest() journal.Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.gate.Appended()
}

// LatestVisible returns a position that covers every record that an earlier read may have seen. A store may show a
// record before its Append returns, which is too early for Latest. So it waits until no append is in progress, or one
// that began later has returned.
func (l *Log) LatestVisible(ctx context.Context) (journal.Position, error) {
	appends := func() uint64 {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.appends
	}
	inProgress := uint64(l.pause.appending.Load())
	for before := appends(); inProgress > 0 && l.pause.appending.Load() > 0 && appends()-before <= inProgress; {
		if err := wait.For(ctx, time.Millisecond); err != nil {
			return 0, err
		}
	}
	return l.Latest(), nil
}

// Unload records the latest record of an entity that leaves memory.
func (l *Log) Unload(id string, last journal.Position) {
	l.lockGate()
	defer l.mu.Unlock()
	l.gate.Unload(id, last)
}

// Uncommitted returns the position that Unload was given for an entity, or 0 once that is committed.
func (l *Log) Uncommitted(id string) journal.Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.gate.Uncommitted(id)
}

// Close closes the log for good. The outcome of the outputs that wait for it is unknown.
func (l *Log) Close() {
	l.lockGate()
	log, waiting := l.journal, l.gate.Close()
	l.journal, l.window = nil, nil
	l.releaseLost()
	if l.timer != nil {
		l.timer.Stop()
	}
	l.mu.Unlock()
	if log != nil {
		log.Close()
	}
	for do := range waiting.All {
		do(journal.ErrLost)
	}
	l.mu.Lock()
	l.unlockAndFinish()
}

// CloseIfIdle closes the store's log until the next Open. It returns false if the log is in use, or has uncommitted
// records. The Owner ensures that no entity is in memory.
func (l *Log) CloseIfIdle() bool {
	if !l.opening.TryLock() {
		return false
	}
	defer l.opening.Unlock() // so that the next Open follows the Close
	l.lockGate()
	log := l.journal
	if log != nil && (l.refs > 0 || !l.gate.Idle()) {
		l.mu.Unlock()
		return false
	}
	l.journal, l.window = nil, nil
	l.mu.Unlock()
	if log != nil {
		log.Close()
	}
	return true
}

func (l *Log) addRefs(n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refs += n
}
