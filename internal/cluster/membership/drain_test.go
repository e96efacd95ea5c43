package membership

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/cluster/gossip"
	"github.com/droverhq/drover/internal/cluster/peers"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

type registeredSession struct{ Session }

func (registeredSession) Registered() (bool, sharding.Revision) { return true, sharding.Revision{} }

// idlePeers reply that they have no work left.
type idlePeers struct{}

func (idlePeers) Call(context.Context, sharding.Member, string, []byte) ([]byte, error) {
	return []byte{0}, nil
}

// oneShard is a type with one shard, whose record changes during the drain.
type oneShard struct {
	Regions
	record  protocol.ShardRecord
	onDrain func()
}

func (r *oneShard) Records(sharding.TypeName) (session.Records, sharding.Revision) {
	return session.Records{{r.record}}, sharding.Revision{}
}

func (r *oneShard) Drain(context.Context, bool) error {
	r.onDrain()
	return nil
}

func TestDrainReportsTheReplicasAtItsEnd(t *testing.T) {
	var members []gossip.Member
	var records []protocol.MemberRecord
	for _, name := range []sharding.NodeID{"a", "b"} {
		m := gossip.Member{Name: name, Status: gossip.Up, Info: gossip.Info{Incarnation: sharding.NewIncarnation()}}
		members = append(members, m)
		records = append(records, protocol.MemberRecord{
			Member: m.Identity(), Hosts: []sharding.TypeName{"t"},
			Info: protocol.NodeInfo{Store: sharding.NewIncarnation()},
		})
	}
	a, b := records[0], records[1]
	alone := &protocol.Copies{Set: []sharding.Incarnation{a.Info.Store}, Min: 1}
	both := &protocol.Copies{Set: []sharding.Incarnation{a.Info.Store, b.Info.Store}, Min: 1}
	waiting := func(c *protocol.Copies) protocol.ShardRecord {
		return protocol.ShardRecord{State: protocol.Waiting, Epoch: 1, Awaits: a.Info.Store, Copies: c}
	}
	moved := protocol.ShardRecord{State: protocol.Homed, Epoch: 2, Owner: b.Member, Copies: both}

	const warning, success = "the only replica of some shards", "every shard is handed off"
	for name, c := range map[string]struct {
		before     *protocol.Copies
		after      protocol.ShardRecord
		registered []protocol.MemberRecord
		want       string
	}{
		"the standby takes over":      {both, moved, records, success},
		"the standby catches up":      {alone, moved, records, success},
		"the standby is evicted":      {both, waiting(alone), records, warning},
		"the standby loses its lease": {both, waiting(both), records[:1], warning},
		"this node loses its lease":   {both, waiting(alone), records[1:], warning},
		"there is no standby":         {nil, waiting(nil), records, warning},
	} {
		t.Run(name, func(t *testing.T) {
			p := peers.New(a.Member)
			p.HearGossip(members)
			p.HearCoordinator(records)
			regions := &oneShard{
				record: protocol.ShardRecord{State: protocol.Homed, Epoch: 1, Owner: a.Member, Copies: c.before},
			}
			regions.onDrain = func() {
				regions.record = c.after
				p.HearCoordinator(c.registered)
			}
			var log strings.Builder
			d := Drainer{
				self: a.Member, types: []protocol.RegionInfo{{Type: "t", Persistence: protocol.PersistEmbedded}},
				peers: p, session: registeredSession{}, regions: regions, calls: idlePeers{},
				log: slog.New(slog.NewTextHandler(&log, nil)),
			}
			d.Drain(t.Context())
			assert.Contains(t, log.String(), c.want)
		})
	}
}
