package dataplane

import (
	"time"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
	"github.com/droverhq/drover/sharding/region"
)

// An owner that loses a shard without a handoff drops the replies to the messages that it has begun. If it stays a
// member, nothing else ends those asks before their deadlines. It still forwards the messages that it has not begun,
// so the new owner gets revokedGrace to answer them.
const revokedGrace = 2 * time.Second

// endRevokedAsks runs on the session's goroutine.
func (p *Plane) endRevokedAsks(c region.ToRegion) {
	changed, ok := c.Event.(region.MapChanged)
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
		p.asks.LoseIf(func(w way) bool { return w.typ == c.Type && w.epoch < chains[w.shard] }, protocol.Reply{
			Status: protocol.StatusUnknown, Payload: []byte("the shard was revoked from its owner before the reply"),
		})
	})
}
