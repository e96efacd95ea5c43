package entity

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/sharding"
)

// maxLeasePoll is the longest interval between two checks of Handle.Wait.
const maxLeasePoll = 16 * time.Millisecond

var errLeaseLost = fmt.Errorf("%w: the entity has moved", sharding.ErrUnavailable)

// Handle is for an entity's work outside of its messages. It is the sharding.Lease that sharding.LeaseOf returns.
type Handle struct{ cell *cell }

// Held implements sharding.Lease.
func (h Handle) Held() bool {
	s := h.cell.shard
	return s.mayServe(s.rt.cfg.Now()) && !h.lost()
}

func (h Handle) lost() bool { return h.cell.shard.killed.Load() || !h.cell.shard.Serves(h.cell.id) }

// Wait implements sharding.Lease.
func (h Handle) Wait(ctx context.Context) error {
	for poll := time.Millisecond; !h.Held(); poll = min(2*poll, maxLeasePoll) {
		if h.lost() {
			return errLeaseLost
		}
		if err := wait.For(ctx, poll); err != nil {
			return err
		}
	}
	return nil
}

// Leaving reports whether the entity's shard stops.
func (h Handle) Leaving() bool { return h.cell.shard.Leaving() }

// Splitting reports whether a split waits for the entity to stop.
func (h Handle) Splitting() bool { return h.cell.frozen() == stopped }

// Context returns a context that ends when the shard has stopped or was killed.
func (h Handle) Context() context.Context { return h.cell.shard.ctx }

// Count adds a message that has bypassed the mailbox to the load of the entity and of its shard.
func (h Handle) Count() {
	s := h.cell.shard
	s.count.Add(1)
	if mask := s.rt.meter.hot.Mask(); rand.Uint32()&mask == 0 {
		s.rt.meter.addHot(h.cell, float64(mask)+1)
	}
}

// AddConnections changes the shard's number of open connections.
func (h Handle) AddConnections(n int) { h.cell.shard.connections.Add(int64(n)) }

// AddSent adds to the bytes that the shard has sent to clients.
func (h Handle) AddSent(bytes int) { h.cell.shard.sent.Add(int64(bytes)) }

// Touch restarts the entity's idle time.
func (h Handle) Touch() { h.cell.last.Store(int64(h.cell.shard.rt.cfg.Now())) }
