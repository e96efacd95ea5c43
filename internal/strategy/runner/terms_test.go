package runner

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/pluginapi/policy"
	"github.com/droverhq/drover/strategies/hash"
)

type onlyEU struct{}

func (onlyEU) Policy(*policy.Config) policy.Policy {
	return policy.Policy{Require: []policy.Rule{{Nodes: func(n *pluginapi.Node) bool { return n.Zone == "eu" }}}}
}

// notUS permits a node without labels, and restricts only one shard.
type notUS struct{}

func (notUS) Policy(*policy.Config) policy.Policy {
	return policy.Policy{Require: []policy.Rule{{
		Shards: func(shard uint32) bool { return shard == 5 },
		Nodes:  func(n *pluginapi.Node) bool { return n.Zone != "us" },
	}}}
}

type anywhere struct{}

func (anywhere) Policy(*policy.Config) policy.Policy { return policy.Policy{} }

type twoEach struct{}

func (twoEach) Policy(*policy.Config) policy.Policy {
	return policy.Policy{Limit: []policy.Limit{{Of: policy.Shards, Hard: true, Most: policy.Each(2)}}}
}

func TestReadTerms(t *testing.T) {
	eu, noUS := policy.Strategy[onlyEU]{}, policy.Strategy[notUS]{}
	for name, c := range map[string]struct {
		strategy pluginapi.Strategy
		lastZone string
		want     protocol.RequireStatus
		rules    int
	}{
		"a policy":                 {policy.Strategy[onlyEU]{}, "us", protocol.RequirePresent, 1},
		"a hard limit":             {policy.Strategy[twoEach]{}, "us", protocol.RequireLimited, 0},
		"without Require":          {policy.Strategy[anywhere]{}, "us", protocol.RequireAbsent, 0},
		"without terms or a goal":  {struct{ pluginapi.Strategy }{hash.Strategy{}}, "us", protocol.RequireAbsent, 0},
		"old, all hosts permitted": {goalOnly{eu, eu}, "eu", protocol.RequirePresent, 0},
		"old, one host forbidden":  {goalOnly{noUS, noUS}, "us", protocol.RequirePresent, 0},
		"old, nothing forbidden":   {goalOnly{noUS, noUS}, "eu", protocol.RequireNotFound, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := New(Config{Logger: slog.New(slog.DiscardHandler)})
			defer func() { require.NoError(t, s.Close()) }()
			strategy, err := host.NewNative(name, c.strategy, nil)
			require.NoError(t, err)
			for _, hosts := range []int{1, 2, 3, 4, 5, 200} { // the last one is tried in each role
				in, l := &pluginapi.Snapshot{Owners: make([]uint32, 8)}, &loading{}
				for n := range hosts {
					in.Nodes = append(in.Nodes, pluginapi.Node{Name: fmt.Sprintf("%03d", n), Zone: "eu", Weight: 100})
				}
				in.Nodes[hosts-1].Zone = c.lastZone
				terms := s.readTerms(l, strategy, &coordinator.AskTerms{Input: in, Replicated: true})
				require.NotNil(t, terms)
				assert.Equal(t, c.want, terms.Status, hosts)
				assert.Equal(t, terms, s.readTerms(l, strategy, &coordinator.AskTerms{Input: in}), "without replicas")
				assert.Len(t, terms.Require, c.rules)
				assert.Equal(t, terms.Bind(), s.termsOf(l, strategy, in) != nil, "only those go with decisions")
				assert.Equal(t, c.rules > 0 || c.want == protocol.RequireLimited, terms.Bind())
			}
		})
	}
}

// touchy has a Require that traps in the zone "bad", and a Limit that traps in the zone "odd".
type touchy struct{}

func (touchy) Policy(*policy.Config) policy.Policy {
	outside := func(n *pluginapi.Node, zone string) bool {
		if n.Zone == zone {
			panic("boom")
		}
		return n.Zone != "us"
	}
	return policy.Policy{
		Require: []policy.Rule{{
			Shards: func(shard uint32) bool { return shard == 5 },
			Nodes:  func(n *pluginapi.Node) bool { return outside(n, "bad") },
		}},
		Limit: []policy.Limit{{Of: "mem", Most: func(n *pluginapi.Node) uint64 { outside(n, "odd"); return 9 }}},
	}
}

type counted struct {
	policy.Strategy[touchy]
	calls *int
}

func (c counted) Terms(in *pluginapi.Snapshot) (pluginapi.Terms, error) {
	*c.calls++
	return c.Strategy.Terms(in)
}

func TestATrapExcludesOnlyItsNode(t *testing.T) {
	s, l, calls := New(Config{Logger: slog.New(slog.DiscardHandler)}), &loading{}, 0
	defer func() { require.NoError(t, s.Close()) }()
	strategy, err := host.NewNative("touchy", counted{calls: &calls}, nil)
	require.NoError(t, err)
	in := &pluginapi.Snapshot{Owners: make([]uint32, 8)}
	for n := range 500 {
		in.Nodes = append(in.Nodes, pluginapi.Node{Name: fmt.Sprintf("%03d", n), Zone: "eu", Weight: 100})
		in.Candidates = append(in.Candidates, n)
	}
	read := func() *constraint.Terms {
		calls = 0
		return s.readTerms(l, strategy, &coordinator.AskTerms{Input: in})
	}

	in.Nodes[1].Zone, in.Nodes[2].Zone = "odd", "us"
	terms := read()
	require.NotNil(t, terms)
	assert.False(t, terms.Of(in).Check(5, 1).Forbids(), "a Limit is not evaluated")
	declared, err := DeclaredBy(t.Context(), strategy, in)
	require.NoError(t, err)
	assert.Equal(t, Declared{Terms: *terms, Metrics: []string{"mem"}, ByNumber: "Require 1"}, declared)
	failure := s.failureFor(l, strategy, in, strategy.Rebalance(t.Context(), in).Err)
	assert.Regexp(t, "^for node 001: .*boom", failure.Detail)

	in.Nodes[300].Zone = "bad"
	terms = read()
	require.NotNil(t, terms)
	assert.Less(t, calls, 25)
	for n := range in.Nodes {
		assert.Equal(t, n == 2 || n == 300, terms.Of(in).Check(5, n).Forbids(), n)
		assert.False(t, terms.Of(in).Check(4, n).Forbids())
	}
	assert.Contains(t, terms.Failed[300], "boom")
	assert.Equal(t, terms, read())
	assert.Equal(t, 1, calls, "the node is remembered")

	for n := range 400 {
		in.Nodes[n].Zone = "bad"
	}
	for reads := 0; read() == nil; reads++ {
		require.Less(t, reads, 20)
		require.LessOrEqual(t, calls, 2*maxFailedCalls)
	}
	assert.Len(t, read().Failed, 400)
	in.Nodes[300].Zone = "eu"
	assert.False(t, read().Of(in).Check(5, 300).Forbids(), "its labels have changed")
}

func TestAShardOnAHiddenPermittedNodeIsPlaceable(t *testing.T) {
	d := &constraint.Terms{Require: []pluginapi.Term{{Nodes: []uint64{0, 1, 1}, Shards: []byte{0b1111}}}}
	up := pluginapi.Node{State: pluginapi.StateUp}
	in := &pluginapi.Snapshot{
		Nodes:      []pluginapi.Node{up, up, {State: pluginapi.StateLeaving}},
		Candidates: []int{0}, Owners: []uint32{0, 1, 2, pluginapi.NoOwner, 0},
	}
	assert.Equal(t, 3, unplaceable(d, in))
	in.Candidates = []int{0, 1}
	assert.Zero(t, unplaceable(d, in))
}

// watchedGoal is a policy without terms that records the number of shards in each call of its goal.
type watchedGoal struct {
	goalOnly
	shards *[]int
}

func (w watchedGoal) Goal(in *pluginapi.Snapshot) (pluginapi.Goal, error) {
	*w.shards = append(*w.shards, len(in.Owners))
	return w.goalOnly.Goal(in)
}

func watchGoal(t *testing.T, shards *[]int) *host.Strategy {
	noUS := policy.Strategy[notUS]{}
	strategy, err := host.NewNative("old", watchedGoal{goalOnly{noUS, noUS}, shards}, nil)
	require.NoError(t, err)
	return strategy
}

func TestAProbeTriesEachNodeOnce(t *testing.T) {
	s, l := New(Config{Logger: slog.New(slog.DiscardHandler)}), &loading{}
	defer func() { require.NoError(t, s.Close()) }()
	var calls []int
	strategy, in := watchGoal(t, &calls), &pluginapi.Snapshot{Owners: make([]uint32, 4)}
	join := func(zone string) {
		name := fmt.Sprintf("%03d", len(in.Nodes))
		in.Nodes = append(in.Nodes, pluginapi.Node{
			Name: name, Zone: zone, Weight: 100, Tags: []pluginapi.Tag{{Key: "id", Value: name}},
		})
	}
	read := func(urgent bool) constraint.Terms {
		calls = nil
		return *s.readTerms(l, strategy, &coordinator.AskTerms{Input: in, Urgent: urgent})
	}
	for range 299 {
		join("eu")
	}
	assert.Equal(t, constraint.Terms{Partial: true}, read(true))
	assert.Len(t, calls, 8)
	assert.Equal(t, constraint.Terms{Status: protocol.RequireNotFound}, read(false))
	assert.Len(t, calls, 92)
	join("us")
	assert.Equal(t, protocol.RequireNotFound, read(false).Status, "the rule is for shard 5")
	assert.Len(t, calls, 1)
	in.Owners = make([]uint32, 8)
	assert.Equal(t, protocol.RequirePresent, read(false).Status)
	in.Nodes[299].Zone = "eu"
	assert.Equal(t, protocol.RequireNotFound, read(false).Status)
	in.Nodes[7].Zone = "us"
	assert.Equal(t, protocol.RequirePresent, read(false).Status)
}

func TestATrialOfAGoalDoesNotGrowWithTheType(t *testing.T) {
	var shards []int
	d, err := DeclaredBy(t.Context(), watchGoal(t, &shards), OneNode("t", 4*goalShards, pluginapi.Node{
		Name: "a", Zone: "us", Weight: 100,
	}))
	require.NoError(t, err)
	assert.Equal(t, []int{goalShards, goalShards, 1, goalShards + 1}, shards)
	require.Len(t, d.Require, 1)
	assert.True(t, d.Require[0].Selects(5))
	assert.False(t, d.Require[0].Selects(4*goalShards-1))
}

func TestADecisionDoesNotSeeTheLabelsThatTrap(t *testing.T) {
	s, l := New(Config{Logger: slog.New(slog.DiscardHandler)}), &loading{}
	defer func() { require.NoError(t, s.Close()) }()
	strategy, err := host.NewNative("touchy", policy.Strategy[touchy]{}, nil)
	require.NoError(t, err)
	in := &pluginapi.Snapshot{
		Nodes:      []pluginapi.Node{{Name: "a", Zone: "bad", Weight: 100}, {Name: "b", Zone: "eu", Weight: 100}},
		Candidates: []int{1}, Owners: make([]uint32, 8),
	}
	require.Len(t, s.readTerms(l, strategy, &coordinator.AskTerms{Input: in}).Failed, 1)
	_, err = strategy.Terms(t.Context(), l.maskTraps(in)) // as before each decision of a linked policy
	require.NoError(t, err)
	assert.Equal(t, "bad", in.Nodes[0].Zone)
	in.Candidates = []int{0, 1}
	assert.Equal(t, in, l.maskTraps(in), "a candidate keeps its labels")
}
