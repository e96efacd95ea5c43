package entity

import (
	"hash/maphash"
	"time"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/base/queue"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// This file describes a cell's messages to the pool's queue, and applies the grant with which a worker runs them.

var tenantSeed = maphash.MakeSeed()

// tenantOf returns the tenant of an ask: its entity's shard key or, if the type has none, its batch.
func (r *Runtime) tenantOf(entity string, ask uint64) admission.Tenant {
	if r.cfg.KeySeparator == "" {
		return admission.Tenant(queue.BatchOf(ask))
	}
	return admission.Tenant(maphash.String(tenantSeed, sharding.ShardKey(entity, r.cfg.KeySeparator)))
}

// workOf describes a message to the queue.
func (r *Runtime) workOf(d *protocol.Deliver) admission.Work {
	return admission.Work{Tenant: r.tenantOf(d.Entity, d.Ask), Timeout: timeLeft(d)}
}

// work describes the cell's messages to the queue, going by the youngest; c.mu is held.
func (c *cell) work() admission.Work {
	r, youngest, ask := c.shard.rt, c.mailbox.last, uint64(0)
	if youngest == nil && c.left() > 0 {
		youngest = c.taken
	}
	if youngest != nil && youngest.last().mode != wake {
		ask = youngest.last().ask
	}
	return admission.Work{Tenant: r.tenantOf(c.id, ask), Timeout: r.timeoutOf(youngest), Waited: true}
}

// timeoutOf returns the time that the last message of a chunk has left, or 0 if there is no limit or no chunk.
func (r *Runtime) timeoutOf(b *chunk) time.Duration {
	if b == nil || b.last().deadline == 0 {
		return 0
	}
	return max(b.last().deadline.Sub(admission.MillisOf(r.cfg.Now())), time.Millisecond)
}

// grantTurns decides how many messages may share a call of the service with the one that the worker has claimed.
func (c *cell) grantTurns(g *grant, x *call, now sharding.Instant) {
	left, limited := x.TimeLeft(now)
	if !limited {
		left = 0
	}
	pace := &admission.Pace{}
	if h := c.host(); h != nil {
		pace = h.Pace()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	messages := 1 + c.pending()
	if len(x.payload) > 0 && sharding.Format(x.payload[0]) == keeper.FormatBatch { // it may have several Sends
		messages++
	}
	turns, keepsUp := c.group().Turns(pace, messages, contract.MaxEntityTurns, left)
	c.taken.turns, c.taken.class = int16(turns), g.Class
	if keepsUp {
		c.backlog = admission.Backlog{}
	}
}
