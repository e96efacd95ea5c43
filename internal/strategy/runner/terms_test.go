package runner

import (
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

// goalOnly hides the terms of a policy, as in a module of v0.9.0.
type goalOnly interface {
	pluginapi.Strategy
	Goal(*pluginapi.Snapshot) (pluginapi.Goal, error)
}

func TestReadTerms(t *testing.T) {
	type old struct{ goalOnly }
	for name, c := range map[string]struct {
		strategy pluginapi.Strategy
		lastZone string
		want     protocol.RequireStatus
		rules    int
	}{
		"a policy":                 {policy.Strategy[onlyEU]{}, "us", protocol.RequirePresent, 1},
		"without Require":          {policy.Strategy[anywhere]{}, "us", protocol.RequireAbsent, 0},
		"without terms or a goal":  {struct{ pluginapi.Strategy }{hash.Strategy{}}, "us", protocol.RequireAbsent, 0},
		"old, all hosts permitted": {old{policy.Strategy[onlyEU]{}}, "eu", protocol.RequirePresent, 0},
		"old, one host forbidden":  {old{policy.Strategy[notUS]{}}, "us", protocol.RequirePresent, 0},
		"old, nothing forbidden":   {old{policy.Strategy[notUS]{}}, "eu", protocol.RequireNotFound, 0},
	} {
		t.Run(name, func(t *testing.T) {
			s := New(Config{Logger: slog.New(slog.DiscardHandler)})
			defer func() { require.NoError(t, s.Close()) }()
			strategy, err := host.NewNative(name, c.strategy, nil)
			require.NoError(t, err)
			for hosts := 1; hosts <= 5; hosts++ { // the last one is tried in each role
				in, l := &pluginapi.Snapshot{Owners: make([]uint32, 8)}, &loading{}
				for n := range hosts {
					in.Nodes = append(in.Nodes, pluginapi.Node{Name: string(rune('a' + n)), Zone: "eu", Weight: 100})
				}
				in.Nodes[hosts-1].Zone = c.lastZone
				terms := s.readTerms(l, strategy, &coordinator.AskTerms{Input: in, Replicated: true})
				require.NotNil(t, terms)
				assert.Equal(t, c.want, terms.Status, hosts)
				assert.Len(t, terms.Require, c.rules)
				assert.Equal(t, c.rules > 0, s.termsOf(l, strategy, in) != nil, "only a Require goes with decisions")
			}
		})
	}
}
