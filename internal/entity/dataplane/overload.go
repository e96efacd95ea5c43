package dataplane

import (
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// An owner refuses the asks that would wait too long, but by then they have been read and forwarded. So the caller's
// node keeps an admission.Throttle for each owner that has refused asks for a type. It learns only from the asks of
// callers, and refuses only those.

// congestion is what a node has lately heard from the owners of one type's shards.
type congestion struct {
	active  atomic.Bool // owners is not empty
	refused atomic.Uint64

	mu     sync.Mutex
	owners map[sharding.NodeID]*throttle
}

type throttle struct {
	admission.Throttle
	err error // the owner's latest refusal
}

// noteRefusal records the failure of a caller's ask. It may block.
func (s *shell) noteRefusal(shard sharding.ShardID, timeout time.Duration, r *protocol.Reply, err error) {
	if r.Status != protocol.StatusUnavailable || reason.Code(r.Reason) != reason.Overloaded || r.Wait == 0 {
		return
	}
	owner, c, now := s.ownerOf(shard), &s.congestion, s.p.cfg.Now()
	if owner == "" {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.owners == nil {
		c.owners = map[sharding.NodeID]*throttle{}
	}
	if c.owners[owner] == nil {
		c.owners[owner] = &throttle{}
	}
	c.owners[owner].Refused(now, time.Duration(r.Wait)*time.Millisecond, timeout)
	c.owners[owner].err = err
	c.active.Store(true)
}

func (s *shell) ownerOf(shard sharding.ShardID) sharding.NodeID {
	r, err := s.p.Routes(s.typ)
	if err != nil || len(r.Records) == 0 || uint32(shard) >= r.Shards {
		return ""
	}
	size := len(r.Records[0])
	return r.Records[int(shard)/size][int(shard)%size].Owner.Node
}

// shed returns the error for a caller's ask that is not forwarded, or nil. With forward, an ask that passes is counted
// as forwarded.
func (s *shell) shed(now sharding.Instant, id string, deadline sharding.Instant, forward bool) error {
	c := &s.congestion
	if !c.active.Load() {
		return nil
	}
	owner, left := s.ownerOf(s.shardOf(id)), deadline.Sub(now)
	c.mu.Lock()
	defer c.mu.Unlock()
	t := c.owners[owner]
	switch {
	case t == nil || !t.Active(now):
		maps.DeleteFunc(c.owners, func(_ sharding.NodeID, t *throttle) bool { return !t.Active(now) })
		c.active.Store(len(c.owners) > 0)
		return nil
	case t.Admits(now, left):
		if forward {
			t.Forward(now, left)
		}
		return nil
	}
	c.refused.Add(1)
	s.p.counts.Asks.Add(1)
	s.latencies.Asks[outcomeUnavailable].Observe(0)
	return t.err
}

// Shed returns sharding.ErrOverloaded if a caller's ask with that timeout would be refused now, and counts it. It lets
// a server refuse a request before it reads the message.
func (p *Plane) Shed(t sharding.TypeName, id string, timeout time.Duration) error {
	s := p.shell(t)
	if s == nil || !s.congestion.active.Load() {
		return nil
	}
	now := p.cfg.Now()
	return s.shed(now, id, p.deadline(now, timeout), false)
}
