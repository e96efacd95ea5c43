package metadata

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// oldLog applies entries to a cluster of any version, without a leader. Its type "f" follows the type "t".
type oldLog struct {
	*State
	t       *testing.T
	require string // in the files of its nodes, for "t"
}

func newOldLog(t *testing.T, version uint8) *oldLog {
	l := &oldLog{State: NewState(Mutations{}), t: t}
	require.Empty(t, l.append(protocol.Entry{Kind: protocol.KindCreateCluster, CreateCluster: &protocol.CreateCluster{
		ClusterID: inc(9), Settings: protocol.Settings{LeaseTTL: 1000}, Version: version,
	}}))
	return l
}

func (l *oldLog) append(e protocol.Entry) (code string) {
	e.Term = 1
	return l.Apply(l.Index()+1, 1, &e).Code
}

// register adds a node whose zone is its name.
func (l *oldLog) register(node string, hostsFollower bool) {
	require.Empty(l.t, l.append(protocol.Entry{Kind: protocol.KindRegister, Register: &protocol.RegisterNode{
		Member: who(node), Info: protocol.NodeInfo{Zone: node, MaxWire: protocol.Version},
		Regions: []protocol.RegionInfo{
			{Type: "f", NumShards: 4, Hosts: hostsFollower, ColocateWith: "t"},
			{Type: "t", NumShards: 2, Hosts: true, Require: l.require},
		},
	}}))
}

func (l *oldLog) activate(version uint8) {
	body := &protocol.ActivateVersion{Version: version}
	require.Empty(l.t, l.append(protocol.Entry{Kind: protocol.KindActivateVersion, ActivateVersion: body}))
}

func (l *oldLog) forbidden(node string) []sharding.TypeName {
	m, _ := l.Member(who(node))
	return m.Forbidden
}

func ruleEntry(rule, selector string) protocol.Entry {
	body := &protocol.SetRule{Type: "t", Rule: rule, Selectors: []string{selector}, Force: true}
	return protocol.Entry{Kind: protocol.KindSetRule, SetRule: body}
}

func TestEntriesNeedTheirVersion(t *testing.T) {
	const prefixed = "!karpenter.sh/capacity-type"
	drain := &protocol.SetTypeDrain{Member: who("a"), Type: "t", On: true}
	service := &protocol.SetService{Type: "t", Record: protocol.ServiceRecord{Seq: 1}}
	for name, c := range map[string]struct {
		entry protocol.Entry
		since uint8
	}{
		"type drain": {
			protocol.Entry{Kind: protocol.KindSetTypeDrain, SetTypeDrain: drain}, protocol.VersionOfTypeDrains,
		},
		"service": {
			protocol.Entry{Kind: protocol.KindSetService, SetService: service}, protocol.VersionOfServices,
		},
		"rule":              {ruleEntry(protocol.RulePrefer, "zone=a"), protocol.VersionOfRules},
		"count":             {ruleEntry(protocol.RuleRequire, "atleast 1 (zone!=u)"), protocol.VersionOfRecovery},
		"prefix in require": {ruleEntry(protocol.RuleRequire, prefixed), protocol.VersionOfRecovery},
		"prefix in prefer":  {ruleEntry(protocol.RulePrefer, prefixed), protocol.VersionOfRecovery},
	} {
		l := newOldLog(t, c.since-1)
		l.register("a", true)
		l.register("b", true)
		assert.NotEmpty(t, l.append(c.entry), name)
		l.activate(c.since)
		assert.Empty(t, l.append(c.entry), name)
	}
}

func TestInheritanceBeginsWithVersion10(t *testing.T) {
	l := newOldLog(t, protocol.VersionOfRules)
	l.require = "zone!=u"
	l.register("a", true)
	l.register("u", true)
	assert.Equal(t, []sharding.TypeName{"t"}, l.forbidden("u"))
	l.activate(protocol.VersionOfRecovery)
	assert.Equal(t, []sharding.TypeName{"f", "t"}, l.forbidden("u"))
}

// At first only node u hosts the follower.
func TestActivationDoesNotStopAFollower(t *testing.T) {
	l := newOldLog(t, protocol.VersionOfRules)
	l.register("u", true)
	l.register("a", false)
	homes := &protocol.AssignHomes{Type: "f", Homes: []protocol.Home{{Owner: who("u")}}}
	require.Empty(t, l.append(protocol.Entry{Kind: protocol.KindAssignHomes, AssignHomes: homes}))
	require.Empty(t, l.append(ruleEntry(protocol.RuleRequire, "zone!=u")))
	l.activate(protocol.VersionOfRecovery)
	u, _ := l.Member(who("u"))
	assert.True(t, u.Accepts("f"))
	l.register("b", true)
	u, _ = l.Member(who("u"))
	assert.False(t, u.Accepts("f"))
}

// The owner of a fenced shard goes on copying it until it has stopped, and may still add the target to the set.
func TestRequireEndsTheCopyOfAFencedShard(t *testing.T) {
	for version, ends := range map[uint8]bool{
		protocol.VersionOfSafeDefaults - 1: false,
		protocol.VersionOfSafeDefaults:     true,
	} {
		l := newOldLog(t, version)
		for _, m := range []sharding.Member{who("a"), who("u")} {
			require.Empty(t, l.append(protocol.Entry{Kind: protocol.KindRegister, Register: &protocol.RegisterNode{
				Member: m, Info: protocol.NodeInfo{Store: diskOf(m.Node), MaxWire: protocol.Version},
				Regions: []protocol.RegionInfo{
					{Type: "t", NumShards: 1, Hosts: true, Persistence: protocol.PersistEmbedded},
				},
			}}))
		}
		homes := &protocol.AssignHomes{Type: "t", Homes: []protocol.Home{{Owner: who("a")}}}
		moves := &protocol.PlanMoves{Type: "t", Moves: []protocol.Move{{From: who("a"), Epoch: 1, Target: who("u")}}}
		fence := &protocol.FenceShards{Type: "t", Shards: []protocol.ShardEpoch{{Epoch: 1}}}
		for _, e := range []protocol.Entry{
			{Kind: protocol.KindAssignHomes, AssignHomes: homes},
			{Kind: protocol.KindPlanMoves, PlanMoves: moves},
			{Kind: protocol.KindFenceShards, FenceShards: fence},
			ruleEntry(protocol.RuleRequire, "name!=u"),
		} {
			require.Empty(t, l.append(e), e.Kind)
		}
		shard := l.Shards("t")[0]
		assert.Equal(t, protocol.Fenced, shard.State)
		assert.Equal(t, ends, shard.Copies.Joiner().IsZero(), "version %d", version)
		assert.Equal(t, ends, shard.Target.IsZero(), "version %d", version)
	}
}
