package dataplane

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// An owner that loses a shard without a handoff drops the replies to the messages that it has begun. If it stays a
// member, nothing else ends those asks before their deadlines. It still forwards the messages that it has not begun,
// so the new owner gets revokedGrace to answer them.
const revokedGrace = 2 * time.Second

// endRevokedAsks runs on the session's goroutine.
func (p *Plane) endRevokedAsks(c session.ToRegion) {
	changed, ok := c.Event.(session.MapChanged)
	if !ok {
		return
	}
	chains := map[sharding.ShardID]sharding.Epoch{}
	for _, r := range changed.Records {
		if r.Chain > 1 && r.Granted > p.previousMap {
			chains[r.Shard] = r.Chain
		}
	}
	if len(chains) == 0 {
		return
	}
	time.AfterFunc(revokedGrace, func() {
		p.asks.LoseIf(func(w destination) bool { return w.typ == c.Type && w.epoch < chains[w.shard] }, protocol.Reply{
			Status: protocol.StatusUnknown, Payload: []byte("the shard was revoked from its owner before the reply"),
		})
	})
}

// endFailedOverAsks ends the asks that an unresponsive member has not answered, once their shards are fenced. Their
// callers can then retry in time for the new owner. It runs on the session's goroutine.
func (p *Plane) endFailedOverAsks(members []protocol.MemberRecord) {
	var suspects []sharding.Member
	for i := range members {
		if members[i].Conditions.Unresponsive() {
			suspects = append(suspects, members[i].Member)
		}
	}
	if len(suspects) == 0 {
		return
	}
	p.asks.LoseIf(func(w destination) bool {
		if !slices.Contains(suspects, w.to) {
			return false
		}
		record := p.session.Record(w.typ, w.shard)
		if record.Epoch > w.epoch {
			return record.Chain > w.epoch // otherwise it was handed off
		}
		return record.State != protocol.Homed && record.State != protocol.Moving
	}, protocol.Reply{Status: protocol.StatusUnknown, Payload: []byte("the shard's owner failed before it replied")})
}
