package batcher

import "time"

// Answered returns when the active code last answered any request, or zero. A module is always at hand.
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
	if rel.lastUp.After(rel.lastAnswer) {
		return rel.lastUp
	}
	return rel.lastAnswer
}
