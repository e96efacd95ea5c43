package durable

import (
	"cmp"
	"container/heap"
	"fmt"
	"maps"
	"slices"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

// sending is a Send or an effect, from the commit of its turn until its answer has been handled.
type sending struct {
	Type    sharding.TypeName `cbor:"0,keyasint,omitempty"`
	ID      string            `cbor:"1,keyasint,omitempty"`
	Effect  string            `cbor:"2,keyasint,omitempty"`
	Payload []byte            `cbor:"3,keyasint"`
	Then    string            `cbor:"4,keyasint,omitempty"`
	// Releases before cluster version 4 ignore the following fields.
	Epoch  sharding.Epoch `cbor:"5,keyasint,omitempty"` // see position; 0: the Send is delivered without a batch
	At     int64          `cbor:"6,keyasint,omitempty"`
	Salt   uint64         `cbor:"7,keyasint,omitempty"` // see keyOfWork
	Skip   bool           `cbor:"8,keyasint,omitempty"` // an operator wants the receiver to refuse it
	Answer *answer        `cbor:"9,keyasint,omitempty"` // received, but not handled yet
	Retry  *retry         `cbor:"10,keyasint,omitempty"`
	// The following fields are written from cluster version 8.
	Detached *detached `cbor:"11,keyasint,omitempty"`
	Options  *options  `cbor:"12,keyasint,omitempty"`
	NotRun   int       `cbor:"13,keyasint,omitempty"` // failures that have reached no handler

	number  uint64
	trace   string // see trace.go
	next    int64  // time of the next attempt; 0: now
	index   int    // in its queue's heap, plus one; 0: it is not there
	running bool   // an attempt is in flight; of a batch, only the first Send is marked
}

func (s *sending) row() sharding.Row { return rowOf(keyOf(rowOpen, s.number), s) }

// size estimates the memory that it takes.
func (s *sending) size() int {
	size := 256 + len(s.ID) + len(s.Payload) + s.options().size()
	if s.Answer != nil {
		size += s.Answer.size()
	}
	return size
}

// Limits of an outbox.
const (
	// maxInFlight bounds the receivers to which an entity has a batch in flight, and its running effects.
	maxInFlight = 1024
	// maxOutbox is the size above which requests may add no more Sends and effects. Incoming Sends may up to twice
	// that, so that entities which send to each other go on draining. Alarms and answers always may.
	maxOutbox = 64 << 20
)

// full reports whether a request, or an incoming Send, may add no more work.
func (o *outbox) full(send bool) bool { return o.bytes > maxOutbox && (!send || o.bytes > 2*maxOutbox) }

// backpressure is the error for a request that would add to a full outbox.
type backpressure struct{ open int }

func (b *backpressure) Error() string {
	return fmt.Sprintf("%v: the entity has %d unfinished Sends and effects, of more than %d MiB, and accepts no "+
		"more: retry later; drover entity inspect shows what they wait for", sharding.ErrUnavailable, b.open,
		maxOutbox>>20)
}

func (*backpressure) Unwrap() error { return sharding.ErrUnavailable }

// outbox indexes an entity's unfinished Sends and effects, so that no step scans them. The zero value is empty.
//
// The unanswered Sends to one receiver form a lane, in order. Only the first of a lane is in the queue of Sends.
type outbox struct {
	open                    map[uint64]*sending
	lanes                   map[receiver][]*sending
	sends, effects, answers queue
	bytes, stuck            int
}

type receiver struct {
	t  sharding.TypeName
	id string
}

func (s *sending) receiver() receiver { return receiver{s.Type, s.ID} }

func (o *outbox) queueOf(s *sending) *queue {
	switch {
	case s.Answer != nil:
		return &o.answers
	case s.Effect != "":
		return &o.effects
	}
	return &o.sends
}

// load reads the row of a Send or an effect. generation is that of the host.
func (o *outbox) load(r sharding.Row, generation uint64) error {
	number, err := numberIn(r.Key)
	if err != nil {
		return err
	}
	s := &sending{number: number}
	if err := rowDecoding.Unmarshal(r.Value, s); err != nil {
		return err
	}
	s.next = s.Retry.resume(generation)
	if s.Detached != nil {
		s.next = s.Detached.Until
	}
	o.add(s)
	return nil
}

// len counts the Sends, effects and answers, and unanswered those that may not have taken effect yet.
func (o *outbox) len() int        { return len(o.open) }
func (o *outbox) unanswered() int { return len(o.open) - o.answers.Len() }

// all returns the work in the order of its numbers.
func (o *outbox) all() []*sending {
	return slices.SortedFunc(maps.Values(o.open), func(a, b *sending) int { return cmp.Compare(a.number, b.number) })
}

// get returns the work with a number, or nil.
func (o *outbox) get(number uint64) *sending { return o.open[number] }

// lane returns the unanswered Sends to a receiver, in order.
func (o *outbox) lane(to receiver) []*sending { return o.lanes[to] }

// due passes on the times of the next attempts. No answer runs before paused.
func (o *outbox) due(paused int64, each func(at int64)) {
	for _, q := range [...]*queue{&o.sends, &o.effects} {
		if s := q.first(); s != nil {
			each(s.next)
		}
	}
	if s := o.answers.first(); s != nil {
		each(max(s.next, paused))
	}
}

// begin marks a Send or an effect as running and returns it, or nil if none is ready. Sends come first.
func (o *outbox) begin(now int64) *sending {
	s := cmp.Or(o.sends.ready(now), o.effects.ready(now))
	if s != nil {
		o.queueOf(s).begin(s)
	}
	return s
}

// nextAnswer returns the answer that can run now, or nil.
func (o *outbox) nextAnswer(now int64) *sending { return o.answers.ready(now) }

// add takes in new work. Sends must be added in the order of their numbers.
func (o *outbox) add(s *sending) {
	if o.open == nil {
		o.open, o.lanes = map[uint64]*sending{}, map[receiver][]*sending{}
	}
	o.open[s.number] = s
	o.bytes += s.size()
	if s.Retry.stuck() {
		o.stuck++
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
func (o *outbox) remove(s *sending) {
	q := o.queueOf(s)
	q.take(s)
	delete(o.open, s.number)
	o.bytes -= s.size()
	if s.Retry.stuck() {
		o.stuck--
	}
	if q == &o.sends {
		o.leaveLane(s)
	}
	if len(o.open) == 0 {
		*o = outbox{} // maps do not shrink
	}
}

func (o *outbox) leaveLane(s *sending) {
	switch lane := o.lanes[s.receiver()]; {
	case len(lane) == 1:
		delete(o.lanes, s.receiver())
	case lane[0] == s:
		lane[0] = nil
		o.lanes[s.receiver()] = lane[1:]
		heap.Push(&o.sends, lane[1])
	default:
		o.lanes[s.receiver()] = slices.DeleteFunc(lane, func(other *sending) bool { return other == s })
	}
}

// park schedules the next attempt of work that has failed.
func (o *outbox) park(s *sending, r *retry, out *output) {
	if r.stuck() && !s.Retry.stuck() {
		o.stuck++
	}
	q := o.queueOf(s)
	q.take(s)
	s.Retry, s.Detached, s.next = r, nil, r.resume(r.Generation)
	if r.Tries >= tracedAttempts {
		s.trace = ""
	}
	heap.Push(q, s)
	out.write(s.row())
}

// heartbeat records that an attempt at an effect still runs on a former owner, and postpones the next one.
func (o *outbox) heartbeat(s *sending, generation uint64, now int64, out *output) {
	o.effects.take(s)
	s.next = after(now, keeper.HeartbeatTimeout)
	s.Detached = &detached{Generation: generation, Until: s.next}
	heap.Push(&o.effects, s)
	out.write(s.row())
}

// answer turns a Send or an effect into its answer. The caller writes or deletes the row. Unless dropMessage is set,
// the row keeps the message if it has room, so that a release before cluster version 4 can repeat the attempt.
func (o *outbox) answer(s *sending, a answer, dropMessage bool) {
	o.remove(s)
	if dropMessage || len(s.Payload) > maxSend {
		s.Payload = nil
	}
	s.Answer, s.Retry, s.Detached, s.next = &a, nil, nil, 0
	o.add(s)
}

// discard removes work and its row.
func (o *outbox) discard(s *sending, out *output) {
	o.remove(s)
	out.write(gone(keyOf(rowOpen, s.number)))
}

// noteDeletion makes all answers ready, so that those of a deleted entity are discarded. With rewrite, it also removes
// their commands from the rows, as far as the record has room, since older releases do not know meta.Deleted.
func (o *outbox) noteDeletion(rewrite bool, out *output) {
	o.answers.wakeAll()
	if !rewrite {
		return
	}
	for _, s := range o.all() {
		if s.Then != "" && out.bytes+s.size() < batchBytes {
			s.Then = ""
			out.write(s.row())
		}
	}
}

// requeue makes work ready for another attempt, without counting a failure.
func (o *outbox) requeue(s *sending) {
	q := o.queueOf(s)
	q.take(s)
	heap.Push(q, s)
}

// wake ends the backoff of parked work.
func (o *outbox) wake(s *sending) {
	s.next = 0
	if s.index > 0 {
		heap.Fix(o.queueOf(s), s.index-1)
	}
}

// queue is a heap of the work that waits for an attempt, by time and then by number.
type queue struct {
	heap    []*sending
	running int
}

// first returns the work that is next, or nil if there is none or too much is in flight.
func (q *queue) first() *sending {
	if len(q.heap) == 0 || q.running >= maxInFlight {
		return nil
	}
	return q.heap[0]
}

// ready returns the work that can be attempted now, or nil.
func (q *queue) ready(now int64) *sending {
	if s := q.first(); s != nil && reached(s.next, now) {
		return s
	}
	return nil
}

func (q *queue) begin(s *sending) {
	q.take(s)
	s.running = true
	q.running++
}

// take removes work from the heap, or ends its attempt.
func (q *queue) take(s *sending) {
	if s.index > 0 {
		heap.Remove(q, s.index-1)
	}
	if s.running {
		s.running = false
		q.running--
	}
}

func (q *queue) wakeAll() {
	for _, s := range q.heap {
		s.next = 0
	}
	heap.Init(q)
}

// Len implements heap.Interface, as do the following methods.
func (q *queue) Len() int { return len(q.heap) }

func (q *queue) Less(i, j int) bool {
	a, b := q.heap[i], q.heap[j]
	return a.next < b.next || a.next == b.next && a.number < b.number
}

func (q *queue) Swap(i, j int) {
	q.heap[i], q.heap[j] = q.heap[j], q.heap[i]
	q.heap[i].index, q.heap[j].index = i+1, j+1
}

func (q *queue) Push(x any) {
	s := x.(*sending)
	q.heap = append(q.heap, s)
	s.index = len(q.heap)
}

func (q *queue) Pop() any {
	last := len(q.heap) - 1
	s := q.heap[last]
	q.heap[last], q.heap, s.index = nil, q.heap[:last], 0
	return s
}
