package node

import (
	"context"
	"slices"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/entityadmin"
	"github.com/droverhq/drover/internal/transport"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// EntityAdmin implements httpapi.Node.
func (a api) EntityAdmin() entityadmin.Admin { return entityadmin.Admin{Cluster: adminCluster(a)} }

// adminCluster implements entityadmin.Cluster.
type adminCluster struct{ n *Node }

func (c adminCluster) Ask(ctx context.Context, to entityadmin.Key, payload []byte) ([]byte, error) {
	return c.n.data.Ask(ctx, to.Type, to.ID, payload, protocol.Command{})
}

func (c adminCluster) Joined() bool {
	isSelf := func(m protocol.MemberRecord) bool { return m.Member == c.n.self }
	return slices.ContainsFunc(c.n.peers.Registered(), isSelf)
}

func (c adminCluster) Upgraded() bool {
	return c.n.data.Authority().Active >= protocol.VersionOfDelivery
}

func (c adminCluster) Hosts(t sharding.TypeName) (hosts []sharding.Member, waiting map[sharding.NodeID]int) {
	for _, m := range c.n.peers.Registered() {
		if slices.Contains(m.Hosts, t) {
			hosts = append(hosts, m.Member)
		}
	}
	waiting = map[sharding.NodeID]int{}
	shards, _ := c.n.data.Records(t)
	for s := range homes(shards) {
		if s.State == protocol.Waiting {
			waiting[whereIs(*s)]++
		}
	}
	return hosts, waiting
}

func (c adminCluster) Summary(ctx context.Context, of sharding.Member, q entityadmin.Query) (
	s entityadmin.Summary, err error,
) {
	body, err := cbor.Marshal(q)
	if err == nil {
		body, err = c.n.callMember(ctx, of, callStuck, body)
	}
	if err == nil {
		err = callDecoding.Unmarshal(body, &s)
	}
	return s, err
}

func (n *Node) serveStuck(_ context.Context, _ transport.Peer, q entityadmin.Query) ([]byte, error) {
	return cbor.Marshal(entityadmin.Summarize(n.data, q))
}
