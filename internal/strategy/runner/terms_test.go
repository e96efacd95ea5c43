package runner

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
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

func TestReadTerms(t *testing.T) {
	eu, noUS := policy.Strategy[onlyEU]{}, policy.Strategy[notUS]{}
	for name, c := range map[string]struct {
		strategy pluginapi.Strategy
		lastZone string
		want     protocol.RequireStatus
		rules    int
	}{
		"a policy":                 {policy.Strategy[onlyEU]{}, "us", protocol.RequirePresent, 1},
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
				assert.Equal(t, c.rules > 0, s.termsOf(l, strategy, in) != nil, "only a Require goes with decisions")
			}
		})
	}
}
