// Package rolepinning is an example of a strategy that places one shard at a time: the lowest shards, which an
// application may use for what must not share a node with the rest, live on nodes of one role, and all others
// elsewhere.
package rolepinning

import "github.com/droverhq/drover/pluginapi"

// Defaults of the configuration.
const (
	DefaultRole = "coordinator"
	DefaultLow  = 4
)

// Strategy is the example. Its zero value is ready.
type Strategy struct{}

type settings struct {
	role string
	low  uint64
}

func read(c pluginapi.Config) (set settings, err error) {
	if set.role, err = c.String("role", DefaultRole); err != nil {
		return set, err
	}
	set.low, err = c.Uint("low", DefaultLow)
	return set, err
}

// Configure implements pluginapi.Configurer: a bad configuration is refused when the strategy is loaded.
func (Strategy) Configure(c pluginapi.Config) error {
	_, err := read(c)
	return err
}

// Describe implements pluginapi.Describer.
func (Strategy) Describe() pluginapi.Description {
	return pluginapi.Description{
		Name:    "role-pinning",
		Version: "1",
		Summary: "The lowest shards live on nodes of one role, all others elsewhere.",
		Config: []pluginapi.ConfigKey{
			{Key: "role", Type: "string", Default: DefaultRole, Help: "role of the nodes for the lowest shards"},
			{Key: "low", Type: "uint", Default: DefaultLow, Help: "how many shards, from 0, live on them"},
		},
		IgnoresCapacity: true,
	}
}

// Goal implements pluginapi.GoalStater: each shard is on its kind of node, if there is one. It balances nothing.
func (Strategy) Goal(s *pluginapi.Snapshot) (pluginapi.Goal, error) {
	set, err := read(s.Config)
	g, k, p := pluginapi.Goal{Measure: pluginapi.MeasureNone}, set.kinds(s), s.Placement()
	for i, owner := range s.Owners {
		shard := uint32(i)
		if owner == pluginapi.NoOwner || k.of[owner] == none || len(k.fit(shard)) == 0 {
			continue
		}
		if (k.of[owner] == special) != (uint64(shard) < set.low) {
			g.Misplaced(p, shard, "on the wrong kind of node")
		}
	}
	return g, err
}

// Allocate implements pluginapi.Strategy.
func (Strategy) Allocate(s *pluginapi.Snapshot, shards []uint32) (pluginapi.Homes, error) {
	set, err := read(s.Config)
	if err != nil {
		return pluginapi.Homes{}, err
	}
	k := set.kinds(s)
	if len(k.special) == 0 {
		pluginapi.Log(pluginapi.LevelWarn, "no candidate has the role "+set.role+": any node will do")
	}
	return k.oneByOne().Allocate(s, shards)
}

// Rebalance implements pluginapi.Strategy.
func (Strategy) Rebalance(s *pluginapi.Snapshot) (pluginapi.Plan, error) {
	set, err := read(s.Config)
	if err != nil {
		return pluginapi.Plan{}, err
	}
	return set.kinds(s).oneByOne().Rebalance(s)
}

// kind is what a node is good for.
type kind uint8

const (
	none    kind = iota // it is no candidate
	special             // it has the role
	other
)

// kinds is the candidates with the role and those without.
type kinds struct {
	settings
	special, others []int
	of              []kind // of each node
}

func (set settings) kinds(s *pluginapi.Snapshot) kinds {
	k := kinds{settings: set, of: make([]kind, len(s.Nodes))}
	for _, c := range s.Candidates {
		if s.Nodes[c].HasRole(set.role) {
			k.special, k.of[c] = append(k.special, c), special
		} else {
			k.others, k.of[c] = append(k.others, c), other
		}
	}
	return k
}

// fit returns the candidates of the kind that the shard should live on.
func (k kinds) fit(shard uint32) []int {
	if uint64(shard) < k.low {
		return k.special
	}
	return k.others
}

func (k kinds) oneByOne() pluginapi.OneByOne {
	return pluginapi.OneByOne{
		Place: func(s *pluginapi.Snapshot, p *pluginapi.Placement, shard uint32) (int, error) {
			if fit := k.fit(shard); len(fit) > 0 {
				return fewest(p, fit), nil
			}
			return fewest(p, s.Candidates), nil
		},
		Move: func(s *pluginapi.Snapshot, p *pluginapi.Placement, shard uint32) (int, error) {
			owner := s.OwnerOf(shard)
			// Only a wrong kind of node is worth a move; evenness is not this strategy's concern. So most shards need
			// no search for a better one.
			if is := k.of[owner]; is == none || (is == special) == (uint64(shard) < k.low) {
				return pluginapi.NoTarget, nil
			}
			return fewest(p, k.fit(shard)), nil
		},
	}
}

// fewest returns the node with the fewest shards among these; NoTarget: there is none.
func fewest(p *pluginapi.Placement, among []int) int {
	best := pluginapi.NoTarget
	for _, c := range among {
		if best == pluginapi.NoTarget || p.Counts[c] < p.Counts[best] {
			best = c
		}
	}
	return best
}
