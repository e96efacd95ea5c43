// Package machine is the state machine of a durable entity. It has no clock, goroutine or network, reads rows through
// a keeper.Host, and must not import durable.
//
// Each message, timer or completed attempt becomes one journal record: rows that the host commits atomically, before
// it releases the reply and the outgoing messages. A request takes these steps:
//
//  1. handle.go classifies it, and gives a retry its stored reply (package idempotency).
//  2. run.go runs a turn: the handler changes the state, and stages other changes (package program). For a kind that
//     is not compiled into the node, service.go calls the service that has the code.
//  3. commit.go checks the limits, and then either writes all changes or rolls the state back. It saves the replaced
//     state (package history), and queues Sends and effects (package delivery).
//  4. handle.go adds the idempotency record and the meta row, and starts the attempts that are ready.
package machine

import (
	"math"
	"time"

	"github.com/droverhq/drover/durable/internal/delivery"
	"github.com/droverhq/drover/durable/internal/evolve"
	"github.com/droverhq/drover/durable/internal/history"
	"github.com/droverhq/drover/durable/internal/idempotency"
	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// entity is one durable entity. The outbox, the idempotency records, the history and the log are its parts; see
// DESIGN.md.
type entity struct {
	definition
	host   keeper.Host
	remote *remote              // nil unless a service runs its commands
	self   sharding.Incarnation // its identity as a sender
	meta   rows.Meta
	now    int64 // the host's time, which paces retries; rows.Meta.Now may be ahead of it

	state  any           // a pointer to the user's type
	image  evolve.Image  // the state as it was last written
	recent *recentEvents // since then; &noRecent until the first one

	history    history.History
	records    idempotency.Records
	log        entityLog
	batches    bool // it has rows of cluster version 4
	rowDiffers bool // the state's row has an older version than image, or cannot be read
	*extras         // &emptyExtras until one of them is set
}

// The runtimes find most of these methods by type assertion, so losing one would not fail their build.
var _ interface {
	keeper.Batcher
	keeper.Exporter
	keeper.LogReader
	keeper.Source
	contract.ServableKind
	RetryFor() time.Duration
	Warnings() []string
} = (*entity)(nil)

// extras are the fields that most entities never set.
type extras struct {
	stateErr    error   // why the state cannot be read
	damage      *damage // rows other than the state that cannot be read
	alarms      map[string]*program.Alarm
	alarmBytes  int // of their payloads
	outbox      delivery.Outbox
	acks        delivery.Acks
	collections collections
	deltas      rows.DeltaChain // of the state
	foldAt      int64           // when those are next folded, in ns since 1970; 0: there are none
	sweptMark   sweptMark       // see log_swept.go
	checksums   checksums       // of the entries that were appended since the first sweep
}

// To keep idle entities small, those without extras or events share empty ones. These are never changed: whatever adds
// to them calls ensureExtras or ensureRecent first.
var (
	emptyExtras extras
	noRecent    recentEvents
)

// New returns an entity of a kind. It handles messages after Load.
func New(k *program.Kind) keeper.Keeper { return newEntity(k, nil, nil) }

func newEntity(k *program.Kind, host keeper.Host, state any) *entity {
	return &entity{definition: definition{k}, host: host, state: state, recent: &noRecent, extras: &emptyExtras}
}

// ensureExtras returns the extras for a change.
func (e *entity) ensureExtras() *extras {
	if e.extras == &emptyExtras {
		e.extras = &extras{}
	}
	return e.extras
}

func (e *entity) setStateErr(err error) {
	if err != nil || e.stateErr != nil {
		e.ensureExtras().stateErr = err
	}
}

// ensureRecent returns the recent events for a change.
func (e *entity) ensureRecent() *recentEvents {
	if e.recent == &noRecent {
		e.recent = &recentEvents{}
	}
	return e.recent
}

// full reports whether no further command should be added to the record.
func (e *entity) full(o *rows.Output) bool {
	return o.Bytes+o.HistoryBytes >= rows.TargetBytes || o.Reload || e.host.Slow()
}

// soonest is the earliest time that Due returns. The runtime's index reserves the times before it.
const soonest = 2

// Due implements sharding.Keeper. Open work is unfinished. An alarm that has failed counts as open, so that it is
// retried, and listed as stuck, as soon as its shard starts on a node.
func (e *entity) Due() (next time.Time, open bool) {
	if e.damage != nil {
		return time.Time{}, false
	}
	at, found := int64(math.MaxInt64), false
	consider := func(t int64) { at, found = min(at, t), true }
	open = e.outbox.Len() > 0
	paused := e.client().pausedUntil()
	if e.reverting() != nil {
		paused = max(paused, e.collections.retryAt)
	}
	if e.entriesDue() {
		consider(e.collections.retryAt)
		open = open || e.collections.catalog.Task != nil
	}
	for _, a := range e.alarms { // unordered: finds the minimum
		if a.Retry == nil {
			consider(max(a.When, paused))
		} else {
			consider(max(a.NextAttempt, paused))
		}
		open = open || a.Retry != nil || a.When < paused
	}
	e.outbox.Due(paused, consider)
	if e.meta.Swept < e.meta.Trimmed {
		consider(soonest)
	}
	if found {
		next = time.Unix(0, max(at, soonest))
	}
	return next, open
}

// Expires implements keeper.Keeper.
func (e *entity) Expires() int64 {
	first := e.meta.NextExpiry
	for _, at := range [...]int64{e.history.Expires(), e.foldAt, e.acks.Due()} {
		if at != 0 && (first == 0 || at < first) {
			first = at
		}
	}
	return first
}

// Stuck implements keeper.Keeper. A damaged entity attempts nothing, so all of its work is stuck.
func (e *entity) Stuck() int {
	if e.damage != nil {
		return len(e.alarms) + e.outbox.Len()
	}
	n := e.outbox.Stuck
	for _, a := range e.alarms { // unordered: only counts
		if a.Retry.Stuck() {
			n++
		}
	}
	return n
}

// isNew reports whether the entity has no stored state.
func (e *entity) isNew() bool { return e.image.Stored == nil && e.meta.LastEvent == e.meta.Snapshot }

// markBatches writes the row that makes older releases refuse the entity instead of misreading it.
func (e *entity) markBatches(out *rows.Output) {
	if !e.batches {
		e.batches = true
		out.Write(sharding.Row{Key: []byte{rows.KeyFormat}, Value: []byte{e.kind.Format()}})
	}
}

// itemSize estimates the bytes of an alarm or an open Send, without its payload.
const itemSize = 200

// Size estimates the bytes that the entity holds in memory: its encoded state, half as much again for the decoded one,
// and its pending work. The runtime passivates entities by this estimate and corrects it against the measured heap.
func (e *entity) Size() int {
	state := (len(e.image.Stored)+len(e.image.Known))*3/2 + e.recent.bytes + e.records.Size()
	if e.recent.replayed != nil {
		state += 2 * len(e.image.Known)
	}
	return state + e.outbox.Bytes + e.alarmBytes + (len(e.alarms)+e.outbox.Len()+e.acks.Len())*itemSize
}
