package node

import (
	"context"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/entity/listing"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/service/deploy"
	"github.com/droverhq/drover/sharding"
)

// deployCluster gives the deployment of services its view of the cluster.
type deployCluster struct {
	*swapCluster
	self sharding.Member
}

var _ deploy.Cluster = deployCluster{}

func (c deployCluster) LeaseTTL() time.Duration { return c.data.Authority().Timeout }

func (c deployCluster) Up() []protocol.MemberRecord {
	return slices.DeleteFunc(slices.Clone(c.peers.Registered()), func(m protocol.MemberRecord) bool {
		return m.Member != c.self && !c.peers.IsUp(m.Member)
	})
}

func (c deployCluster) AskLeader(ctx context.Context, method string, body []byte) ([]byte, error) {
	policy := rpc.Policy{Check: "drover service list"}
	if method == deploy.CallRead {
		policy = rpc.Read
	}
	return c.calls.CallLeader(ctx, method, body, policy)
}

func (c deployCluster) SampleStates(ctx context.Context, t sharding.TypeName, n int) (deploy.States, error) {
	return listing.SampleStates(ctx, listing.NewReader(c.data, c.calls).ListEntities, listing.Query{Type: t}, n)
}

func (c deployCluster) CountStates(ctx context.Context, t sharding.TypeName) (deploy.StateCounts, error) {
	return listing.CountVersions(ctx, listing.NewReader(c.data, c.calls).ListEntities, listing.Query{Type: t})
}
