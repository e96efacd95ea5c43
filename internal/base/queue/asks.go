package queue

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/droverhq/drover/sharding"
)

// Asks wait for replies of type R. W tells the way of one apart, see Note. Its methods may be called from any
// goroutine. The zero value has none.
type Asks[R, W any] struct {
	parts [numParts]part[R, W]
	count atomic.Int64
}

// numParts is into how many parts the asks are divided by their numbers, so that those who ask and those who answer at
// the same time seldom wait for one another.
const numParts = 64

type part[R, W any] struct {
	mu      sync.Mutex
	waiting map[uint64]ask[R, W]
	closed  bool
}

// ask should have at most 128 bytes, because a map allocates larger values one by one.
type ask[R, W any] struct {
	reply chan R
	to    Receiver[R]     // in place of reply, see BeginFor
	of    sharding.Member // zero: anybody
	index int32
	lost  bool // by Lose: reply holds what it said
	noted bool // note is set
	note  W    // see Note
}

// Receiver takes the replies to many asks, each with the index that it was begun with. ok is false after FailAll.
// Receive must not block, or call a method of Asks.
type Receiver[R any] interface {
	Receive(index int, r R, ok bool)
}

func (one *ask[R, W]) end(r R) {
	if one.to != nil {
		one.to.Receive(int(one.index), r, true)
		return
	}
	one.reply <- r
}

func (one *ask[R, W]) fail() {
	if one.to != nil {
		var none R
		one.to.Receive(int(one.index), none, false)
		return
	}
	close(one.reply)
}

func (a *Asks[R, W]) part(id uint64) *part[R, W] { return &a.parts[id%numParts] }

// Begin gives an ask a number that only those who get to see the ask know: who answers need not be who was asked, so
// nobody can tell whose the reply has to be. The channel gets the reply, or is closed by FailAll; it is closed already
// after that.
func (a *Asks[R, W]) Begin() (uint64, <-chan R) {
	ch := make(chan R, 1)
	return a.BeginOn(ch), ch
}

// BeginOn is Begin with a channel of the caller's, which is empty and has room for one reply. Once that has come the
// channel may serve another ask, unless Lose is used. After Forget it may not: a reply may be on its way into it.
func (a *Asks[R, W]) BeginOn(ch chan R) uint64 { return a.number(ask[R, W]{reply: ch}, 0) }

// BeginFor is Begin with a receiver in place of a channel. Of and Lose do not apply to such an ask.
func (a *Asks[R, W]) BeginFor(to Receiver[R], index int, batch Batch) uint64 {
	return a.number(ask[R, W]{to: to, index: int32(index)}, batch)
}

// Batch identifies asks that were made together; 0 is none. It is the upper 24 bits of their numbers, of which the
// highest is set. So an owner can queue them as one, and older nodes pass it on. The other 40 bits stay random.
type Batch uint64

const batchFlag, batchBits = 1 << 63, 1<<64 - 1<<40

// NewBatch returns a random Batch.
func NewBatch() Batch { return Batch(rand.Uint64()&batchBits | batchFlag) }

// BatchOf returns the Batch of an ask.
func BatchOf(number uint64) Batch {
	if number&batchFlag == 0 {
		return 0
	}
	return Batch(number & batchBits)
}

func (a *Asks[R, W]) number(one ask[R, W], batch Batch) uint64 {
	for {
		id := rand.Uint64() &^ batchFlag
		if batch != 0 {
			id = id&^batchBits | uint64(batch)
		}
		if id != 0 && a.begin(id, one) {
			return id
		}
	}
}

func (a *Asks[R, W]) begin(id uint64, one ask[R, W]) bool {
	p := a.part(id)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		one.fail()
		return true
	}
	if _, taken := p.waiting[id]; taken {
		return false
	}
	if p.waiting == nil {
		p.waiting = map[uint64]ask[R, W]{}
	}
	p.waiting[id] = one
	a.count.Add(1)
	return true
}

// Of notes which node is asked, for Lose. One that was noted before has surely not got the ask: that it was lost
// counts no more.
func (a *Asks[R, W]) Of(id uint64, m sharding.Member) {
	p := a.part(id)
	p.mu.Lock()
	defer p.mu.Unlock()
	if one, waits := p.waiting[id]; waits {
		if one.lost {
			select {
			case <-one.reply:
			default:
			}
		}
		p.waiting[id] = ask[R, W]{reply: one.reply, of: m}
	}
}

// Note keeps with an ask that is under way what tells its way apart, for LoseIf.
func (a *Asks[R, W]) Note(id uint64, way W) {
	p := a.part(id)
	p.mu.Lock()
	defer p.mu.Unlock()
	if one, waits := p.waiting[id]; waits {
		one.noted, one.note = true, way
		p.waiting[id] = one
	}
}

// LoseIf ends asks with a reply that nobody gave: those that have a Note of which lost says that no answer can come.
func (a *Asks[R, W]) LoseIf(lost func(way W) bool, r R) {
	a.each(func(p *part[R, W], id uint64, one ask[R, W]) {
		if one.noted && !one.lost && lost(one.note) {
			a.drop(p, id)
			one.end(r)
		}
	})
}

// Lose hands a reply to all who wait for a node that will give none. Who has it forgets his ask, or asks another node.
func (a *Asks[R, W]) Lose(m sharding.Member, r R) {
	a.each(func(p *part[R, W], id uint64, one ask[R, W]) {
		if one.of == m && !one.lost {
			one.lost = true
			p.waiting[id] = one
			one.reply <- r
		}
	})
}

// each calls f for every ask, with its part locked.
func (a *Asks[R, W]) each(f func(*part[R, W], uint64, ask[R, W])) {
	for i := range a.parts {
		p := &a.parts[i]
		p.mu.Lock()
		for id, one := range p.waiting { // unordered: each by itself
			f(p, id, one)
		}
		p.mu.Unlock()
	}
}

// drop forgets an ask that waits; its part is locked.
func (a *Asks[R, W]) drop(p *part[R, W], id uint64) {
	delete(p.waiting, id)
	a.count.Add(-1)
}

// End hands a reply to whoever waits; a second one, or one that comes too late, is nobody's.
func (a *Asks[R, W]) End(id uint64, r R) {
	if one, waits := a.take(id); waits && !one.lost {
		one.end(r)
	}
}

// Forget gives an ask up, and reports whether it still waited for its reply.
func (a *Asks[R, W]) Forget(id uint64) (waited bool) {
	_, waited = a.take(id)
	return waited
}

// Abandon is Forget that also returns the ask's Note, which is zero if it has none.
func (a *Asks[R, W]) Abandon(id uint64) (way W, waited bool) {
	one, waited := a.take(id)
	return one.note, waited
}

func (a *Asks[R, W]) take(id uint64) (one ask[R, W], waits bool) {
	p := a.part(id)
	p.mu.Lock()
	defer p.mu.Unlock()
	if one, waits = p.waiting[id]; waits {
		a.drop(p, id)
	}
	return one, waits
}

// Len counts those that wait.
func (a *Asks[R, W]) Len() int { return int(a.count.Load()) }

// FailAll ends all asks, those to come too.
func (a *Asks[R, W]) FailAll() {
	for i := range a.parts {
		p := &a.parts[i]
		p.mu.Lock()
		p.closed = true
		for id, one := range p.waiting { // unordered: each by itself
			a.drop(p, id)
			one.fail()
		}
		p.mu.Unlock()
	}
}
