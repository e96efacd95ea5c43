package dataplane

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/data/admission"
	"github.com/droverhq/drover/internal/data/entity"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// An owner refuses the asks that would wait too long, but by then they have been read and forwarded. So the caller's
// node remembers the wait that an owner has predicted for a type, and applies it itself for admission.HoldOff. It
// learns only from the asks of callers, and refuses only those.

// congestion is what a node has lately heard from the owners of one type's shards.
type congestion struct {
	until   atomic.Int64 // the sharding.Instant at which the last prediction expires
	refused atomic.Uint64

	mu     sync.Mutex
	owners map[sharding.NodeID]prediction
}

type prediction struct {
	wait  time.Duration
	until sharding.Instant
	err   error
}

// isOverload reports whether the text of a protocol.StatusUnavailable means overload.
func isOverload(text string) bool { return admission.IsRefusal(text) || text == entity.WhyFull }

// learn takes in the failure of a caller's ask. It may block.
func (s *shell) learn(shard sharding.ShardID, r *protocol.Reply, err error) {
	if r.Status != protocol.StatusUnavailable {
		return
	}
	wait := admission.TypeWait(string(r.Payload))
	if wait == 0 {
		return
	}
	owner, c, now := s.ownerOf(shard), &s.congestion, s.p.cfg.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if owner == "" || now < c.owners[owner].until { // asks that were already on their way must not prolong it
		return
	}
	if c.owners == nil || int64(now) >= c.until.Load() {
		c.owners = map[sharding.NodeID]prediction{}
	}
	until := now.Add(admission.HoldOff(wait))
	c.owners[owner] = prediction{wait, until, err}
	c.until.Store(max(c.until.Load(), int64(until)))
}

func (s *shell) ownerOf(shard sharding.ShardID) sharding.NodeID {
	r, err := s.p.Routes(s.typ)
	if err != nil || len(r.Records) == 0 || uint32(shard) >= r.Shards {
		return ""
	}
	size := len(r.Records[0])
	return r.Records[int(shard)/size][int(shard)%size].Owner.Node
}

// shed returns the error for a caller's ask that its owner would refuse, or nil.
func (s *shell) shed(now sharding.Instant, id string, deadline sharding.Instant) error {
	c := &s.congestion
	if int64(now) >= c.until.Load() {
		return nil
	}
	owner := s.ownerOf(s.shardOf(id))
	c.mu.Lock()
	p := c.owners[owner]
	c.mu.Unlock()
	if now >= p.until || !admission.Refuses(p.wait, deadline.Sub(now)) {
		return nil
	}
	c.refused.Add(1)
	s.p.counts.Asks.Add(1)
	s.latencies.Asks[outcomeUnavailable].Observe(0)
	return p.err
}

// Shed returns sharding.ErrOverloaded if a caller's ask with that timeout would be refused now, and counts it. It lets
// a server refuse a request before it reads the message.
func (p *Plane) Shed(t sharding.TypeName, id string, timeout time.Duration) error {
	s := p.shell(t)
	if s == nil || s.congestion.until.Load() == 0 {
		return nil
	}
	now := p.cfg.Now()
	return s.shed(now, id, p.deadline(now, timeout))
}
