// Package replica is the shell round a node's machine of copies. To entities it is a journal.Store whose records are
// durable once every copy that counts has them. It knows neither sockets nor raft.
//
// Whoever brings an event steps the machine, under one lock, and runs its commands. None of them blocks. Entities hear
// of their logs outside that lock, from one goroutine at a time. flush.go explains how writes are batched.
//
// Goroutines, all ended by Close: one reads each piece of a snapshot; one attaches a disk that has failed anew; one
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

	mu      sync.Mutex // of what follows
	machine *replication.Machine
	disk    *attachment // nil while the disk is away
	logs    map[journal.Place]*shardLog
	news    []news // for entities
	telling bool
	ticking bool
	outbox  flat.Outbox // empty whenever mu is free

	waiting      map[*shardLog]struct{} // see wait.go
	maxUnsure    int64                  // tests lower it
	isFull       bool                   // a writer waits for room
	batchedBytes int
	blockedBytes int64 // uncommitted in blocked shards, at the last tick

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

// news says how far a log is durable, or why it has ended.
type news struct {
	log *shardLog
	at  journal.Position
	err error
}

const (
	tickEvery   = 25 * time.Millisecond
	attachEvery = 50 * time.Millisecond
)

// Open reads which copies the disk has.
func Open(cfg Config) (*Store, error) {
	cfg.Machine.Store = cfg.Disk.ID()
	s := &Store{cfg: cfg, machine: replication.New(cfg.Machine), logs: map[journal.Place]*shardLog{}}
	s.waiting, s.maxUnsure = map[*shardLog]struct{}{}, maxUnsure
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
		return errAway
	}
	a.put, s.disk = put, a
	s.step(replication.Loaded{Copies: kept, Lineage: s.cfg.Disk.Lineage(), Holders: holders})
	return nil
}

var errAway = fmt.Errorf("%w: the store is being reopened", journal.ErrUnavailable)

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
	defer s.tellAndUnlock()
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
	defer s.tellAndUnlock()
	now := s.cfg.Now()
	for _, ev := range events {
		s.traceReceived(ev.Message)
		s.execute(s.machine.Step(now, ev))
	}
	s.finishSteps()
	return nil
}

// Retire has this node refuse the records of others, since it is about to end. Their owners then go on without it at
// once, instead of waiting for its silence.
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

// step feeds the machine and does what it asks; s.mu is held.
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
	s.offerCapacity()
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
		defer s.tellAndUnlock()
		s.ticking = false
		s.step(replication.Ticked{})
		s.reviewWaiters()
	})
}

// unlock is for callers that may hold locks of entities: another goroutine tells the news.
func (s *Store) unlock() {
	if len(s.news) > 0 && !s.telling {
		go func() {
			s.mu.Lock()
			s.tellAndUnlock()
		}()
	}
	s.mu.Unlock()
}

// tellAndUnlock tells the news, unless somebody is at it.
func (s *Store) tellAndUnlock() {
	if all := s.news; len(all) > 0 && !s.telling {
		s.news, s.telling = nil, true
		s.mu.Unlock()
		for _, n := range all {
			if !n.log.closed.Load() {
				n.log.told(n.at, n.err)
			}
		}
		s.mu.Lock()
		s.telling = false
	}
	s.unlock()
}

// Refuses implements journal.Store.
func (s *Store) Refuses() error { return s.cfg.Disk.Refuses() }

// Drop implements journal.Store.
func (s *Store) Drop(ctx context.Context, p journal.Place) error { return s.cfg.Disk.Drop(ctx, p) }

// Close implements journal.Store. It waits for this node's disk, and for no other copy.
func (s *Store) Close() error {
	s.post(replication.Flush{})
	err := s.cfg.Disk.Close()
	s.end()
	s.wakeAll()
	return err
}
