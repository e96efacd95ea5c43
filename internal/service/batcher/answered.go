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
	if rel.lastUp.After(rel.lastAnswer) && len(rel.stall.entities) == 0 {
		return rel.lastUp
	}
	return rel.lastAnswer
}
