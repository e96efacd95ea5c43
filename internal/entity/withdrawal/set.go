// Package withdrawal keeps the asks whose callers have gone, so that they are not started. It has no goroutine.
package withdrawal

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/droverhq/drover/sharding"
)

const (
	numParts = 256
	// partSize bounds a part. Together they cover more asks than a node's buffers hold by default.
	partSize = 512
)

// Set has the asks that were withdrawn. It is apart from the mailboxes, so an ask is found
// wherever it waits, and also if it arrives after its withdrawal. The types of a node share one. The zero value is
// empty, and its methods may be called from any goroutine.
type Set struct {
	parts   [numParts]part // by the number of the ask, which is random
	skipped atomic.Uint64
}

type part struct {
	size atomic.Int32 // len(until); while it is 0, an ask takes no lock

	mu    sync.Mutex
	until map[askID]sharding.Instant // when the ask has expired anyway
}

type askID struct {
	sender sharding.Incarnation
	number uint64
}

// Add withdraws an ask until its deadline. A full set forgets another ask, which may then be started.
func (w *Set) Add(sender sharding.Incarnation, ask uint64, until sharding.Instant) {
	p := &w.parts[ask%numParts]
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.until == nil {
		p.until = map[askID]sharding.Instant{}
	}
	if len(p.until) >= partSize {
		for id := range p.until { // unordered: any one will do
			delete(p.until, id)
			break
		}
	}
	p.until[askID{sender, ask}] = until
	p.size.Store(int32(len(p.until)))
}

// Take removes an ask, and reports whether it was withdrawn.
func (w *Set) Take(sender sharding.Incarnation, ask uint64) bool {
	return w.mayHave(ask) && w.find(askID{sender, ask}, true)
}

func (w *Set) mayHave(ask uint64) bool { return w.parts[ask%numParts].size.Load() > 0 }

func (w *Set) find(id askID, remove bool) bool {
	p := &w.parts[id.number%numParts]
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
func (w *Set) Sweep(now sharding.Instant) {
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
func (w *Set) Skipped() uint64 { return w.skipped.Load() }

// Has reports whether an ask was withdrawn. The set may be nil.
func (w *Set) Has(sender sharding.Incarnation, ask uint64) bool {
	return w != nil && w.mayHave(ask) && w.find(askID{sender, ask}, false)
}

// Skip removes an ask that is not started, and counts it.
func (w *Set) Skip(sender sharding.Incarnation, ask uint64) {
	w.Take(sender, ask)
	w.skipped.Add(1)
}
