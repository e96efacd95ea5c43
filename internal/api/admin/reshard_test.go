package admin

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
	"github.com/droverhq/drover/sharding/region"
)

// beforeSplits is a node whose last lease renewal named the version before splits.
type beforeSplits struct {
	Session
	ShardMap
	rpc.Transport
}

func (beforeSplits) Authority() region.Authority {
	return region.Authority{LeaseUntil: 1, Active: protocol.VersionOfSplits - 1}
}
func (beforeSplits) NumShards(sharding.TypeName) (uint32, error) { return 4, nil }
func (beforeSplits) SelfPeer() transport.Peer                    { return transport.Peer{} }

func reshardAPIWithLeader(reply string, err error) *reshardAPI {
	node, self := beforeSplits{}, sharding.Member{Node: "a"}
	calls := &rpc.Client{Self: self, Transport: node, Local: &rpc.Mux{}}
	calls.Leader = func() (sharding.Member, uint64) { return self, 1 }
	calls.Local.Handle(callReshard, func(context.Context, transport.Peer, []byte) ([]byte, error) {
		return []byte(reply), err
	})
	return &reshardAPI{cfg: &config.Config{}, session: node, shardMap: node, calls: calls}
}

func TestReshardDirectlyAfterActivation(t *testing.T) {
	dryRun, target := spec.ReshardRequest{Type: "t", DryRun: true}, spec.ReshardTarget{Type: "t"}
	a := reshardAPIWithLeader(`{"state":"running"}`, nil)
	_, err := a.reshard(t.Context(), dryRun)
	require.NoError(t, err)
	v, err := a.status(t.Context(), target)
	require.NoError(t, err)
	assert.Equal(t, spec.ReshardRunning, v.State)

	a = reshardAPIWithLeader("", &problem.Error{Kind: problem.BadRequest, Detail: "choose 8"})
	_, err = a.reshard(t.Context(), dryRun)
	assert.ErrorContains(t, err, "choose 8")
}

func TestReshardWithAnOlderLeader(t *testing.T) { synctest.Test(t, testReshardWithAnOlderLeader) }

func testReshardWithAnOlderLeader(t *testing.T) {
	a := reshardAPIWithLeader("", errors.New("this node does not know the call"))
	_, err := a.reshard(t.Context(), spec.ReshardRequest{Type: "t"})
	assert.ErrorContains(t, err, "needs cluster version")
	_, err = a.pause(t.Context(), spec.ReshardTarget{Type: "t"})
	assert.ErrorContains(t, err, "needs cluster version")
	v, err := a.status(t.Context(), spec.ReshardTarget{Type: "t"})
	require.NoError(t, err)
	assert.Equal(t, spec.ReshardIdle, v.State)
}
