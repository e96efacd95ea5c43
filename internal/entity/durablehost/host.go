// Package durablehost runs durable entities. A Host loads one entity, runs its turns, appends their changes to the
// shard's log, and releases their outputs after the commit. Start with turn.go, which describes that protocol.
//
// The runtime (package entity) owns the mailbox and the workers. It checks the lease before each message, and calls a
// Host from one goroutine at a time, the entity's worker. Only Busy may be called concurrently.
//
// Terms, besides those of package shardlog (epoch, generation, lease):
//
//   - A keeper is the entity's code and state.
//   - An ask is a request with a reply, and a tell a message without one, which may be lost. A Send is stored, and
//     retried until it is answered. An effect is a stored call of the outside world. Each try of a Send or an effect is
//     an attempt, and its result (sharding.Ended) goes to a callback command, its answer. Work that has failed three
//     times in a row is stuck.
//   - To passivate an entity is to take it out of memory. A region routes the messages of one type on a node.
//   - A service is a separate program that runs the handlers of a type.
//   - A message is not started if it has had no effect, so that it may be sent again. The released API calls that
//     sharding.Outcome.Unbegun.
//   - A handoff is the orderly move of a shard to another node. An attempt that stays behind is detached.
//
// Goroutines: one for each Send or effect in progress (effects.go), and one for each effect that outlives a handoff
// (detach.go). A host has one timer, which only calls Mailbox.Wake. Outputs are released on the goroutine that
// reports the commit, or on the worker if there is nothing to wait for. Reads of a log have timers, and a goroutine if
// they bypass the mailbox (logread.go).
//
// Lock order: runningEffects.mu, outbox.mu, remoteAttempts.mu. stuckWork.mu and LogReads.mu are taken last. No lock
// is held while an entity, the Mailbox or the log is called.
package durablehost

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/base/tracing"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/entity/projection"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

// Config is what the entities of one type share.
type Config struct {
	Name      sharding.TypeName
	NewKeeper func() sharding.Keeper
	System    sharding.System  // carries the messages that entities send
	Service   contract.Service // runs the commands; nil unless the type is a service
	Workers   Workers
	History   time.Duration // for which replaced states are kept
	Remember  bool          // entities stay in memory even if no message needs them

	Now  func() sharding.Instant
	Wall func() time.Time // the time of day, which may jump
	// AwaitClock, if set, waits until Wall can be trusted. It precedes each load.
	AwaitClock func()
	// Held, if set, reports whether the cluster holds its effects and alarms.
	Held func() bool
	// LostAt, if set, returns protocol.TypeDelta.LostAt.
	LostAt func(sharding.TypeName) uint64

	Logger   *slog.Logger
	Warnings *logging.Limiter
	Tracer   *tracing.Tracer // may be nil
	Panicked func()          // counts panics of entity code
	// SendRefused, if set, receives each Send that was refused and has no callback command.
	SendRefused func(from string, f sharding.Failure)
}

// Workers is told when an entity blocks its worker, so that other entities can run meanwhile.
type Workers interface {
	// BeginBlocking and EndBlocking enclose an ask. waits counts the concurrent asks of one turn.
	BeginBlocking(waits *int)
	EndBlocking(waits *int)
	// BeginCall and EndCall enclose a call of the service. A Place is a permit of a limit; Advice is batch hints.
	BeginCall(turns int) (admission.Place, admission.Advice)
	EndCall(place admission.Place, call admission.Call, pace *admission.Pace)
}

// Mailbox is the queue of one entity. Except for ID and Wake, only the entity's worker calls it.
type Mailbox interface {
	ID() string
	// Wake queues a call of Host.Wake, which may be that of a later Host of the entity.
	Wake()
	// BeginLoad waits until there is memory to load the entity. loaded follows the load. release, which may be nil and
	// may be called repeatedly, gives up the reservation.
	BeginLoad() (loaded, release func())
	// Grant returns how many turns a call of the service may have now, and whether they are background work.
	Grant() (turns int, background bool)
	// Timeout returns the time that the youngest message of that call has left, or 0 if there is no limit.
	Timeout() time.Duration
	// Following returns up to limit requests behind the current one. They stay queued until they are claimed.
	Following(limit int) ([]keeper.Following, Batch)
}

// Batch is the requests that one call of a service runs in addition to the current one.
type Batch interface {
	// Claim removes the first n from the mailbox. It fails if the shard has been killed.
	Claim(n int) bool
	// Reply answers those that were claimed: with err if their record was not appended, and otherwise with replies,
	// after the commit. Both are nil after a panic.
	Reply(replies []keeper.Reply, err error)
}

// Message is the context of the message that a turn handles.
type Message interface {
	sharding.Context
	// Waiting returns the entities that wait for the reply.
	Waiting() protocol.Chain
	// Trace returns nil unless the message is part of a trace.
	Trace() *Trace
	// TimeLeft returns the time until a client's deadline, if there is one.
	TimeLeft(now sharding.Instant) (time.Duration, bool)
}

// Type is the state of one entity type on a node, which outlives its shards.
type Type struct {
	Config
	began   time.Time // the origin of monotonic readings
	effects runningEffects
	remote  remoteAttempts
	stuck   stuckWork
}

// NewType returns a type without entities.
func NewType(cfg Config) *Type {
	t := &Type{Config: cfg, began: time.Now()}
	t.effects.current = map[effectID]*effectAttempt{}
	t.remote.all = map[*remoteAttempt]struct{}{}
	t.stuck.byShard = map[*Shard]map[string]int{}
	return t
}

// Shard is what the entities of one generation of a shard share.
type Shard struct {
	Type    *Type
	ID      sharding.ShardID
	Log     *shardlog.Log
	Status  Status
	Context context.Context // ends with the shard
	// Calls is the context of the turns of a service. It ends earlier, with the grace period of a handoff.
	Calls context.Context
	// Projections are its indexes and feeds. It may be nil.
	Projections *projection.Shard
}

// Status is a shard as the runtime has it.
type Status interface {
	// Leaving reports whether the shard has begun to stop, or has ended.
	Leaving() bool
	// Ended reports whether the shard has ended. It takes no lock.
	Ended() bool
	// Serves reports whether an entity has not left the shard in a split.
	Serves(id string) bool
	// AwaitLease is that of shardlog.Owner.
	AwaitLease(ctx context.Context) (mayServe, owns bool)
	// Reply sends a reply that has bypassed the mailbox, if the lease still holds.
	Reply(to sharding.Member, r protocol.Reply)
}

// Host is one durable entity in memory. Except for the outbox, only the entity's worker touches it.
// It is not the host of the glossary (docs/concepts.md), which is a node.
type Host struct {
	shard     *Shard
	mailbox   Mailbox
	keeper    keeper.Keeper    // the entity's code and state; nil: it has to be loaded
	last      journal.Position // of the latest record that this host has appended
	timers    shardlog.Timers  // its rows in the timer index
	recent    recentRows
	unapplied *unapplied       // nil unless it has used a collection since its load
	projected *projection.Turn // during a turn, if the shard has Projections
	clock     clock
	timer     *time.Timer // see scheduleWake
	release   func()      // from Mailbox.BeginLoad, until the turn ends

	stuck        int32 // as counted in Type.stuck
	wakeFailures uint8 // consecutive ones
	pace         admission.Pace
	justLoaded   bool // no command has run since the load

	outbox outbox
}

// New returns the host of an entity. The first turn loads it.
func New(shard *Shard, mailbox Mailbox) *Host { return &Host{shard: shard, mailbox: mailbox} }

// Busy reports whether the entity must not be passivated. A new host would not learn the results of the Sends and
// effects in progress, and would repeat them; and its tells could overtake those that are still held.
func (h *Host) Busy() bool { return h.outbox.busy() }

// Flush returns once the shard's records are committed, and the tells, Sends and effects of stopped hosts have left.
func (s *Shard) Flush(ctx context.Context, stopped []*Host) error {
	err := s.Log.Wait(ctx, s.Log.Latest())
	for err == nil && slices.ContainsFunc(stopped, func(h *Host) bool { return h.outbox.holdsOutput() }) {
		err = wait.For(ctx, time.Millisecond)
	}
	return err
}

// Size estimates the bytes of the entity's state in memory.
func (h *Host) Size() int {
	if h.keeper == nil {
		return 0
	}
	if h.unapplied != nil {
		return h.keeper.Size() + h.unapplied.bytes
	}
	return h.keeper.Size()
}

// DropState frees the entity's state, and reports whether it was loaded. The next turn loads it again. Held outputs
// and work in progress are not affected.
func (h *Host) DropState() bool {
	loaded := h.keeper != nil
	h.keeper, h.unapplied = nil, nil
	return loaded
}

// notStartedError is the reason why a message has had no effect.
type notStartedError struct{ error }

func (e notStartedError) Unwrap() error { return e.error }

// NotStarted marks an error as one after which the message has had no effect, and may be sent again.
func NotStarted(err error) error { return notStartedError{err} }

// IsNotStarted reports whether an error is marked by NotStarted.
func IsNotStarted(err error) bool {
	_, ok := errors.AsType[notStartedError](err)
	return ok
}
