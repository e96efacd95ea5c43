// Package entity runs entity code: mailboxes, an elastic pool of workers, passivation, restarts. Whether a message may
// begin is the region's decision; what this package adds is the last look at the lease, at the moment a message
// begins.
//
// A Runtime is driven by whoever is at work on its region, one at a time. Workers of the Pool run entities; they call
// Config's functions, which must not block.
//
// Deliver admits a message (admission.go) to the mailbox of its entity (mailbox.go). The entity then waits in the queue
// of the pool (workerpool) for a worker, which runs its messages (run.go, cell.go). Replies leave through answer.go.
//
// The turns of a durable entity run in package durablehost (durable.go), on its shard's shardlog.Log (storage.go).
// Package splitter runs splits (split.go, freeze.go), and loadmeter computes the load reports (meter.go).
//
// Lock order: that of a splitter.Attempt, Runtime.changing, shard.mu, cell.mu, and then those of the Cache or the pool.
package entity

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/base/iolock"
	"github.com/droverhq/drover/internal/base/latency"
	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/base/queue"
	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/base/tracing"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/entity/durablehost"
	"github.com/droverhq/drover/internal/entity/executor"
	"github.com/droverhq/drover/internal/entity/leasegate"
	"github.com/droverhq/drover/internal/entity/loadmeter"
	"github.com/droverhq/drover/internal/entity/projection"
	"github.com/droverhq/drover/internal/entity/withdrawal"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

// Config opens a Runtime.
type Config struct {
	Type sharding.TypeName
	Kind sharding.Kind
	Pool *Pool
	Now  func() sharding.Instant
	// AwaitClock, if set, waits until Wall can be trusted. It precedes each load of a durable entity.
	AwaitClock func()
	// Held, if set, reports whether the cluster holds its effects and alarms.
	Held func() bool
	// LostAt, if set, returns protocol.TypeDelta.LostAt.
	LostAt func(sharding.TypeName) uint64
	// Projections maintains indexes and feeds. It needs Held.
	Projections bool
	// Wall is the time of day, by which alarms come. It may jump. Default: the machine's.
	Wall   func() time.Time
	Logger *slog.Logger
	// Reply takes the answer of an entity; it leaves only if the region finds the shard still covered.
	Reply func(shard sharding.ShardID, epoch sharding.Epoch, to sharding.Member, r protocol.Reply)
	// Stopped ends Stop: the shard is empty, every entity's Stop has ended.
	Stopped func(shard sharding.ShardID, epoch sharding.Epoch)
	// Returned precedes Stopped after HandOff, if messages were not begun. Those of one entity are in order. Each
	// still has its part of Room, which the receiver must give back.
	Returned func(shard sharding.ShardID, epoch sharding.Epoch, messages []*protocol.Deliver)
	// HasSuccessor reports whether a node can take a shard after its handoff. It may block. nil: one always can.
	HasSuccessor func(sharding.ShardID) bool
	// HandOffTimeout is the time after which the leader forces a handoff. Default: long enough.
	HandOffTimeout time.Duration
	// NotStarted takes a message that was never begun and never will be here, and the reason.
	NotStarted func(d *protocol.Deliver, why error)
	// Interrupted is called when a shard is killed while it handles or commits tells. It may be nil.
	Interrupted func()
	// Misfit takes a Tell that its entity could not decode, or did not understand, and the reason.
	Misfit func(d *protocol.Deliver, why string)
	// SendRefused takes a Send of an entity that was refused and has no then. It may be nil.
	SendRefused func(from string, f sharding.Failure)
	// Panicked counts panics of entity code.
	Panicked func()
	// Room bounds what waits in the mailboxes, together with what else waits on the node, so that senders cannot fill
	// the memory of one whose entities are slow. Where there is none a message is not started. Default: one of
	// its own.
	Room *queue.Share
	// Store has the state of entities that keep any. Default: the node's memory, for as long as it has the shard.
	Store journal.Store
	// KeySeparator is that of the type, or empty.
	KeySeparator string
	// System sends what such entities send.
	System sharding.System
	Habits Habits
	// Cache passivates entities that keep state when memory is short. The types of a node share it. Default: none.
	Cache *Cache
	// Withdrawals are the asks that are not to be started. Default: none.
	Withdrawals *withdrawal.Set
	// Service runs the commands of a kind that builtin.Service has made, and is nil for every other kind.
	Service contract.Service
	// ServiceCalls is the number of concurrent calls that Service makes. Default: 4.
	ServiceCalls int
	// ServiceTimeout is that of such a call. Default: 5 s.
	ServiceTimeout time.Duration
	// Commits takes a sample of the times that Store needs to commit. It may be nil.
	Commits *latency.Histogram
	// Waits takes a sample of the times that messages spend in mailboxes. It may be nil.
	Waits *latency.Histogram
	// Tracer records the spans of messages that have a trace. Default: none.
	Tracer *tracing.Tracer
	// Advance sends a step of a split to the leader. The runtime repeats it while it matters.
	Advance func(protocol.SplitStep)
	// ShortLease must cover each message that begins, in addition to the shard's lease. Default: none is needed.
	ShortLease *leasegate.Deadline
}

// Habits say when entities are in memory. Zero values are those of the kind.
type Habits struct {
	IdleAfter time.Duration // takes an idle entity out of memory
	MaxLive   int           // bounds the entities in memory
	Remember  bool          // has entities that keep state in memory as soon as their shard is there
	// ShardIdleAfter closes a shard that has had no entity in memory for so long; 0: never.
	ShardIdleAfter time.Duration
	// History is how long durable entities keep the states that they replace; 0: not at all.
	History time.Duration
	// InUse is set for a type whose traffic bypasses the mailboxes. It reports whether an entity has any open,
	// which prevents its passivation. It is called with the locks of the shard and the entity held.
	InUse func(id string) bool
	// Responses is set together with InUse, and measures the saturation of that traffic.
	Responses *loadmeter.Responses
	// StopTimeout is how long Stop may ordinarily take. That time does not count towards the warning about it.
	StopTimeout time.Duration
	// OnSplit, if set, is called when a child takes over its entities, after they have stopped in the parent.
	OnSplit func(parent, child protocol.ShardEpoch)
}

// Why a message is not started.
const (
	WhyTaken = durablehost.ShardTaken
	WhyFull  = "mailbox_full" // the node's buffers are full, or the entity's share of them
)

var errShardTaken, errMailboxFull = errors.New(WhyTaken), reason.New(reason.Overloaded, WhyFull)

// DeadBadMessage begins the reason of a Misfit.
const DeadBadMessage = "bad_message"

// Runtime runs the entities of one type on this node.
type Runtime struct {
	cfg      Config
	shards   shards
	changing sync.Mutex // held to start, stop, kill or restart a shard, or to replace its lease; never in a callback
	extended *extension
	lived    lived
	fresh    fresh
	quiet    quiet
	meter    *meter // nil only in the benchmark of its cost
	activity activity
	hosts    *durablehost.Type
	group    *executor.Group[*cell]
	logs     *shardlog.Config
	refusals refusals
	outliers outliers
	loads    loads
	splits   splits
	warned   logging.Limiter // of what entities do by themselves and fail with
	recalls  iolock.Mutex    // held by the one who remembers entities
	began    time.Time
	offset   time.Duration // by which the clock was set since then; only Sweep touches it
	live     atomic.Int64
	sweepAt  int
	sender   *sharding.Member // of the last message
	held     bool             // by Hold
	woken    []submission     // … those that Release submits
	heldAt   admission.Millis // see arrival
	heldAsks int

	projections *projection.Type // may be nil
}

// New makes a runtime without shards.
func New(cfg Config) *Runtime {
	if cfg.Room == nil {
		cfg.Room = queue.NewBudget(0, 0).Share()
	}
	cfg.Habits.IdleAfter = cmp.Or(cfg.Habits.IdleAfter, cfg.Kind.PassivateAfter())
	cfg.Habits.MaxLive = cmp.Or(cfg.Habits.MaxLive, cfg.Kind.MaxLive())
	if cfg.Wall == nil {
		cfg.Wall = time.Now
	}
	if !cfg.Kind.Keeps() {
		cfg.Cache = nil
	}
	r := &Runtime{cfg: cfg, began: time.Now(), warned: logging.Limiter{Every: time.Minute}}
	r.loads.units = semaphore.NewWeighted(loadUnits)
	r.meter = &meter{reported: cfg.Now(), averages: loadmeter.Averages{}}
	r.group = r.newGroup()
	r.logs = r.logConfig()
	r.hosts = durablehost.NewType(r.hostConfig())
	r.projections = r.newProjections()
	r.warnOfKind()
	return r
}

// shard is one generation of a shard on this node. As in cell, what every message reads lies apart from what it
// writes.
type shard struct {
	rt       *Runtime
	id       sharding.ShardID
	killed   atomic.Bool
	hurried  atomic.Bool   // see hurry
	phase    atomic.Uint32 // see stop.go
	timing   atomic.Uint32 // mask of the messages that are timed, see sample.go
	started  sharding.Instant
	epoch    sharding.Epoch
	lease    atomic.Pointer[lease] // nil: it has none
	since    atomic.Int64          // sharding.Instant: the lease has had no break since; nobody was idle before
	ctx      context.Context
	cancel   context.CancelFunc
	storage  *shardlog.Log             // nil: the entities keep no state
	hosts    *durablehost.Shard        // likewise
	attempt  atomic.Pointer[departure] // at a split of which it is the parent or the child; cleared under mu
	logReads durablehost.LogReads
	// inheritedUntil is the sharding.Instant at which awaitInherited gives up, or 0 before its first call.
	inheritedUntil atomic.Int64
	// calls is the context of calls to the type's service, if it has one.
	calls    context.Context
	endCalls context.CancelFunc

	mu        sync.Mutex
	cells     map[string]*cell
	parked    []*cell // wait for the lease
	stopping  bool
	told      bool                // it has accepted a tell
	returned  []*protocol.Deliver // they go back to the region
	departing map[*cell]bool      // during an attempt, the cells that go to the child; see freeze.go
	aliasPins int                 // handles to its child; no freeze begins while there is one
	lives     bool                // is among Runtime.lived
	empty     sharding.Instant    // since when it has had no entity; the lock of Runtime.quiet guards it, and spot
	spot      *list.Element       // there
	depth     depth               // of its mailboxes
	measured  uint64              // count at the last Measure
	count     atomic.Uint64       // messages begun
	work      atomic.Int64        // estimated time.Duration of handlers since the last Measure

	// Of traffic that bypasses the mailboxes: what is open, and the bytes sent since the last Report.
	connections, sent atomic.Int64
}

// Start makes a shard ready; its entities begin nothing before Extend.
func (r *Runtime) Start(id sharding.ShardID, epoch sharding.Epoch) {
	r.changing.Lock()
	old := r.install(r.newShard(id, epoch))
	r.changing.Unlock()
	if old != nil {
		old.kill()
	}
	r.extended = nil
}

// Has reports whether a shard is started on this node.
func (r *Runtime) Has(id sharding.ShardID) bool { return r.shards.get(id) != nil }

func (r *Runtime) newShard(id sharding.ShardID, epoch sharding.Epoch) *shard {
	s := &shard{rt: r, id: id, epoch: epoch, started: r.cfg.Now()}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	if r.cfg.Service != nil {
		s.calls, s.endCalls = context.WithCancel(s.ctx)
	}
	if r.cfg.Kind.Keeps() {
		store := r.cfg.Store
		if store == nil {
			store = journal.NewMemory()
		}
		s.storage = shardlog.New(s.ctx, r.logs, store, id, epoch, s)
		s.hosts = &durablehost.Shard{
			Type: r.hosts, ID: id, Log: s.storage, Status: s, Context: s.ctx, Calls: s.calls,
		}
		if r.projections != nil {
			s.hosts.Projections = r.projections.NewShard(s.ctx, id, s.storage, s)
		}
	}
	return s
}

// install makes a shard the current generation, and returns the previous one; r.changing is held.
func (r *Runtime) install(s *shard) (old *shard) {
	old = r.shards.set(s)
	if s.storage != nil && r.cfg.Store != nil {
		r.fresh.add(s.id)
	}
	return old
}

// find gives the generation of a shard, or nil.
func (r *Runtime) find(id sharding.ShardID, epoch sharding.Epoch) *shard {
	if s := r.shards.get(id); s != nil && s.epoch == epoch {
		return s
	}
	return nil
}

// Deliver queues a message for its entity, in order. For a generation that is not here, and beyond the bounds, it is
// not started. The deliver's payload is kept, itself it is not.
func (r *Runtime) Deliver(id sharding.ShardID, epoch sharding.Epoch, d *protocol.Deliver) {
	s := r.find(id, epoch)
	if s == nil {
		r.cfg.NotStarted(d, errShardTaken)
		return
	}
	if refusal := r.refuseForType(d); refusal != nil {
		r.cfg.NotStarted(d, refusal)
		return
	}
	size := sizeOf(d)
	if !r.cfg.Room.Take(size, false) {
		r.refusals.full.Add(1)
		r.cfg.NotStarted(d, errMailboxFull)
		return
	}
	s.enqueue(d, size, r.arrival(d))
}

// enqueue adds a message that has taken its room to the mailbox of its entity.
func (s *shard) enqueue(d *protocol.Deliver, size int, now admission.Millis) {
	r := s.rt
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.killed.Load() {
		r.left(1, size)
		r.cfg.NotStarted(d, errShardTaken)
		return
	}
	if s.divertLogRead(d, size) {
		return
	}
	s.told = s.told || d.Mode == protocol.Tell
	c := s.cell(d.Entity)
	switch submit, refusal := c.push(d, r.senderOf(d), now); {
	case refusal != nil:
		r.left(1, size)
		r.cfg.NotStarted(d, refusal)
	case !submit:
	case r.held:
		r.woken = append(r.woken, submission{Task: c, Work: r.workOf(d)})
	default:
		r.group.Submit(submission{Task: c, Work: r.workOf(d)})
	}
}

// cell gives the place of an entity, a new one where it has none; the shard's lock is held.
func (s *shard) cell(entity string) *cell {
	c := s.cells[entity]
	if c == nil {
		id := strings.Clone(entity) // it may alias a whole frame, and entities live long
		c = &cell{shard: s, id: id, stopping: s.stopping}
		if s.cells == nil {
			s.cells = make(map[string]*cell)
		}
		s.cells[id] = c
		s.noteDeparting(c)
		s.rt.live.Add(1)
		if !s.lives {
			s.lives = true
			s.rt.lived.add(s)
		}
	}
	return c
}

// senderOf gives the sender of a message for its call to point to. As a rule many in a row have the same.
func (r *Runtime) senderOf(d *protocol.Deliver) *sharding.Member {
	if r.sender == nil || *r.sender != d.Sender {
		sender := d.Sender
		r.sender = &sender
	}
	return r.sender
}

// Hold has entities that get a message from now on begin it no sooner than Release. For messages that come together it
// is done once: their entities are woken together.
func (r *Runtime) Hold() { r.held, r.heldAsks = true, 0 }

// Release ends Hold. Whoever holds has to call it soon.
func (r *Runtime) Release() {
	r.held = false
	if len(r.woken) > 0 {
		r.group.Submit(r.woken...)
		clear(r.woken)
		r.woken = r.woken[:0]
	}
}

func sizeOf(d *protocol.Deliver) int {
	return len(d.Entity) + len(d.Payload) + len(d.Waiting) + len(d.Trace)
}

// left gives back the room of messages that have left their mailboxes.
func (r *Runtime) left(messages, bytes int) {
	if messages > 0 {
		r.cfg.Room.Give(messages, bytes, false)
	}
}

// left counts messages that an entity begins, and gives back their room.
func (s *shard) left(messages, bytes int) {
	if messages > 0 {
		s.count.Add(uint64(messages))
		s.rt.left(messages, bytes)
	}
}

// ended takes the shard out, once.
func (s *shard) ended() {
	if s.killed.Swap(true) {
		return
	}
	if s.storage == nil {
		s.gone()
		return
	}
	s.storage.AfterAll(func() {
		s.closeLog()
		s.gone()
	})
}

func (s *shard) gone() {
	s.cancel()
	s.rt.quiet.drop(s)
	s.rt.shards.drop(s)
	if messages := s.takeReturned(); len(messages) > 0 {
		s.rt.cfg.Returned(s.id, s.epoch, messages)
	}
	s.rt.cfg.Stopped(s.id, s.epoch)
}

// Kill drops the shard without Stop and without Stopped: its contexts end, no message begins, what waits is not
// started.
func (r *Runtime) Kill(id sharding.ShardID, epoch sharding.Epoch) {
	r.changing.Lock()
	s := r.find(id, epoch)
	if s != nil {
		r.shards.drop(s)
	}
	r.changing.Unlock()
	if s != nil {
		s.kill()
	}
}

func (s *shard) kill() {
	s.killed.Store(true)
	s.lease.Store(nil)
	s.cancel()
	s.mu.Lock()
	var unbegun []*protocol.Deliver
	told, interrupted := s.told, false
	for _, id := range slices.Sorted(maps.Keys(s.cells)) {
		interrupted = interrupted || told && s.cells[id].runsTell()
		unbegun = append(unbegun, s.cells[id].abandon()...)
	}
	s.rt.live.Add(-int64(len(s.cells)))
	s.cells, s.parked, s.departing = nil, nil, nil
	s.mu.Unlock()
	s.rt.quiet.drop(s)
	if s.storage != nil {
		interrupted = interrupted || told && !s.storage.Committed(s.storage.Latest())
		s.closeLog()
	}
	if report := s.rt.cfg.Interrupted; interrupted && report != nil {
		report()
	}
	for _, d := range append(s.takeReturned(), unbegun...) {
		s.rt.left(1, sizeOf(d))
		if d.Mode != wake {
			s.rt.cfg.NotStarted(d, errShardTaken)
		}
	}
}

// Close kills every shard, without Stopped.
func (r *Runtime) Close() {
	defer r.hosts.Close()
	if r.projections != nil {
		defer r.projections.Close()
	}
	for _, s := range r.shards.all() {
		r.Kill(s.id, s.epoch)
	}
}

// Stats of one shard on this node.
type Stats struct {
	Shard    sharding.ShardID
	Epoch    sharding.Epoch
	Entities int
	Begun    uint64 // messages, since the shard started here
}

// Stats gives the shards on this node, in order. Those that start or end meanwhile may be missing.
func (r *Runtime) Stats() []Stats {
	all := r.shards.all()
	out := make([]Stats, 0, len(all))
	for _, s := range all {
		s.mu.Lock()
		out = append(out, Stats{s.id, s.epoch, len(s.cells), s.count.Load()})
		s.mu.Unlock()
	}
	return out
}

// Size tells how many shards there are on this node, and how many entities in memory.
func (r *Runtime) Size() (shards, entities int) {
	return int(r.shards.count.Load()), int(r.live.Load())
}

// EntityIDs gives the ids of a shard's live entities, sorted.
func (r *Runtime) EntityIDs(id sharding.ShardID) []string {
	s := r.shards.get(id)
	if s == nil {
		return nil
	}
	s.mu.Lock()
	ids := slices.AppendSeq(make([]string, 0, len(s.cells)), maps.Keys(s.cells))
	s.mu.Unlock()
	slices.Sort(ids) // without the lock, which the shard's messages need
	return ids
}

// Live counts the entities in memory.
func (r *Runtime) Live() int64 { return r.live.Load() }

// sweepParts: each Sweep looks at one part of the shards for idle entities, so that a million of them cost no pause.
const sweepParts = 16

// Sweep passivates idle entities, and the least recently used ones beyond the kind's bound, and names those in the
// log that do not end. The region calls it several times a second. Where the lease is away nobody is passivated: what
// waits for it to come back must find its entity as it was.
func (r *Runtime) Sweep() {
	r.nameStuck()
	r.resetTimers()
	r.openShardsWithTimers()
	now := r.cfg.Now()
	r.closeIdleLogs(now)
	var part, all []*shard
	for _, s := range r.lived.all() {
		if int64(now) >= s.until() {
			continue
		}
		all = append(all, s)
		if int(s.id)%sweepParts == r.sweepAt {
			part = append(part, s)
		}
	}
	r.sweepAt = (r.sweepAt + 1) % sweepParts
	if after := r.cfg.Habits.IdleAfter; after > 0 {
		for _, s := range part {
			for _, c := range s.cellsWhere((*cell).isIdle) {
				if last := sharding.Instant(max(c.last.Load(), s.since.Load())); now.Sub(last) >= after {
					c.passivate()
				}
			}
		}
	}
	if excess := r.live.Load() - int64(r.cfg.Habits.MaxLive); r.cfg.Habits.MaxLive > 0 && excess > 0 {
		var idle []*cell
		for _, s := range all {
			idle = append(idle, s.cellsWhere((*cell).isIdle)...)
			excess -= int64(len(s.cellsWhere((*cell).isLeaving))) // since an earlier Sweep
		}
		slices.SortFunc(idle, func(a, b *cell) int { return cmp.Compare(a.last.Load(), b.last.Load()) })
		for _, c := range idle[:max(min(int64(len(idle)), excess), 0)] {
			c.passivate()
		}
	}
}

// cellsWhere returns the cells that match, in no order. It calls match with the shard's lock held.
func (s *shard) cellsWhere(match func(*cell) bool) (out []*cell) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.cells {
		if match(c) {
			out = append(out, c)
		}
	}
	return out
}

// backoff is the pause before an entity is made again after n panics in a row.
func backoff(n int) time.Duration {
	return min(100*time.Millisecond<<min(n-1, 10), 10*time.Second)
}
