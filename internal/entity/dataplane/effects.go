package dataplane

import (
	"context"
	"time"
)

const effectsPoll = 50 * time.Millisecond

// FinishEffects stops sending effects to services, for a shutdown, and waits for those that are running. Commands go
// on. It returns how many are left when ctx ends.
func (p *Plane) FinishEffects(ctx context.Context) (running int) {
	for {
		running = 0
		for _, s := range p.shells() {
			if s.runtime != nil {
				running += s.runtime.StopEffects()
			}
		}
		if running == 0 {
			return 0
		}
		select {
		case <-time.After(effectsPoll):
		case <-ctx.Done():
			return running
		}
	}
}
