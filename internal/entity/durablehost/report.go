package durablehost

import (
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/droverhq/drover/sharding"
)

// No client waits for an entity's own work, so its failures are logged and counted.

func (h *Host) logger() *slog.Logger {
	return h.shard.Type.Logger.With("type", h.shard.Type.Name, "shard", h.shard.ID, "entity", h.mailbox.ID())
}

// warn logs a rate-limited warning. Warnings with the same text and key share one limit, and Pass
// reports whether that allows another.
func (h *Host) warn(text, key string, attrs ...any) {
	ok, suppressed := h.shard.Type.Warnings.Pass(text + key)
	if ok {
		h.logger().Warn(text, append(attrs, "repeated", suppressed)...)
	}
}

// reportFailures reports the failures of a turn. f may be nil.
func (h *Host) reportFailures(f *sharding.Failure, undelivered []sharding.Failure) {
	if f != nil {
		text, attrs := f.What+" was refused, and is not retried", []any{"name", f.Name}
		if f.To != "" {
			attrs = append(attrs, "to", f.To)
		}
		if f.Again != 0 {
			text, attrs = f.What+" has failed, and is tried again", append(attrs, "again_in", f.Again)
		}
		h.warn(text, "|"+f.Name, append(attrs, "tries", f.Tries, "error", f.Err)...)
	}
	if report := h.shard.Type.SendRefused; report != nil {
		for _, send := range undelivered {
			report(h.mailbox.ID(), send)
		}
	}
}

// reportStuck updates the entity's count of stuck work.
func (h *Host) reportStuck() {
	if n := h.keeper.Stuck(); n != int(h.stuck) {
		h.stuck = int32(n)
		h.shard.Type.stuck.set(h.shard, h.mailbox.ID(), n)
	}
}

// stuckWork counts the stuck work of a type's entities on this node, whether or not they are in memory. It is complete
// soon after a shard starts, because that wakes every entity with work that has exhausted its retries.
type stuckWork struct {
	mu      sync.Mutex
	byShard map[*Shard]map[string]int // by entity
}

func (t *stuckWork) get(s *Shard, id string) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byShard[s][id]
}

func (t *stuckWork) set(s *Shard, id string, n int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	entities := t.byShard[s]
	switch {
	case n == 0:
		delete(entities, id)
		if len(entities) == 0 {
			delete(t.byShard, s)
		}
	case entities != nil:
		entities[id] = n
	case s.Status.Ended():
	default:
		t.byShard[s] = map[string]int{id: n}
	}
}

// DropStuck forgets the stuck work of a shard that has ended.
func (s *Shard) DropStuck() {
	s.Type.stuck.mu.Lock()
	defer s.Type.stuck.mu.Unlock()
	delete(s.Type.stuck.byShard, s)
}

// DropMoved ends the subscriptions to the entities that have moved to a child shard, and forgets their stuck work.
func (s *Shard) DropMoved() {
	s.Log.Subscribers.EndMoved(s.Status.Serves)
	s.Type.stuck.mu.Lock()
	defer s.Type.stuck.mu.Unlock()
	maps.DeleteFunc(s.Type.stuck.byShard[s], func(id string, _ int) bool { return !s.Status.Serves(id) })
}

// StuckWork counts the alarms, Sends, effects and answers that keep failing, and the entities that have them.
func (t *Type) StuckWork() (work, entities int) {
	t.stuck.mu.Lock()
	defer t.stuck.mu.Unlock()
	for _, byEntity := range t.stuck.byShard { // unordered: only counts
		entities += len(byEntity)
		for _, n := range byEntity { // unordered: only counts
			work += n
		}
	}
	return work, entities
}

// StuckEntities returns the first ids above after, in order, of the entities that have stuck work.
func (t *Type) StuckEntities(after string, limit int) (ids []string) {
	t.stuck.mu.Lock()
	for _, byEntity := range t.stuck.byShard { // unordered: sorted below
		ids = slices.AppendSeq(ids, maps.Keys(byEntity))
	}
	t.stuck.mu.Unlock()
	ids = slices.DeleteFunc(ids, func(id string) bool { return id <= after })
	slices.Sort(ids)
	return ids[:min(len(ids), limit)]
}
