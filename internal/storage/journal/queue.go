package journal

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// Queue gathers the records of many logs, so that a store writes them together. It has what stores share that write to
// something slow: who owns each log, what waits, and why nothing is taken.
//
// Owners append through a Tail, the end of their log. One goroutine of the store takes what waits (Take), writes it,
// and says what has become of it (Written). Records of one log are taken in their order.
type Queue struct {
	mu      sync.Mutex
	changed sync.Cond // of what follows
	tails   map[Place]*Tail
	waiting []*Record
	bytes   int // of waiting, and of what is being written
	refuses [troubles]error
	closed  bool

	refusal atomic.Pointer[error] // what err returns, for callers without mu
}

// Record waits for the store: rows for a log, or an Order.
type Record struct {
	Tail  *Tail
	At    Position
	Rows  []Row
	Copy  *replication.Write // in the place of Rows: see Put
	Order Order
	Life  uint64 // of a Purge
	size  int
	told  chan error // for an Order
}

// Order is what else a store may be asked to do, in its turn among the records.
type Order uint8

// The orders.
const (
	Write Order = iota // the record's rows
	Begin              // make the tail's epoch durable, and hand its log over
	Drop               // forget the shard's rows
	Sync               // commit a batch, even an empty one; it has no tail
	Purge              // delete the shard if it is that of a dropped type; the tail's epoch is the drop's fence
)

// Trouble is a reason for which a store takes nothing.
type Trouble uint8

// The troubles, the worst first.
const (
	Broken Trouble = iota // it has failed, and is opened anew
	Full                  // there is no room
	Slow                  // it does not answer
	Away                  // it cannot be reached, as those who read have found out
	troubles
)

// The bounds of what waits.
const (
	maxWaiting = 64 << 20 // bytes; beyond it Append blocks
	maxBatch   = 4 << 20  // bytes that are taken together, unless one record alone has more
)

// NewQueue makes an empty queue.
func NewQueue() *Queue {
	q := &Queue{tails: map[Place]*Tail{}}
	q.changed.L = &q.mu
	q.publish()
	return q
}

// Tail is the end of a log in the hands of its owner.
type Tail struct {
	Place Place
	Epoch sharding.Epoch
	queue *Queue
	told  func(Position, error)

	next    Position // of the last record that was appended
	durable Position
	ended   error // why it takes no more; nil: it does
	closed  bool  // its owner wants to hear nothing more
}

// Tail makes the end of a log for an owner that has yet to get it.
func (q *Queue) Tail(p Place, e sharding.Epoch, durable func(Position, error)) *Tail {
	return &Tail{Place: p, Epoch: e, queue: q, told: durable}
}

var errClosed = fmt.Errorf("%w: the node is stopping", ErrUnavailable)

// err is why nothing is taken; q.mu is held.
func (q *Queue) err() error {
	if q.closed {
		return errClosed
	}
	return cmp.Or(q.refuses[:]...)
}

// publish follows each change of what err returns; q.mu is held.
func (q *Queue) publish() { q.refusal.Store(new(q.err())) }

// Refuse has nothing taken for a reason that wraps ErrUnavailable; nil ends that. It says whether that is news.
func (q *Queue) Refuse(t Trouble, why error) (news bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	news = (q.refuses[t] == nil) != (why == nil)
	q.refuses[t] = why
	q.publish()
	q.changed.Broadcast()
	return news
}

// Refuses gives the reason for which nothing is taken; nil: there is none.
func (q *Queue) Refuses() error { return *q.refusal.Load() }

// Close has nothing taken any more. What waits is still written.
func (q *Queue) Close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.publish()
	q.changed.Broadcast()
}

// Do has the store carry out an order, and waits for it.
func (q *Queue) Do(ctx context.Context, t *Tail, o Order) error {
	return q.do(ctx, &Record{Tail: t, Order: o})
}

// Purge has the store delete a shard whose replica has a lower Life, and waits for it. A full store accepts it too.
func (q *Queue) Purge(ctx context.Context, t *Tail, life uint64) error {
	return q.do(ctx, &Record{Tail: t, Order: Purge, Life: life})
}

func (q *Queue) do(ctx context.Context, r *Record) error {
	r.told = make(chan error, 1)
	q.mu.Lock()
	makesRoom := r.Order == Purge && !q.closed && q.refuses[Broken] == nil
	if err := q.err(); err != nil && !makesRoom {
		q.mu.Unlock()
		return err
	}
	q.push(r)
	q.mu.Unlock()
	select {
	case err := <-r.told:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (q *Queue) push(r *Record) {
	q.waiting = append(q.waiting, r)
	q.bytes += r.size
	if len(q.waiting) == 1 {
		q.changed.Broadcast()
	}
}

// Append implements Log.
func (t *Tail) Append(rows []Row) (Position, error) {
	size, err := CheckRows(rows)
	if err != nil {
		return 0, err
	}
	q := t.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	for {
		if err := cmp.Or(t.ended, q.err()); err != nil {
			return 0, err
		}
		if q.bytes == 0 || q.bytes+size <= maxWaiting {
			break
		}
		q.changed.Wait()
	}
	t.next++
	q.push(&Record{Tail: t, At: t.next, Rows: rows, size: size})
	return t.next, nil
}

// Put adds a write of the machine of copies. It neither waits nor refuses: the machine has bounds of its own, and
// other nodes have the record already. A write that comes after the end is never done.
func (t *Tail) Put(w *replication.Write) {
	var size int64
	for _, records := range [...][]replication.Record{w.Apply, w.Log} {
		for i := range records {
			size += replication.Size(records[i].Rows)
		}
	}
	q := t.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if t.ended == nil && !q.closed {
		t.next++
		q.push(&Record{Tail: t, At: t.next, Copy: w, size: int(size)})
	}
}

// Durable implements Log.
func (t *Tail) Durable() Position {
	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()
	return t.durable
}

// Close implements Log.
func (t *Tail) Close() {
	q := t.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	t.closed = true
	if q.tails[t.Place] == t {
		delete(q.tails, t.Place)
	}
}

// Await returns once the log is durable up to a position, or will never be.
func (t *Tail) Await(ctx context.Context, after Position) error { return t.await(ctx, after, false) }

// AwaitAvailable is Await, but fails with ErrUnavailable instead of waiting while the store refuses changes.
func (t *Tail) AwaitAvailable(ctx context.Context, after Position) error {
	return t.await(ctx, after, true)
}

func (t *Tail) await(ctx context.Context, after Position, failFast bool) error {
	q := t.queue
	q.mu.Lock()
	durable := t.ended == nil && !q.closed && t.durable >= after
	q.mu.Unlock()
	if durable { // as a rule: nothing to wait for
		return nil
	}
	wake := context.AfterFunc(ctx, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.changed.Broadcast()
	})
	defer wake()
	q.mu.Lock()
	defer q.mu.Unlock()
	for t.ended == nil && !q.closed && t.durable < after && ctx.Err() == nil {
		if err := q.err(); failFast && err != nil {
			return err
		}
		q.changed.Wait()
	}
	if t.ended != nil || ctx.Err() != nil {
		return cmp.Or(t.ended, ctx.Err())
	}
	if q.closed {
		return errClosed
	}
	return nil
}

// tell calls the owner's function; q.mu is not held.
func (t *Tail) tell(at Position, err error) {
	t.queue.mu.Lock()
	closed := t.closed
	t.queue.mu.Unlock()
	if !closed {
		t.told(at, err)
	}
}

// Ended says that the tail takes no more.
func (t *Tail) Ended() bool {
	t.queue.mu.Lock()
	defer t.queue.mu.Unlock()
	return t.ended != nil
}

// Wait blocks until records wait, the queue is closed, or stop returns true; Wake has it ask again. It reports whether
// one of the first two is the case, so that Take does not block.
func (q *Queue) Wait(stop func() bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.waiting) == 0 && !q.closed && !stop() {
		q.changed.Wait()
	}
	return len(q.waiting) > 0 || q.closed
}

// Take waits for records and gives the first ones. It gives none once the queue is closed and empty, or as soon as
// goOn says no; Wake has it ask again.
func (q *Queue) Take(goOn func() bool) []*Record {
	q.mu.Lock()
	defer q.mu.Unlock()
	for goOn() && len(q.waiting) == 0 && !q.closed {
		q.changed.Wait()
	}
	if !goOn() || len(q.waiting) == 0 {
		return nil
	}
	n, size := 0, 0
	for ; n < len(q.waiting) && (n == 0 || size+q.waiting[n].size <= maxBatch); n++ {
		size += q.waiting[n].size
	}
	records := slices.Clone(q.waiting[:n])
	clear(q.waiting[:n]) // the array may stay in use for long
	if q.waiting = q.waiting[n:]; len(q.waiting) == 0 {
		q.waiting = nil
	}
	return records
}

// Tails returns the open logs, in any order.
func (q *Queue) Tails() []*Tail {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.Collect(maps.Values(q.tails))
}

// Wake has whoever waits look again.
func (q *Queue) Wake() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.changed.Broadcast()
}

// Hand gives a log whose last record is at a position to its owner, and takes it from the one before.
func (q *Queue) Hand(t *Tail, at Position) {
	q.mu.Lock()
	former := q.tails[t.Place]
	if former != nil {
		former.ended = ErrFenced
	}
	t.next, t.durable = at, at
	if !t.closed {
		q.tails[t.Place] = t
	}
	q.changed.Broadcast()
	q.mu.Unlock()
	if former != nil {
		former.tell(0, ErrFenced)
	}
}

// Written says that records are durable. answers has the errors of orders that came to nothing.
func (q *Queue) Written(records []*Record, answers map[*Record]error) {
	last := map[*Tail]Position{}
	q.mu.Lock()
	for _, r := range records {
		q.bytes = max(q.bytes-r.size, 0) // Lose has let go of it, perhaps
		if r.Order == Write && r.Tail.ended == nil {
			r.Tail.durable = r.At
			last[r.Tail] = r.At
		}
	}
	q.changed.Broadcast()
	q.mu.Unlock()
	for _, r := range records {
		if r.told != nil {
			r.told <- answers[r]
		}
	}
	for t, at := range last { // unordered: each hears for itself
		t.tell(at, nil)
	}
}

// End has a log take no more, for a reason.
func (q *Queue) End(t *Tail, why error) {
	q.mu.Lock()
	first := t.ended == nil
	if first {
		t.ended = why
	}
	if q.tails[t.Place] == t {
		delete(q.tails, t.Place)
	}
	q.changed.Broadcast()
	q.mu.Unlock()
	if first {
		t.tell(0, why)
	}
}

// Lose ends all logs: nobody knows what has become of what waits. Nothing is taken until Refuse(Broken, nil).
func (q *Queue) Lose(why error) {
	q.mu.Lock()
	waiting, tails := q.waiting, q.tails
	q.refuses[Broken] = why
	q.publish()
	q.waiting, q.tails, q.bytes = nil, map[Place]*Tail{}, 0
	for _, t := range tails { // unordered: each is ended alone
		t.ended = ErrLost
	}
	q.changed.Broadcast()
	q.mu.Unlock()
	Reject(waiting, why)
	for _, t := range tails { // unordered: each hears for itself
		t.tell(0, ErrLost)
	}
}

// Reject answers the orders among records that will never be written. Lose tells the owners of the others.
func Reject(records []*Record, why error) {
	for _, r := range records {
		if r.told != nil {
			r.told <- why
		}
	}
}
