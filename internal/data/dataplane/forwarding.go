package dataplane

import (
	"slices"
	"time"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
	"github.com/droverhq/drover/sharding/region"
)

// A former owner forwards a shard's backlog in one step, and that may be more than the send queue holds. These
// messages were accepted, so the step waits for the queue. That blocks the region, and is therefore bounded.
const (
	forwardWait = 2 * time.Second  // of one step
	forwardRest = 10 * time.Second // without waiting, after a step has waited in vain
)

// send queues the frame of a command.
func (s *shell) send(c *region.Transmit) error {
	err := s.p.cfg.Sender.SendData(c.To, s.frame)
	if err == nil || !isQueueFull(err) {
		return err
	}
	if s.waitUntil.IsZero() { // once a step has waited, the frames behind the backlog wait too
		if d, ok := c.Message.(*protocol.Deliver); !ok || d.Hops == 0 || time.Now().Before(s.restUntil) {
			return err
		}
		s.waitUntil = time.Now().Add(forwardWait)
	}
	for isQueueFull(err) && s.p.ctx.Err() == nil {
		if !time.Now().Before(s.waitUntil) {
			s.restUntil = time.Now().Add(forwardRest)
			break
		}
		time.Sleep(backlogRetry)
		err = s.p.cfg.Sender.SendData(c.To, s.frame)
	}
	return err
}

// hasSuccessor reports whether a node, which may be this one, can take a shard that is being handed off. If none can,
// the shard's backlog would wait in the buffer, and be lost when this node exits.
func (p *Plane) hasSuccessor(t protocol.RegionInfo, shard sharding.ShardID) (found bool) {
	p.call(func() {
		home := p.session.Home(t.Type, shard)
		found = slices.ContainsFunc(p.session.Members(), func(m protocol.MemberRecord) bool {
			hasState := t.Persistence != protocol.PersistEmbedded || m.Member == home.Owner ||
				m.Member == home.Target || home.Copies.Has(m.Info.Store)
			return hasState && slices.Contains(m.Hosts, t.Type) && !m.Drains(t.Type)
		})
	})
	return found
}
