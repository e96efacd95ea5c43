package runner

import (
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/pluginapi/policy"
)

// parsing has the term that its key "term" names. That traps if the zone of a node is no number.
type parsing struct{}

func (parsing) Policy(c *policy.Config) (p policy.Policy) {
	number := func(n *pluginapi.Node) uint64 {
		v, err := strconv.ParseUint(n.Zone, 10, 64)
		if err != nil {
			panic("boom")
		}
		return v
	}
	matches := func(n *pluginapi.Node) bool { return number(n) > 0 }
	switch term := c.String("term", "", ""); term {
	case "balance":
		p.Balance = []policy.Load{{Of: policy.Shards, Capacity: number}}
	case "prefer":
		p.Prefer = []policy.Rule{{Nodes: matches}}
	case "share":
		p.Share = []policy.Share{{Percent: 50, Nodes: matches}}
	case "spread":
		p.Spread = []policy.Spread{{By: func(n *pluginapi.Node) string { return fmt.Sprint(number(n)) }}}
	case "limit", "hard limit":
		p.Limit = []policy.Limit{{Of: policy.Shards, Most: number, Hard: term == "hard limit"}}
	case "require of one shard":
		p.Require = []policy.Rule{{Nodes: matches, Shards: func(shard uint32) bool { return shard == 0 }}}
	case "name":
		p.Prefer = []policy.Rule{{Nodes: func(n *pluginapi.Node) bool { return n.Name != "000" || matches(nil) }}}
	}
	return p
}

// parsingRig returns a function that allocates two shards on nodes in some zones, with one runner.
func parsingRig(t *testing.T, term string) func(zones ...string) (host.Decision, *constraint.Terms) {
	s, l := New(Config{Logger: slog.New(slog.DiscardHandler)}), &loading{}
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	config, err := pluginapi.NewConfig(map[string]any{"term": term})
	require.NoError(t, err)
	strategy, err := host.NewNative("parsing", policy.Strategy[parsing]{}, config)
	require.NoError(t, err)
	return func(zones ...string) (host.Decision, *constraint.Terms) {
		in := &pluginapi.Snapshot{Type: "t", Owners: []uint32{pluginapi.NoOwner, pluginapi.NoOwner}}
		for n, zone := range zones {
			node := pluginapi.Node{Name: fmt.Sprintf("%03d", n), Zone: zone, Weight: 100, State: pluginapi.StateUp}
			in.Nodes, in.Candidates = append(in.Nodes, node), append(in.Candidates, n)
		}
		a := coordinator.AskStrategy{Type: "t", Op: pluginapi.OpAllocate, Input: in, Shards: []uint32{0, 1}}
		d := s.decideWithoutTraps(l, strategy, &a)
		return d, l.withExclusions(s.termsOf(l, strategy, in), in)
	}
}

// forbids reports whether terms for two nodes keep the second shard off one of them.
func forbids(terms *constraint.Terms, node int) bool {
	in := &pluginapi.Snapshot{Nodes: make([]pluginapi.Node, 2), Owners: []uint32{pluginapi.NoOwner, pluginapi.NoOwner}}
	return terms.Of(in).Check(1, node).Forbids()
}

func TestATrapInAnyTermExcludesOnlyItsNode(t *testing.T) {
	for _, term := range []string{
		"balance", "prefer", "share", "spread", "limit", "hard limit", "require of one shard",
	} {
		t.Run(term, func(t *testing.T) {
			allocate := parsingRig(t, term)
			d, terms := allocate("16G", "16")
			require.NoError(t, d.Err)
			assert.Equal(t, []int{1, 1}, d.Homes.Nodes)
			assert.Contains(t, terms.Failed[0], "boom")
			assert.True(t, forbids(terms, 0))
			assert.False(t, forbids(terms, 1))

			d, terms = allocate("16", "16")
			require.NoError(t, d.Err)
			assert.ElementsMatch(t, []int{0, 1}, d.Homes.Nodes, "its labels have changed")
			assert.Empty(t, terms.Failed)
			assert.False(t, forbids(terms, 0))
		})
	}
}

func TestAnExclusionGivesAPolicyNoRequireInTheLog(t *testing.T) {
	_, terms := parsingRig(t, "balance")("16G", "16")
	assert.Equal(t, protocol.RequireAbsent, terms.Status)
}

func TestAPolicyThatTrapsForEveryNodeFails(t *testing.T) {
	d, terms := parsingRig(t, "balance")("16G", "8G")
	assert.True(t, isTrap(d.Err))
	assert.Nil(t, terms)
}

func TestNodesWithTheSameLabelsAreExcludedInOneDecision(t *testing.T) {
	d, terms := parsingRig(t, "balance")(append(slices.Repeat([]string{"16G"}, 900), "16")...)
	require.NoError(t, d.Err)
	assert.Len(t, terms.Failed, 900)
}

func TestATrapForANameExcludesNoOtherNode(t *testing.T) {
	d, terms := parsingRig(t, "name")("16", "16", "16")
	require.NoError(t, d.Err)
	assert.Len(t, terms.Failed, 1)
	assert.ElementsMatch(t, []int{1, 2}, d.Homes.Nodes)
}
