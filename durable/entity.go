package durable

import (
	"math"
	"time"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/sharding"
)

// entity is the state machine of one entity: a message, a completion or a timer goes in, and the rows to write and the
// messages to send come out. It has no clock, goroutine or network, and reads its rows through the host.
//
// The outbox, the idempotency records, the history and the log are its parts; see DESIGN.md.
type entity struct {
	definition
	host   keeper.Host
	remote *remote              // nil unless a service runs its commands
	self   sharding.Incarnation // its identity as a sender
	meta   meta
	now    int64 // the host's time, which paces retries; meta.Now may be ahead of it

	state  any           // see kind
	kept   image         // the state as it was last written
	recent *recentEvents // since then; &noRecent until the first one

	history    history
	records    records
	log        entityLog
	batches    bool // it has rows of cluster version 4
	rowDiffers bool // the state's row has an older version than kept, or cannot be read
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
	alarms      map[string]*alarm
	alarmBytes  int // of their payloads
	outbox      outbox
	collections collections
	deltas      deltaChain // of the state
	foldAt      int64      // when those are next folded, in ns since 1970; 0: there are none
	restored    *restored  // its host, if Restore has made it
}

// To keep idle entities small, those without extras or events share empty ones. These are never changed: whatever adds
// to them calls ownExtras or ownRecent first.
var (
	emptyExtras extras
	noRecent    recentEvents
)

// newKeeper returns an entity of a kind. It handles messages after Load or Restore.
func newKeeper(k *kind) keeper.Keeper { return newEntity(k, nil, nil) }

func newEntity(k *kind, host keeper.Host, state any) *entity {
	return &entity{definition: definition{k}, host: host, state: state, recent: &noRecent, extras: &emptyExtras}
}

// ownExtras returns the extras for a change.
func (e *entity) ownExtras() *extras {
	if e.extras == &emptyExtras {
		e.extras = &extras{}
	}
	return e.extras
}

func (e *entity) setStateErr(err error) {
	if err != nil || e.stateErr != nil {
		e.ownExtras().stateErr = err
	}
}

// ownRecent returns the recent events for a change.
func (e *entity) ownRecent() *recentEvents {
	if e.recent == &noRecent {
		e.recent = &recentEvents{}
	}
	return e.recent
}

// output collects the outcome of one call of Handle, which may run several commands.
type output struct {
	sharding.Outcome
	bytes   int // of the rows, except the state
	stateAt int // index of the state's row plus one; 0: there is none
	saved   int // bytes of the states that it adds to the history

	entries []keeper.EntryChange // that it has made
}

// write adds a row. Only the last value of the state is written.
func (o *output) write(r sharding.Row) {
	switch {
	case r.Key[0] != rowState:
		o.bytes += len(r.Key) + len(r.Value)
	case o.stateAt > 0:
		o.Rows[o.stateAt-1] = r
		return
	default:
		o.stateAt = len(o.Rows) + 1
	}
	if o.Rows == nil {
		o.Rows = make([]sharding.Row, 0, 3) // the state, an idempotency record and meta
	}
	o.Rows = append(o.Rows, r)
}

// full reports whether no further command should be added to the record.
func (e *entity) full(o *output) bool {
	return o.bytes+o.saved >= batchBytes || o.Reload || e.host.Slow()
}

// soonest is the earliest time that Due returns. The runtime's index reserves the times before it.
const soonest = 2

// Due implements sharding.Keeper. An alarm that has failed counts as open, so that it is retried, and listed as stuck,
// as soon as its shard starts on a node.
func (e *entity) Due() (next time.Time, open bool) {
	if e.damage != nil {
		return time.Time{}, false
	}
	at, found := int64(math.MaxInt64), false
	consider := func(t int64) { at, found = min(at, t), true }
	open = e.outbox.len() > 0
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
			consider(max(a.next, paused))
		}
		open = open || a.Retry != nil || a.When < paused
	}
	e.outbox.due(paused, consider)
	if e.meta.Swept < e.meta.Over {
		consider(soonest)
	}
	if e.restored != nil && e.meta.Expire != 0 { // such a runtime does not call Expires
		consider(e.meta.Expire)
	}
	if found {
		next = time.Unix(0, max(at, soonest))
	}
	return next, open
}

// Expires implements keeper.Keeper.
func (e *entity) Expires() int64 {
	first := e.meta.Expire
	for _, at := range [...]int64{e.history.expires(), e.foldAt} {
		if at != 0 && (first == 0 || at < first) {
			first = at
		}
	}
	return first
}

// Stuck implements keeper.Keeper. A damaged entity attempts nothing, so all of its work is stuck.
func (e *entity) Stuck() int {
	if e.damage != nil {
		return len(e.alarms) + e.outbox.len()
	}
	n := e.outbox.stuck
	for _, a := range e.alarms { // unordered: only counts
		if a.Retry.stuck() {
			n++
		}
	}
	return n
}

// isNew reports whether the entity has no stored state.
func (e *entity) isNew() bool { return e.kept.all == nil && e.meta.Event == e.meta.Stated }

// usesBatches reports whether the entity may write the rows and messages of cluster version 4.
func (e *entity) usesBatches() bool { return e.batches || e.host.Supports(keeper.Batches) }

// markBatches writes the row that makes older releases refuse the entity instead of misreading it.
func (e *entity) markBatches(out *output) {
	if !e.batches {
		e.batches = true
		out.write(sharding.Row{Key: []byte{rowFormat}, Value: []byte{e.kind.format()}})
	}
}

// itemSize estimates the bytes of an alarm or an open Send, without its payload.
const itemSize = 200

// Size estimates the bytes that the entity holds in memory: its encoded state, half as much again for the decoded one,
// and its pending work. The runtime passivates entities by this estimate and corrects it against the measured heap.
func (e *entity) Size() int {
	state := (len(e.kept.all)+len(e.kept.known))*3/2 + e.recent.bytes + e.records.size()
	return state + e.outbox.bytes + e.alarmBytes + (len(e.alarms)+e.outbox.len())*itemSize
}
