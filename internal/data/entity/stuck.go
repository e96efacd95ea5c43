package entity

import (
	"maps"
	"slices"
	"sync"

	"github.com/droverhq/drover/internal/data/keeper"
)

// stuck counts the stuck work of a type's entities on this node, whether or not they are in memory. It is complete
// soon after a shard starts, because that wakes every entity with parked work.
type stuck struct {
	mu      sync.Mutex
	byShard map[*shard]map[string]int // by entity
}

// reportStuck updates the entity's count.
func (k *keeping) reportStuck() {
	e, ok := k.keeper.(keeper.Keeper)
	if !ok {
		return
	}
	if n := e.Stuck(); n != int(k.stuck) {
		k.stuck = int32(n)
		k.cell.shard.rt.stuck.set(k.cell.shard, k.cell.id, n)
	}
}

func (t *stuck) get(s *shard, id string) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byShard[s][id]
}

func (t *stuck) set(s *shard, id string, n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	entities := t.byShard[s]
	switch {
	case n == 0:
		if delete(entities, id); len(entities) == 0 {
			delete(t.byShard, s)
		}
	case entities != nil:
		entities[id] = n
	case s.killed.Load():
	case t.byShard == nil:
		t.byShard = map[*shard]map[string]int{s: {id: n}}
	default:
		t.byShard[s] = map[string]int{id: n}
	}
}

// drop forgets a shard that has left.
func (t *stuck) drop(s *shard) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.byShard, s)
}

func (t *stuck) dropDeparted(s *shard) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.byShard[s], func(id string, _ int) bool { return !s.serves(id) })
}

// StuckWork counts the alarms, Sends, effects and answers that keep failing, and the entities that have them.
func (r *Runtime) StuckWork() (work, entities int) {
	r.stuck.mu.Lock()
	defer r.stuck.mu.Unlock()
	for _, byEntity := range r.stuck.byShard { // unordered: only counts
		entities += len(byEntity)
		for _, n := range byEntity { // unordered: only counts
			work += n
		}
	}
	return work, entities
}

// StuckEntities returns the first ids above after, in order, of the entities that have stuck work.
func (r *Runtime) StuckEntities(after string, limit int) (ids []string) {
	r.stuck.mu.Lock()
	for _, byEntity := range r.stuck.byShard { // unordered: sorted below
		ids = slices.AppendSeq(ids, maps.Keys(byEntity))
	}
	r.stuck.mu.Unlock()
	ids = slices.DeleteFunc(ids, func(id string) bool { return id <= after })
	slices.Sort(ids)
	return ids[:min(len(ids), limit)]
}
