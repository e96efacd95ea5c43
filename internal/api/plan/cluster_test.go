package plan

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"math/big"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/strategy/runner"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/strategies"
)

const (
	shardBytes = 10 << 20
	shardRate  = 10
)

// cluster describes nodes n0, n1, … that are dealt to the zones z0, z1 and z2. The first three vote.
type cluster struct {
	nodes, shards    int
	standby, minimum uint8
	inMemory         bool
	onDemand         bool
	used             int    // shards that have an owner from the start
	strategy         string // default: leastshard
	diskFree, cpu    uint64
}

func newTrial(t testing.TB) *runner.Trial {
	return runner.NewTrial(t.Context(), nil,
		func(context.Context, sharding.TypeName, digest.Digest) ([]byte, error) { return nil, fs.ErrNotExist })
}

// simulate starts the cluster from an empty log, and lets it settle.
func (c cluster) simulate(t testing.TB) *simulation {
	module, _, _ := strategies.Builtin(cmp.Or(c.strategy, "leastshard"))
	region := protocol.RegionInfo{
		Type: "kv", NumShards: uint32(c.shards), Hosts: true, Place: "eager", Standby: c.standby,
		MinReplicas: c.minimum, Strategy: protocol.StrategySpec{Digest: digest.Of(module)},
	}
	if c.onDemand {
		region.Place = "on_demand"
	}
	if !c.inMemory {
		region.Persistence = protocol.PersistEmbedded
	}
	state := coordinator.NewState(coordinator.Mutations{})
	apply := func(e protocol.Entry) { require.Empty(t, state.Apply(state.Index()+1, 0, &e).Detail) }
	apply(protocol.Entry{Kind: protocol.KindCreateCluster, Now: 1e12, CreateCluster: &protocol.CreateCluster{
		ClusterID: sharding.Incarnation{1}, Version: protocol.Version, Settings: protocol.Settings{LeaseTTL: 5000},
	}})
	leader := &coordinator.Capture{Loads: map[sharding.TypeName][]coordinator.CapturedLoad{}}
	for k := range c.nodes {
		sum := sha256.Sum256(big.NewInt(int64(k)).FillBytes(make([]byte, 1+k/256)))
		id := sharding.Incarnation(sum[:])
		who := sharding.Member{Node: sharding.NodeID(fmt.Sprint("n", k)), Incarnation: id}
		apply(protocol.Entry{Kind: protocol.KindRegister, Register: &protocol.RegisterNode{
			Member: who, Regions: []protocol.RegionInfo{region},
			Info: protocol.NodeInfo{Store: id, Server: id, MaxWire: protocol.Version, Zone: fmt.Sprint("z", k%3)},
		}})
		leader.Members = append(leader.Members, coordinator.CapturedMember{Member: who})
	}
	apply(protocol.Entry{
		Kind: protocol.KindSetStrategy, SetStrategy: &protocol.SetStrategy{Type: "kv", Spec: region.Strategy},
	})
	for k := range c.used {
		homes := []protocol.Home{{Shard: sharding.ShardID(k), Owner: leader.Members[k%c.nodes].Member}}
		apply(protocol.Entry{Kind: protocol.KindAssignHomes, AssignHomes: &protocol.AssignHomes{
			Type: "kv", Homes: homes, Decision: protocol.Decision{Cause: protocol.CauseOperator},
		}})
	}
	leader.Loads["kv"] = slices.Repeat([]coordinator.CapturedLoad{{Slow: 1000 * shardRate, Bytes: shardBytes}},
		c.shards)
	leader.Config = coordinator.Config{Self: leader.Members[0].Member, CopyRate: shardBytes}
	var err error
	leader.Snapshot, err = state.Snapshot()
	require.NoError(t, err)
	s, err := newSimulation(t.Context(), State{Leader: leader}, newTrial(t))
	require.NoError(t, err)
	s.Elect()
	require.NoError(t, s.Settle())
	return s
}

func (c cluster) stateOf(t testing.TB, s *simulation) State {
	state, err := s.capture()
	require.NoError(t, err)
	for _, n := range s.Nodes {
		if name := n.Member.Node; name == "n0" || name == "n1" || name == "n2" {
			state.Leader.Voters = append(state.Leader.Voters, n.Info.Server)
		}
	}
	for _, m := range state.Leader.Members {
		m.Report.CPU, m.Report.Disk, m.Report.DiskFree = &c.cpu, new(uint64(500)), new(cmp.Or(c.diskFree, 1<<40))
	}
	return state
}

func (c cluster) state(t testing.TB) State { return c.stateOf(t, c.simulate(t)) }

func (c cluster) plan(t testing.TB, r spec.PlanRequest) spec.PlanView {
	v, err := Run(t.Context(), c.state(t), r, newTrial(t))
	require.NoError(t, err)
	return v
}
