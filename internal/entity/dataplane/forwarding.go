package dataplane

import (
	"context"
	"time"

	"github.com/droverhq/drover/internal/entity/region"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A former owner forwards a shard's backlog in one step, and that may be more than the send queue holds. These
// messages were accepted, so the step waits for the queue. That blocks the region, and is therefore bounded.
const (
	forwardWait    = 2 * time.Second  // of one step
	forwardBackoff = 10 * time.Second // without waiting, after a step's wait has timed out
)

const (
	forwardLinger = 5 * time.Second // how long a drain waits for messages to be forwarded
	forwardPoll   = 20 * time.Millisecond
)

// send queues the frame of a command.
func (s *shell) send(c *region.Transmit) error {
	err := s.p.cfg.Sender.SendData(c.To, s.frame)
	if err == nil || !isQueueFull(err) {
		return err
	}
	if s.waitUntil.IsZero() { // once a step has waited, the frames behind the backlog wait too
		if d, ok := c.Message.(*protocol.Deliver); !ok || d.Hops == 0 || time.Now().Before(s.backoffUntil) {
			return err
		}
		s.waitUntil = time.Now().Add(forwardWait)
	}
	for isQueueFull(err) && s.p.ctx.Err() == nil {
		if !time.Now().Before(s.waitUntil) {
			s.backoffUntil = time.Now().Add(forwardBackoff)
			break
		}
		time.Sleep(backlogRetry)
		err = s.p.cfg.Sender.SendData(c.To, s.frame)
	}
	return err
}

// awaitForwarding returns once the regions have queued what they forward. That may need a stream, or another owner.
func (p *Plane) awaitForwarding(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, forwardLinger)
	defer cancel()
	for _, s := range p.shells() {
		for s.hasToForward(ctx) {
			time.Sleep(forwardPoll)
		}
	}
}

// hasToForward asks the region, behind the events that it has got by now. It returns false once ctx has ended.
func (s *shell) hasToForward(ctx context.Context) bool {
	answer := make(chan bool, 1)
	if ctx.Err() != nil || !s.inbox.Put(regionItem{call: func() { answer <- s.region.HasToForward() }}) {
		return false
	}
	select {
	case has := <-answer:
		return has
	case <-ctx.Done():
		return false
	}
}

// hasSuccessor reports whether a node, which may be this one, can take a shard that is being handed off. If none can,
// the shard's backlog would wait in the buffer, and be lost when this node exits.
func (p *Plane) hasSuccessor(t protocol.RegionInfo, shard sharding.ShardID) (found bool) {
	p.call(func() {
		record := p.session.Record(t.Type, shard)
		found = record.HasSuccessor(t.Type, t.Persistence == protocol.PersistEmbedded, p.session.Members())
	})
	return found
}
