package entity

import (
	"math"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A mailbox is a list of chunks. The worker takes a whole chunk, so that it rarely contends with senders for the lock,
// and then claims each message with cell.next. Whoever kills the shard claims the rest, which count as not begun.

// chunk holds messages in the order of their arrival. It is never reused, so that a handler which keeps the context of
// a message by mistake cannot act on another one.
type chunk struct {
	calls   []call
	next    *chunk
	bytes   int
	callers int32 // messages that are not background work
	// From the grant of the worker that runs it, if the type is a service.
	turns int16
	class admission.Class
}

const largestChunk = 32

func (b *chunk) last() *call { return &b.calls[len(b.calls)-1] }

// mailbox is a queue of chunks. The zero value is empty.
type mailbox struct {
	first, last       *chunk
	bytes             int
	messages, callers int32
}

// add returns the slot for one more message, which the caller fills. Most entities have one message at a time, so the
// first chunk has one slot. Later ones are larger, so that many messages take few allocations.
func (m *mailbox) add(bytes int, class admission.Class) *call {
	b := m.last
	switch {
	case b == nil:
		x := &struct {
			chunk
			slots [1]call
		}{}
		b, x.calls = &x.chunk, x.slots[:0]
		m.first, m.last = b, b
	case len(b.calls) == cap(b.calls):
		b = &chunk{calls: make([]call, 0, min(4*cap(b.calls), largestChunk))}
		m.last.next, m.last = b, b
	}
	m.messages++
	m.bytes, b.bytes = m.bytes+bytes, b.bytes+bytes
	if class != admission.Background {
		m.callers++
		b.callers++
	}
	b.calls = b.calls[:len(b.calls)+1]
	return &b.calls[len(b.calls)-1]
}

// take removes the first chunk, if there is one.
func (m *mailbox) take() *chunk {
	b := m.first
	if b == nil {
		return nil
	}
	if m.first = b.next; m.first == nil {
		m.last = nil
	}
	b.next = nil
	m.messages -= int32(len(b.calls))
	m.callers -= b.callers
	m.bytes -= b.bytes
	return b
}

// none is cell.next once all messages are claimed.
const none = math.MaxInt32 / 2

// push adds a message, or returns why it is refused; the shard's lock is held. The payload is kept, the deliver is not.
// If submit is true, the caller has to submit the cell.
func (c *cell) push(d *protocol.Deliver, sender *sharding.Member, now admission.Millis) (submit bool, refusal error) {
	rt, class := c.shard.rt, classOf(d.Payload)
	c.mu.Lock()
	defer c.mu.Unlock()
	messages, bytes := int(c.mailbox.messages), c.mailbox.bytes
	if messages > 0 && c.taken != nil {
		messages, bytes = messages+len(c.taken.calls), bytes+c.taken.bytes
	}
	if !rt.cfg.Room.Admits(messages, bytes, 0) { // the message has taken its room already
		rt.refusals.full.Add(1)
		return false, errMailboxFull
	}
	if refusal = c.refuse(d, class, now); refusal != nil {
		return false, refusal
	}
	c.mailbox.add(sizeOf(d), class).fill(c, d, sender, now)
	c.shard.stampArrival(c.mailbox.last)
	return c.added(class), nil
}

// poke adds a wake, unless one is waiting: each does all that is due, and an entity that is always due must not fill
// its own mailbox. The shard's lock is held.
func (c *cell) poke(at int64) (added bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.poked {
		return false
	}
	if c.poked = true; c.pending() == 0 {
		c.backlog = admission.Backlog{}
	}
	*c.mailbox.add(0, admission.Background) = call{cell: c, mode: wake, sender: &nobody, ask: uint64(at)}
	if c.added(admission.Background) {
		c.submit()
	}
	return true
}

// added counts a new message, and reports whether the caller has to submit the cell; c.mu is held.
func (c *cell) added(class admission.Class) (submit bool) {
	c.pushed++
	c.countArrival()
	if c.state == idle {
		c.enqueueAs(class)
		return true
	}
	c.promote(class)
	return false
}

// left counts the messages of taken that nobody has claimed. Any caller but the worker holds c.mu.
func (c *cell) left() int {
	if c.taken == nil {
		return 0
	}
	return len(c.taken.calls) - int(c.next.Load())
}

// pending counts the messages that have not started; c.mu is held.
func (c *cell) pending() int { return int(c.mailbox.messages) + max(c.left(), 0) }

// claimAll removes the messages that have not begun, and passes them to f in order; c.mu is held.
func (c *cell) claimAll(f func(*call)) {
	each := func(calls []call) {
		for i := range calls {
			f(&calls[i])
		}
	}
	if next := int(c.next.Swap(none)); c.taken != nil && next < len(c.taken.calls) {
		each(c.taken.calls[next:])
	}
	for b := c.takeChunk(); b != nil; b = c.takeChunk() {
		each(b.calls)
	}
}

// gather moves messages from the mailbox behind those that the worker has left, until they fill a call of a service;
// c.mu is held.
func (c *cell) gather() {
	left := max(c.left(), 0)
	if c.mailbox.first == nil || left >= contract.MaxEntityTurns || left == 0 && c.mailbox.first.next == nil {
		return
	}
	all := &chunk{calls: make([]call, 0, min(c.pending(), contract.MaxEntityTurns+largestChunk))}
	if left > 0 {
		all.calls = append(all.calls, c.taken.calls[c.next.Load():]...)
	}
	for c.mailbox.first != nil && len(all.calls) < contract.MaxEntityTurns {
		all.calls = append(all.calls, c.takeChunk().calls...)
	}
	for i := range all.calls {
		x := &all.calls[i]
		if all.bytes += x.size(); x.mode != wake && classOf(x.payload) != admission.Background {
			all.callers++
		}
	}
	c.taken = all
	c.next.Store(0)
}
