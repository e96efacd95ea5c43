package delivery

import (
	"cmp"
	"container/heap"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// Item is a Send or an effect, from the commit of its turn until its answer has been handled. It is one row.
type Item struct {
	Type    sharding.TypeName `cbor:"0,keyasint,omitempty"` // with ID, the receiver of a Send
	ID      string            `cbor:"1,keyasint,omitempty"`
	Effect  string            `cbor:"2,keyasint,omitempty"` // the name of an effect; "" for a Send
	Payload []byte            `cbor:"3,keyasint"`
	Then    string            `cbor:"4,keyasint,omitempty"` // the command that takes the answer; "": none
	// Rows from before cluster version 4 lack the following fields.
	Epoch  sharding.Epoch `cbor:"5,keyasint,omitempty"` // see Position; 0: the Send is delivered without a batch
	At     int64          `cbor:"6,keyasint,omitempty"` // see Position
	Salt   uint64         `cbor:"7,keyasint,omitempty"` // see WorkKey
	Skip   bool           `cbor:"8,keyasint,omitempty"` // an operator wants the receiver to refuse it
	Answer *Answer        `cbor:"9,keyasint,omitempty"` // received, but not handled yet
	Retry  *Retry         `cbor:"10,keyasint,omitempty"`

	Detached *Detached `cbor:"11,keyasint,omitempty"`
	Options  *Options  `cbor:"12,keyasint,omitempty"`
	NotRun   int       `cbor:"13,keyasint,omitempty"` // failed attempts that reached no handler, and do not count
	// Key is written from cluster version 14; see WorkKey.
	Key sharding.Incarnation `cbor:"14,keyasint,omitzero"`

	Number  uint64 `cbor:"-"` // unique within the entity; part of the row's key
	Trace   string `cbor:"-"` // the trace context of its turn; never stored
	next    int64  // time of the next attempt; 0: now
	index   int    // in its queue's heap, plus one; 0: it is not there
	Running bool   `cbor:"-"` // an attempt is in flight; of a batch, only the first Send is marked
}

// Row returns the row that stores the item.
func (s *Item) Row() sharding.Row { return rows.Put(rows.NumberedKey(rows.KeyOutbox, s.Number), s) }

// size estimates the memory that it takes.
func (s *Item) size() int {
	size := 256 + len(s.ID) + len(s.Payload) + s.Settings().Size()
	if s.Answer != nil {
		size += s.Answer.size()
	}
	return size
}

func (s *Item) receiver() receiver { return receiver{s.Type, s.ID} }

// Detached is an attempt at an effect that still runs on the shard's former owner. No other attempt starts before
// Until, which heartbeats extend.
type Detached struct {
	Generation uint64 `cbor:"0,keyasint"` // see keeper.Detached
	Until      int64  `cbor:"1,keyasint"` // ns since 1970
}

// Options is the stored form of durable.EffectOptions. A Send uses only Context.
type Options struct {
	ID       string `cbor:"0,keyasint,omitempty"`
	Timeout  int64  `cbor:"1,keyasint,omitempty"` // ms
	Attempts int    `cbor:"2,keyasint,omitempty"` // the most that are made; 0: no limit
	Context  string `cbor:"3,keyasint,omitempty"` // JSON
	// The first and the last position of the entity's append-only log that an effect gets.
	LogFrom uint64 `cbor:"4,keyasint,omitempty"`
	LogTo   uint64 `cbor:"5,keyasint,omitempty"`
	// RetryDelay replaces firstBackoff, in ms.
	RetryDelay int64 `cbor:"6,keyasint,omitempty"`
}

// OrNil returns nil for options that are not set, which then take no room in the row.
func (o Options) OrNil() *Options {
	if o == (Options{}) {
		return nil
	}
	return &o
}

// Size returns the bytes of the options that vary in length.
func (o Options) Size() int { return len(o.ID) + len(o.Context) }

// ContextJSON returns the context, or nil.
func (o Options) ContextJSON() json.RawMessage {
	if o.Context == "" {
		return nil
	}
	return json.RawMessage(o.Context)
}

// Settings returns the options, which are zero if none is set.
func (s *Item) Settings() Options {
	if s.Options == nil {
		return Options{}
	}
	return *s.Options
}

// OptionsOf returns the options of an effect, or nil if it has none.
func OptionsOf(f contract.Effect) *Options {
	o := Options{ID: f.ID, Timeout: f.Timeout, Attempts: f.Attempts, Context: string(f.Context)}
	o.RetryDelay = f.RetryDelay
	if f.Log != nil {
		o.LogFrom = f.Log.After + 1
	}
	return o.OrNil()
}

// LogRange returns the log entries that the effect asks for, or nil.
func (o Options) LogRange() *contract.LogRange {
	if o.LogFrom == 0 {
		return nil
	}
	return &contract.LogRange{After: o.LogFrom - 1}
}

// Attempt returns the number of an effect's present or next attempt.
func (s *Item) Attempt() int {
	if s.Retry == nil {
		return 1
	}
	return s.Retry.Tries - s.NotRun + 1
}

// Describe returns what an operator sees of the item.
func (s *Item) Describe() keeper.Work {
	name, message, _ := wire.ParseCommand(s.Payload)
	w := keeper.Work{
		Kind: "effect", Name: name, Message: wire.Preview(message), Status: "waiting", Due: rows.TimeOf(s.next),
	}
	if s.Effect == "" {
		w.Kind, w.To = "send", string(s.Type)+"/"+s.ID
		if !utf8.ValidString(w.To) { // JSON would lose bytes. The slash is encoded too, which marks this form.
			w.To = url.PathEscape(w.To)
		}
	}
	if s.Answer != nil {
		_, result, _ := wire.ParseCommand(s.Answer.Command(s.Then))
		w.Kind, w.Name, w.Message = "answer", s.Then, wire.Preview(result)
	}
	switch {
	case s.Skip && s.Answer == nil:
		w.Status = "skipping"
	case s.Running, s.Detached != nil:
		w.Status, w.Due = "running", time.Time{}
	case s.Retry != nil:
		w.Status = "parked"
	}
	return w
}

// Callback returns the command that takes the answer. There is none if the entity has deleted itself since.
func (s *Item) Callback(m *rows.Meta) string {
	if s.Number <= m.DeletedWork {
		return ""
	}
	return s.Then
}

// Failure describes a failed attempt for the node's log.
func (s *Item) Failure(err error) sharding.Failure {
	if s.Effect != "" {
		return sharding.Failure{What: "an effect", Name: s.Effect, Err: err}
	}
	name, _, _ := wire.ParseCommand(s.Payload) // the entity has encoded it
	return sharding.Failure{What: "a command to another entity", Name: name, To: string(s.Type) + "/" + s.ID, Err: err}
}

// Work that fails is parked: it stays in its row and is retried with exponential backoff, without a limit. The backoff
// is stored in that row, so it survives the entity's eviction from memory. It does not survive a restart or a move of
// the shard, because either may have brought a release that can do the work.
const (
	firstBackoff = 100 * time.Millisecond
	MaxBackoff   = time.Minute
)

// Retry describes the failures of parked work.
type Retry struct {
	Tries      int    `cbor:"0,keyasint"`
	Since      int64  `cbor:"1,keyasint"` // time of the first failure, in ns since 1970
	Last       int64  `cbor:"2,keyasint"` // and of the latest
	Generation uint64 `cbor:"3,keyasint"` // keeper.Host.Generation at that time
	Error      string `cbor:"4,keyasint"`
	// Delay is the backoff that an effect has chosen, or 0. It does survive a move.
	Delay time.Duration `cbor:"5,keyasint,omitempty"`
}

// ChosenDelay returns Retry.Delay for the attempt that has just failed with err.
func (s *Item) ChosenDelay(err error) time.Duration {
	first := time.Duration(s.Settings().RetryDelay) * time.Millisecond
	asked := time.Duration(contract.RetryAfter(err)) * time.Millisecond
	if first == 0 && asked == 0 {
		return 0
	}
	return max(asked, first, min(cmp.Or(first, firstBackoff)<<min(s.Attempt()-1, 16), MaxBackoff))
}

// isDue is IsDue, and allows for a chosen delay.
func (s *Item) isDue(now int64) bool {
	return IsDue(s.next, now) && (s.next <= now || s.Retry == nil || s.next-now > int64(s.Retry.Delay+MaxBackoff))
}

// Backoff returns the delay after the latest failure.
func (r *Retry) Backoff() time.Duration {
	return cmp.Or(r.Delay, min(firstBackoff<<min(max(r.Tries-1, 0), 10), MaxBackoff))
}

// NextAttempt returns the time of the next attempt; 0 means now.
func (r *Retry) NextAttempt(generation uint64) int64 {
	if r == nil || r.Generation != generation && r.Delay == 0 {
		return 0
	}
	return r.Last + int64(r.Backoff())
}

// Stuck reports whether the work has failed often enough to be listed for operators. r may be nil.
func (r *Retry) Stuck() bool { return r != nil && r.Tries >= keeper.StuckAfter }

// IsDue reports whether it is time for an attempt. One that is too far away was planned before the clock was set
// back.
func IsDue(next, now int64) bool { return next <= now || next-now > int64(MaxBackoff) }

// Limits of an outbox.
const (
	// maxInFlight bounds the receivers to which an entity has a batch in flight, and its running effects.
	maxInFlight = 1024
	// MaxOutboxBytes is the size above which requests may add no more Sends and effects. Incoming Sends may up to twice
	// that, so that entities which send to each other go on draining. Alarms and answers always may.
	MaxOutboxBytes = 64 << 20
)

// Full reports whether a request, or an incoming Send, may add no more work.
func (o *Outbox) Full(send bool) bool {
	return o.Bytes > MaxOutboxBytes && (!send || o.Bytes > 2*MaxOutboxBytes)
}

// FullError is the error for a request that would add to a full outbox.
type FullError struct{ Items int }

func (b *FullError) Error() string {
	return fmt.Sprintf("%v: the entity has %d unfinished Sends and effects, of more than %d MiB, and accepts no "+
		"more: retry later; drover entity inspect shows what they wait for", sharding.ErrUnavailable, b.Items,
		MaxOutboxBytes>>20)
}

func (*FullError) Unwrap() error { return sharding.ErrUnavailable }

// Outbox indexes an entity's unfinished Sends and effects, so that no step scans them. The zero value is empty.
//
// The unanswered Sends to one receiver form a lane, in order. Only the first of a lane is in the queue of Sends.
type Outbox struct {
	items                   map[uint64]*Item // by number
	lanes                   map[receiver][]*Item
	sends, effects, answers queue
	Bytes, Stuck            int // the items' estimated size, and how many are stuck; read-only for callers
}

type receiver struct {
	t  sharding.TypeName
	id string
}

func (o *Outbox) queueOf(s *Item) *queue {
	switch {
	case s.Answer != nil:
		return &o.answers
	case s.Effect != "":
		return &o.effects
	}
	return &o.sends
}

// Load reads the row of a Send or an effect. generation is that of the host.
func (o *Outbox) Load(r sharding.Row, generation uint64) error {
	number, err := rows.KeyNumber(r.Key)
	if err != nil {
		return err
	}
	s := &Item{Number: number}
	if err := rows.Decoder.Unmarshal(r.Value, s); err != nil {
		return err
	}
	s.next = s.Retry.NextAttempt(generation)
	if s.Detached != nil {
		s.next = s.Detached.Until
	}
	o.add(s)
	return nil
}

// Len counts the Sends, effects and answers.
func (o *Outbox) Len() int { return len(o.items) }

// Unanswered counts the Sends and effects that may not have been applied yet.
func (o *Outbox) Unanswered() int { return len(o.items) - o.answers.Len() }

// All returns the work in the order of its numbers.
func (o *Outbox) All() []*Item {
	return slices.SortedFunc(maps.Values(o.items), func(a, b *Item) int { return cmp.Compare(a.Number, b.Number) })
}

// Get returns the work with a number, or nil.
func (o *Outbox) Get(number uint64) *Item { return o.items[number] }

// lane returns the unanswered Sends to a receiver, in order.
func (o *Outbox) lane(to receiver) []*Item { return o.lanes[to] }

// Due calls each with the times of the next attempts. No answer runs before notBefore.
func (o *Outbox) Due(notBefore int64, each func(at int64)) {
	if len(o.items) == 0 {
		return
	}
	for _, q := range [...]*queue{&o.sends, &o.effects} {
		if s := q.first(); s != nil {
			each(s.next)
		}
	}
	if s := o.answers.first(); s != nil {
		each(max(s.next, notBefore))
	}
}

// Begin marks a Send or an effect as running and returns it, or nil if none is ready. Sends come first.
func (o *Outbox) Begin(now int64) *Item {
	if len(o.items) == 0 {
		return nil
	}
	s := cmp.Or(o.sends.ready(now), o.effects.ready(now))
	if s != nil {
		o.queueOf(s).begin(s)
	}
	return s
}

// NextAnswer returns the answer that can run now, or nil.
func (o *Outbox) NextAnswer(now int64) *Item { return o.answers.ready(now) }

// add takes in new work. Sends must be added in the order of their numbers.
func (o *Outbox) add(s *Item) {
	if o.items == nil {
		o.items, o.lanes = map[uint64]*Item{}, map[receiver][]*Item{}
	}
	o.items[s.Number] = s
	o.Bytes += s.size()
	if s.Retry.Stuck() {
		o.Stuck++
	}
	q := o.queueOf(s)
	if q == &o.sends {
		lane := append(o.lanes[s.receiver()], s)
		o.lanes[s.receiver()] = lane
		if len(lane) > 1 {
			return
		}
	}
	heap.Push(q, s)
}

// remove is the reverse of add. If s is the first of a lane, the next Send becomes ready.
func (o *Outbox) remove(s *Item) {
	q := o.queueOf(s)
	q.take(s)
	delete(o.items, s.Number)
	o.Bytes -= s.size()
	if s.Retry.Stuck() {
		o.Stuck--
	}
	if q == &o.sends {
		o.leaveLane(s)
	}
	if len(o.items) == 0 {
		*o = Outbox{} // maps do not shrink
	}
}

func (o *Outbox) leaveLane(s *Item) {
	switch lane := o.lanes[s.receiver()]; {
	case len(lane) == 1:
		delete(o.lanes, s.receiver())
	case lane[0] == s:
		lane[0] = nil
		o.lanes[s.receiver()] = lane[1:]
		heap.Push(&o.sends, lane[1])
	default:
		o.lanes[s.receiver()] = slices.DeleteFunc(lane, func(other *Item) bool { return other == s })
	}
}

// Park schedules the next attempt of work that has failed.
func (o *Outbox) Park(s *Item, r *Retry, out *rows.Output) {
	if r.Stuck() && !s.Retry.Stuck() {
		o.Stuck++
	}
	q := o.queueOf(s)
	q.take(s)
	s.Retry, s.Detached, s.next = r, nil, r.NextAttempt(r.Generation)
	if r.Tries >= tracedAttempts {
		s.Trace = ""
	}
	heap.Push(q, s)
	out.Write(s.Row())
}

// Heartbeat records that an attempt at an effect still runs on a former owner, and postpones the next one.
func (o *Outbox) Heartbeat(s *Item, generation uint64, now int64, out *rows.Output) {
	o.effects.take(s)
	s.next = rows.AddTime(now, keeper.HeartbeatTimeout)
	s.Detached = &Detached{Generation: generation, Until: s.next}
	heap.Push(&o.effects, s)
	out.Write(s.Row())
}

// SetAnswer turns a Send or an effect into its answer. The caller writes or deletes the row.
func (o *Outbox) SetAnswer(s *Item, a Answer) {
	o.remove(s)
	s.Payload, s.Answer, s.Retry, s.Detached, s.next = nil, &a, nil, nil, 0
	o.add(s)
}

// Discard removes work and its row.
func (o *Outbox) Discard(s *Item, out *rows.Output) {
	o.remove(s)
	out.Write(rows.Delete(rows.NumberedKey(rows.KeyOutbox, s.Number)))
}

// NoteDeletion makes all answers ready, so that those of a deleted entity are discarded.
func (o *Outbox) NoteDeletion() { o.answers.clearBackoffs() }

// requeue makes work ready for another attempt, without counting a failure.
func (o *Outbox) requeue(s *Item) {
	q := o.queueOf(s)
	q.take(s)
	heap.Push(q, s)
}

// ClearBackoff ends the backoff of parked work.
func (o *Outbox) ClearBackoff(s *Item) {
	s.next = 0
	if s.index > 0 {
		heap.Fix(o.queueOf(s), s.index-1)
	}
}

// queue is a heap of the work that waits for an attempt, by time and then by number.
type queue struct {
	heap    []*Item
	running int
}

// first returns the work that is next, or nil if there is none or too much is in flight.
func (q *queue) first() *Item {
	if len(q.heap) == 0 || q.running >= maxInFlight {
		return nil
	}
	return q.heap[0]
}

// ready returns the work that can be attempted now, or nil.
func (q *queue) ready(now int64) *Item {
	if s := q.first(); s != nil && s.isDue(now) {
		return s
	}
	return nil
}

func (q *queue) begin(s *Item) {
	q.take(s)
	s.Running = true
	q.running++
}

// take removes work from the heap, or ends its attempt.
func (q *queue) take(s *Item) {
	if s.index > 0 {
		heap.Remove(q, s.index-1)
	}
	if s.Running {
		s.Running = false
		q.running--
	}
}

func (q *queue) clearBackoffs() {
	for _, s := range q.heap {
		s.next = 0
	}
	heap.Init(q)
}

// Len implements heap.Interface, as do the following methods.
func (q *queue) Len() int { return len(q.heap) }

func (q *queue) Less(i, j int) bool {
	a, b := q.heap[i], q.heap[j]
	return a.next < b.next || a.next == b.next && a.Number < b.Number
}

func (q *queue) Swap(i, j int) {
	q.heap[i], q.heap[j] = q.heap[j], q.heap[i]
	q.heap[i].index, q.heap[j].index = i+1, j+1
}

func (q *queue) Push(x any) {
	s := x.(*Item)
	q.heap = append(q.heap, s)
	s.index = len(q.heap)
}

func (q *queue) Pop() any {
	last := len(q.heap) - 1
	s := q.heap[last]
	q.heap[last], q.heap, s.index = nil, q.heap[:last], 0
	return s
}
