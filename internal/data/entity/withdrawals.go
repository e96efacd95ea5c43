package entity

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

const (
	withdrawalParts = 256
	// maxWithdrawals bounds a part. Together they cover more asks than a node's buffers hold by default.
	maxWithdrawals = 512
)

// Withdrawals is the set of the asks whose callers have gone. It is apart from the mailboxes, so an ask is found
// wherever it waits, and also if it arrives after its withdrawal. The types of a node share one. The zero value is
// empty, and its methods may be called from any goroutine.
type Withdrawals struct {
	parts   [withdrawalParts]withdrawalPart // by the number of the ask, which is random
	skipped atomic.Uint64
}

type withdrawalPart struct {
	size atomic.Int32 // len(until); while it is 0, an ask takes no lock

	mu    sync.Mutex
	until map[askID]sharding.Instant // when the ask has expired anyway
}

type askID struct {
	sender sharding.Incarnation
	number uint64
}

// Add withdraws an ask until its deadline. A full set forgets another ask, which may then be started.
func (w *Withdrawals) Add(sender sharding.Incarnation, ask uint64, until sharding.Instant) {
	p := &w.parts[ask%withdrawalParts]
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.until == nil {
		p.until = map[askID]sharding.Instant{}
	}
	if len(p.until) >= maxWithdrawals {
		for id := range p.until { // unordered: any one will do
			delete(p.until, id)
			break
		}
	}
	p.until[askID{sender, ask}] = until
	p.size.Store(int32(len(p.until)))
}

// Take removes an ask, and reports whether it was withdrawn.
func (w *Withdrawals) Take(sender sharding.Incarnation, ask uint64) bool {
	return w.mayHave(ask) && w.find(askID{sender, ask}, true)
}

func (w *Withdrawals) mayHave(ask uint64) bool { return w.parts[ask%withdrawalParts].size.Load() > 0 }

func (w *Withdrawals) find(id askID, remove bool) bool {
	p := &w.parts[id.number%withdrawalParts]
	p.mu.Lock()
	defer p.mu.Unlock()
	_, found := p.until[id]
	if found && remove {
		delete(p.until, id)
		p.size.Store(int32(len(p.until)))
	}
	return found
}

// Sweep forgets the asks whose deadlines have passed. Those had begun before they were withdrawn, or went elsewhere.
func (w *Withdrawals) Sweep(now sharding.Instant) {
	for i := range w.parts {
		p := &w.parts[i]
		p.mu.Lock()
		maps.DeleteFunc(p.until, func(_ askID, until sharding.Instant) bool { return until < now })
		if len(p.until) == 0 {
			p.until = nil
		}
		p.size.Store(int32(len(p.until)))
		p.mu.Unlock()
	}
}

// Skipped counts the asks that were not started because they were withdrawn.
func (w *Withdrawals) Skipped() uint64 { return w.skipped.Load() }

// withdrawn reports whether the message is an ask whose caller has gone.
func (x *call) withdrawn() bool {
	if x.mode != protocol.Ask && x.mode != protocol.Start {
		return false
	}
	w := x.cell.shard.rt.cfg.Withdrawals
	return w != nil && w.mayHave(x.ask) && w.find(askID{x.sender.Incarnation, x.ask}, false)
}

// skip ends a withdrawn ask that the worker has claimed. Nobody waits for a reply, and its key is not recorded.
func (c *cell) skip(x *call) {
	r := c.shard.rt
	r.cfg.Withdrawals.Take(x.sender.Incarnation, x.ask)
	r.cfg.Withdrawals.skipped.Add(1)
	r.left(1, x.size())
	x.end()
}
