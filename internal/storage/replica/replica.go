// Package replica is the shell around a node's replication.Machine. To entities it is a journal.Store whose records
// are durable once they are committed, as package replication defines that. It knows neither sockets nor Raft.
//
// The goroutine that has an event steps the machine under one lock, and runs its commands. None of them blocks.
// Entities are notified of their logs' progress outside that lock, by one goroutine at a time. flush.go explains how
// writes are batched.
//
// Goroutines, all ended by Close: one reads each piece of a snapshot; one reattaches a disk that has failed; one
// measures shards; one scrubs. A timer ticks while the machine is busy.
package replica

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/tracing"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/flat"
	"github.com/droverhq/drover/internal/storage/gauge"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/pebblestore"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// Config opens a Store. Its functions must not block, and may lose what they are given. Send must not keep the frame.
type Config struct {
	Machine  replication.Config // Store is filled in
	Limits   Limits
	Disk     *pebblestore.Store // which the Store closes
	Send     func(to sharding.Member, frame []byte, bulk bool)
	ToLeader func(protocol.Message)
	Now      func() sharding.Instant
	Logger   *slog.Logger
	Tracer   *tracing.Tracer // may be nil
	// ScrubEvery is the time between scrubs; 0: only on request.
	ScrubEvery time.Duration
}

// Store implements journal.Store.
type Store struct {
	cfg      Config
	ctx      context.Context // ends with Close
	end      context.CancelFunc
	pace     pace
	gauge    *gauge.Gauge
	refusal  refusal // Measure's
	scrubber scrubber

	retired atomic.Bool
	unfit   atomic.Pointer[string] // see Unfit

	mu            sync.Mutex // guards the following fields
	machine       *replication.Machine
	disk          *attachment // nil while the disk is away
	logs          map[journal.Place]*shardLog
	notifications []notification // not yet delivered to entities
	notifying     bool           // a goroutine is delivering notifications
	ticking       bool
	outbox        flat.Outbox // empty whenever mu is free

	waiting        map[*shardLog]struct{} // see wait.go
	maxUncommitted int64                  // tests lower it
	isFull         bool                   // a writer waits for capacity
	batchedBytes   int
	blockedBytes   int64 // uncommitted in blocked shards, at the last tick

	redundancy redundancy

	replicating map[journal.Place][]replicating // see trace.go
	openSpans   int

	// diskFullFaults is the set of texts that poll has given the machine for a full disk. Fault may return any.
	// They differ only in the size of the reserve in MiB, so there are few.
	diskFullFaults sync.Map
}

var _ journal.Store = (*Store)(nil)

// attachment is the disk until it fails.
type attachment struct {
	put  func(*replication.Write)
	done journal.Position // writes
	lost bool
}

// notification reports how far a log is committed, or why it has ended.
type notification struct {
	log *shardLog
	at  journal.Position
	err error
}

const (
	tickEvery   = 25 * time.Millisecond
	attachEvery = 50 * time.Millisecond
)

// Open loads the replicas that the disk has, and starts the Store.
func Open(cfg Config) (*Store, error) {
	cfg.Machine.Store = cfg.Disk.ID()
	s := &Store{cfg: cfg, machine: replication.New(cfg.Machine), logs: map[journal.Place]*shardLog{}}
	s.waiting, s.maxUncommitted = map[*shardLog]struct{}{}, maxUncommitted
	s.outbox.Send = cfg.Send
	cfg.Disk.BeforeBatch(s.flush)
	s.pace.Limits = cfg.Limits
	s.gauge = cfg.Disk.Gauge()
	s.redundancy.exposed = map[journal.Place]struct{}{}
	s.ctx, s.end = context.WithCancel(context.Background())
	s.scrubber.replicated = map[journal.Place]bool{}
	s.scrubber.start, s.scrubber.corrupt = make(chan struct{}, 1), map[journal.Place]struct{}{}
	if err := s.attach(); err != nil {
		return s, err
	}
	go s.runScrubs()
	go s.gauge.Run(s.ctx)
	return s, nil
}

func (s *Store) attach() error {
	a := &attachment{}
	kept, put, err := s.cfg.Disk.Attach(func(done journal.Position, err error) { s.written(a, done, err) })
	if err != nil {
		return err
	}
	holders := s.cfg.Disk.Holders()
	s.mu.Lock()
	defer s.unlock()
	if a.lost {
		return errReopening
	}
	a.put, s.disk = put, a
	s.step(replication.Loaded{Replicas: kept, Lineage: s.cfg.Disk.Lineage(), Holders: holders})
	return nil
}

var errReopening = fmt.Errorf("%w: the store is being reopened", journal.ErrUnavailable)

func (s *Store) attachAgain() {
	for told := false; wait.For(s.ctx, attachEvery) == nil; {
		err := s.attach()
		if err == nil {
			return
		}
		if !told && !errors.Is(err, journal.ErrUnavailable) {
			told = true
			s.cfg.Logger.Error("the store was reopened, but its replicas cannot be read", "error", err)
		}
	}
}

// written is called by the disk's writer.
func (s *Store) written(a *attachment, done journal.Position, err error) {
	s.mu.Lock()
	defer s.notifyAndUnlock()
	a.lost = a.lost || err != nil
	switch {
	case a != s.disk:
	case err != nil:
		s.step(replication.Lost{})
		s.disk = nil
		go s.attachAgain()
	default:
		s.step(replication.Written{Count: int(done - a.done)})
		a.done = done
	}
}

// Handle takes a frame of an authenticated peer.
func (s *Store) Handle(from sharding.Member, frame []byte) error {
	messages, err := flat.DecodeFrame(frame)
	if err != nil {
		return err
	}
	events := make([]replication.Received, len(messages))
	for i, msg := range messages {
		events[i] = replication.Received{From: from, Message: msg}
		if why := s.refusesMessage(msg); why != nil {
			events[i].Refuses = journal.Cause(why)
		} else if s.retired.Load() {
			events[i].Refuses = replication.ShuttingDown
		}
	}
	s.mu.Lock()
	defer s.notifyAndUnlock()
	now := s.cfg.Now()
	for _, ev := range events {
		s.traceReceived(ev.Message)
		s.execute(s.machine.Step(now, ev))
	}
	s.finishSteps()
	return nil
}

// Retire makes this node refuse the records of other nodes, because it is about to stop. Their owners then need not
// wait for a timeout.
func (s *Store) Retire() { s.retired.Store(true) }

// MapChanged takes records of the shard map, of a type that keeps its state here. It has to come before the type's
// region hears of them.
func (s *Store) MapChanged(ev replication.MapChanged) {
	s.followReplicas(ev)
	s.followSizes(ev)
	s.mu.Lock()
	defer s.unlock()
	s.redundancy.follow(ev, s.cfg.Machine)
	s.step(ev)
}

// MapAdvanced takes the revision and the members of the map.
func (s *Store) MapAdvanced(ev replication.MapAdvanced) {
	s.mu.Lock()
	defer s.unlock()
	s.cfg.Disk.SetReplicated(s.redundancy.replicatedTypes())
	s.step(ev)
}

// Upgrade lets the disk use its newest format. It is called with the first lease: until then, the node may have to go
// back to the release of an older cluster.
func (s *Store) Upgrade() {
	s.cfg.Disk.Upgrade()
	s.cfg.Disk.UseNodeLog()
}

func (s *Store) post(ev replication.Event) {
	s.mu.Lock()
	defer s.unlock()
	s.step(ev)
}

// step passes an event to the machine, and runs its commands; s.mu is held.
func (s *Store) step(ev replication.Event) {
	s.execute(s.machine.Step(s.cfg.Now(), ev))
	s.finishSteps()
}

// execute runs commands. Messages wait in the outbox until finishSteps.
func (s *Store) execute(commands []replication.Command) {
	for _, c := range commands {
		switch c := c.(type) {
		case *replication.Write:
			s.disk.put(c)
		case replication.Send:
			c.Message = s.traceSent(c.Message)
			s.outbox.Add(c)
		case replication.ToCoordinator:
			s.cfg.ToLeader(c.Message)
		case replication.Scan:
			go s.scan(c)
		case replication.Advanced:
			s.logs[c.Place].advance(c)
		case replication.Ended:
			why := journal.ErrFenced
			if c.Lost {
				why = journal.ErrLost
			}
			s.logs[c.Place].end(why)
		}
	}
}

func (s *Store) finishSteps() {
	s.outbox.Flush()
	s.wakeWriters()
	if s.machine.Busy() {
		s.tickSoon()
	}
}

func (s *Store) tickSoon() {
	if s.ticking || s.ctx.Err() != nil {
		return
	}
	s.ticking = true
	time.AfterFunc(tickEvery, func() {
		s.mu.Lock()
		defer s.notifyAndUnlock()
		s.ticking = false
		s.step(replication.Ticked{})
		s.reviewWaiters()
	})
}

// unlock releases s.mu for callers that may hold the locks of entities. Another goroutine delivers the notifications.
func (s *Store) unlock() {
	if len(s.notifications) > 0 && !s.notifying {
		go func() {
			s.mu.Lock()
			s.notifyAndUnlock()
		}()
	}
	s.mu.Unlock()
}

// notifyAndUnlock delivers the notifications, unless another goroutine is doing so, and releases s.mu.
func (s *Store) notifyAndUnlock() {
	if all := s.notifications; len(all) > 0 && !s.notifying {
		s.notifications, s.notifying = nil, true
		s.mu.Unlock()
		for _, n := range all {
			if !n.log.closed.Load() {
				n.log.notify(n.at, n.err)
			}
		}
		s.mu.Lock()
		s.notifying = false
	}
	s.unlock()
}

// Refuses implements journal.Store.
func (s *Store) Refuses() error { return s.cfg.Disk.Refuses() }

// Drop implements journal.Store.
func (s *Store) Drop(ctx context.Context, p journal.Place) error { return s.cfg.Disk.Drop(ctx, p) }

// Close implements journal.Store. It waits for this node's disk, but for no other replica.
func (s *Store) Close() error {
	s.post(replication.Flush{})
	err := s.cfg.Disk.Close()
	s.end()
	s.wakeAll()
	return err
}
