package entity

import (
	"slices"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// An entity's Tells leave in the order of its turns, each once its turn is committed. The gate calls back on several
// goroutines and in no fixed order. So outputs wait in a queue of the entity, which one goroutine at a time releases.

// heldOutput is what one outcome sends and starts.
type heldOutput struct {
	at        journal.Position
	committed bool
	tells     []sharding.Tell
	starts    []sharding.Start
}

// hold releases what the entity sends and starts, once all that it has written is committed.
func (k *keeping) hold(out sharding.Outcome) {
	if len(out.Tells)+len(out.Start) == 0 {
		return
	}
	at := k.last
	k.mu.Lock()
	// An entity that was loaded again does not know which attempts are under way, or have ended.
	out.Start = slices.DeleteFunc(out.Start, func(s sharding.Start) bool { return !k.claim(s.Number) })
	k.held = append(k.held, heldOutput{at: at, tells: out.Tells, starts: out.Start})
	k.mu.Unlock()
	k.storage.AfterCommit(at, func(lost error) {
		if lost == nil { // otherwise the shard restarts, and with it whatever was committed
			k.release(at)
		}
	})
}

// claim notes an attempt, and returns false if its number has one already; k.mu is held.
func (k *keeping) claim(number uint64) bool {
	if _, has := k.started[number]; has {
		return false
	}
	if k.started == nil {
		k.started = map[uint64]started{}
	}
	k.started[number] = started{}
	return true
}

// forget undoes claim.
func (k *keeping) forget(number uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if delete(k.started, number); len(k.started) == 0 {
		k.started = nil
	}
}

func (k *keeping) release(upTo journal.Position) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for i := 0; i < len(k.held) && k.held[i].at <= upTo; i++ {
		k.held[i].committed = true
	}
	if k.releasing {
		return
	}
	k.releasing = true
	for len(k.held) > 0 && k.held[0].committed {
		next := k.held[0]
		k.held[0] = heldOutput{}
		k.held = k.held[1:]
		k.mu.Unlock()
		k.send(next)
		k.mu.Lock()
	}
	k.releasing = false
}

func (k *keeping) send(o heldOutput) {
	for _, t := range o.tells {
		if err := k.cell.shard.rt.tell(t); err != nil {
			k.cell.logger().Warn("a message of an entity was not sent", "to", t.Type, "id", t.ID, "error", err)
		}
	}
	for _, s := range o.starts {
		go k.start(s)
	}
}
