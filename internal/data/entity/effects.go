package entity

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"sync"
	"time"

	"github.com/droverhq/drover/sharding"
)

// An effect runs outside of its entity. Meanwhile the shard may leave the node and come back. The entity then starts
// the effect again, while the first attempt may still run if it ignores its context. So the second waits for it.

// effects are those at work on this node, of one type.
type effects struct {
	mu     sync.Mutex
	atWork map[effect]*try
}

type effect struct {
	entity string
	number uint64
}

// try is one try of an effect.
type try struct {
	by    *keeping // hears how it ends
	start sharding.Start
	next  *try // waits for this one to return; nil: none does
}

// begin says whether a try may begin now. If not, it waits for the one at work.
func (f *effects) begin(t *try) bool {
	of := effect{t.by.cell.id, t.start.Number}
	f.mu.Lock()
	defer f.mu.Unlock()
	now := f.atWork[of]
	if now == nil {
		if f.atWork == nil {
			f.atWork = map[effect]*try{}
		}
		f.atWork[of] = t
		return true
	}
	if now.next != nil {
		now.next.by.forget(of.number)
	}
	now.next = t
	return false
}

// end takes out a try that has returned, and gives the one that has waited for it.
func (f *effects) end(t *try) (next *try) {
	of := effect{t.by.cell.id, t.start.Number}
	f.mu.Lock()
	defer f.mu.Unlock()
	if t.next == nil {
		delete(f.atWork, of)
	} else {
		f.atWork[of] = t.next
	}
	return t.next
}

// shedPause is the least time before Sends are repeated that an overloaded receiver has refused. They count as in
// flight meanwhile, which bounds the rate of an entity's retries.
const shedPause = time.Second

// start does what the entity has started, and tells it how that ended.
func (k *keeping) start(s sharding.Start) {
	if s.Effect == "" {
		ended := k.do(s)
		if errors.Is(ended.Err, sharding.ErrOverloaded) { // the entity repeats it as soon as it hears this
			_ = sleep(k.cell.shard.ctx, shedPause+rand.N(shedPause)) // if the shard has ended, nobody hears it
		}
		k.hear(ended)
		return
	}
	t := &try{by: k, start: s}
	if !k.cell.shard.rt.effects.begin(t) {
		return
	}
	for t != nil {
		ended := t.by.do(t.start)
		next := k.cell.shard.rt.effects.end(t) // first: once the entity has heard the end it may start the next try
		t.by.hear(ended)
		t = next
	}
}

func (k *keeping) do(s sharding.Start) *sharding.Ended {
	ended := &sharding.Ended{Number: s.Number}
	ctx := k.cell.shard.ctx
	if ended.Err = ctx.Err(); ended.Err != nil {
		return ended // another node may have the entity, and do it
	}
	if s.Effect != "" && k.cell.shard.rt.cfg.Service != nil { // a service times its effects itself
		var done func() bool
		ctx, done = k.flightContext(s.Number)
		defer done()
	} else if s.Effect != "" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		defer cancel()
		k.onCancel(s.Number, cancel)
		defer k.cell.watch(s).Stop()
	}
	if ended.Err = ctx.Err(); ended.Err != nil { // the entity has cancelled it
		return ended
	}
	func() {
		defer func() {
			if p := recover(); p != nil {
				k.Panicked(p, debug.Stack())
				ended.Reply, ended.Err = nil, fmt.Errorf("panic: %v", p)
			}
		}()
		ended.Reply, ended.Err = s.Do(ctx, k.cell.shard.rt.cfg.System)
	}()
	return ended
}

func (k *keeping) hear(ended *sharding.Ended) {
	k.mu.Lock()
	if k.endFlight(ended) {
		k.mu.Unlock()
		return
	}
	k.ended = append(k.ended, ended)
	k.mu.Unlock()
	k.cell.shard.wake(k.cell.id, 0)
}
