package batcher

import (
	"sync"
	"sync/atomic"

	"github.com/droverhq/drover/internal/datamodel/contract"
)

// A turn may end the service's process, for example by using up its memory. That looks like an outage, after which the
// turn is tried again. So the turns of a call during which the service has stopped are suspects, and go alone until
// they are answered. One that stops the service several times in a row fails.

// crashes counts how often the service has stopped while a suspect was alone in its call.
// It is safe for concurrent use.
type crashes struct {
	any    atomic.Bool // counts is not empty
	mu     sync.Mutex
	counts map[suspect]int
}

// suspect is the first turn of an entity.
type suspect struct{ id, turn string }

const maxSuspects = 4096

func suspectOf(e *contract.Entity) suspect { return suspect{e.ID, e.Turns[0].Name()} }

func (c *crashes) suspects(e *contract.Entity) bool {
	if !c.any.Load() {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	_, found := c.counts[suspectOf(e)]
	return found
}

// note records a crash, and returns the count if the turn was alone.
func (c *crashes) note(e *contract.Entity, alone bool) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.counts == nil || len(c.counts) >= maxSuspects {
		c.counts = map[suspect]int{}
	}
	c.any.Store(true)
	s := suspectOf(e)
	count := c.counts[s]
	if !alone {
		c.counts[s] = count
		return 0
	}
	c.counts[s] = count + 1
	return count + 1
}

func (c *crashes) clear(e *contract.Entity) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.counts, suspectOf(e))
	c.any.Store(len(c.counts) > 0)
}
