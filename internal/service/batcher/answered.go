package batcher

import "time"

// Answered returns when the active code last answered any request, or zero. Descriptions do not count while turns
// fail. A module is always at hand.
func (b *Batcher) Answered() time.Time {
	rel := b.active.Load()
	if rel == nil {
		return time.Time{}
	}
	if rel.target.Module {
		return time.Now()
	}
	rel.mu.Lock()
	defer rel.mu.Unlock()
	described := rel.lastUp
	if !rel.stall.described.IsZero() {
		described = rel.stall.described
	}
	if described.After(rel.lastAnswer) {
		return described
	}
	return rel.lastAnswer
}
