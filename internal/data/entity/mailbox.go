package entity

import "github.com/droverhq/drover/sharding"

// bag holds calls in the order in which they came. It is never used again: who keeps the context of a message by
// mistake must not act on another one.
type bag struct {
	calls      []call
	next       *bag
	bytes      int              // of the calls
	slot       *slots           // that was passed to the cell while it waited with this bag; see admission
	arrived    sharding.Instant // of its first call; 0 unless it is sampled
	background bool             // the cell waits for a background slot
}

// mailbox is a queue of bags. The zero value is empty.
type mailbox struct {
	first, last     *bag
	messages, bytes int
}

// add gives the room for one more call, which the caller has to fill. Most entities have one message at a time, so the
// first bag has room for that alone. The next ones are larger, so that many messages take few allocations.
func (m *mailbox) add() *call {
	b := m.last
	switch {
	case b == nil:
		x := &struct {
			bag
			room [1]call
		}{}
		b, x.calls = &x.bag, x.room[:0]
		m.first, m.last = b, b
	case len(b.calls) == cap(b.calls):
		b = &bag{calls: make([]call, 0, min(4*cap(b.calls), largestBag))}
		m.last.next, m.last = b, b
	}
	m.messages++
	b.calls = b.calls[:len(b.calls)+1]
	return &b.calls[len(b.calls)-1]
}

const largestBag = 32

// charge counts the bytes of the call that was added last.
func (m *mailbox) charge(bytes int) {
	m.last.bytes += bytes
	m.bytes += bytes
}

// take takes the first bag out, if there is one.
func (m *mailbox) take() *bag {
	b := m.first
	if b == nil {
		return nil
	}
	if m.first = b.next; m.first == nil {
		m.last = nil
	}
	b.next = nil
	m.messages -= len(b.calls)
	m.bytes -= b.bytes
	return b
}
