// Package strategy is a strategy for Drover: shards live on the nodes that are loaded least, in one zone where the
// configuration names it.
package strategy

import (
	"math"

	"github.com/droverhq/drover/pluginapi"
)

// Strategy has no state: only the memo survives a call.
type Strategy struct{}

// elsewhere is more than any load within the zone.
const elsewhere = 1 << 60

// load is the rule, and what to edit: how loaded a node is with so many shards. A shard goes where that is least, and
// moves only to less than it leaves: as long as more shards are never less load, moves come to an end. In whole
// numbers, for a test that runs natively may round others differently.
func load(node *pluginapi.Node, shards int, set settings) uint64 {
	load := uint64(shards) * 1_000_000 / max(node.Weight, 1)
	if set.zone != "" && node.Zone != set.zone {
		load += elsewhere
	}
	return load
}

// settings are what [type.config] of node.toml may hold.
type settings struct {
	zone     string
	maxMoves uint64
}

func read(c pluginapi.Config) (set settings, err error) {
	if set.zone, err = c.String("zone", ""); err == nil {
		set.maxMoves, err = c.Uint("max_moves", 3)
	}
	return set, err
}

// Describe says what the strategy is, and which keys its configuration may have.
func (Strategy) Describe() pluginapi.Description {
	return pluginapi.Description{
		Name: "my-strategy", Version: "1", Summary: "Shards live on the nodes that are loaded least, in one zone if need be.",
		Config: []pluginapi.ConfigKey{
			{Key: "zone", Type: "string", Default: "", Help: "zone to live in as long as it has a node; empty for any"},
			{Key: "max_moves", Type: "uint", Default: 3, Help: "most moves of one rebalance; 0 moves nothing"},
		},
	}
}

// Configure refuses a bad configuration when the strategy is loaded.
func (Strategy) Configure(c pluginapi.Config) error {
	_, err := read(c)
	return err
}

// Goal tells the tests and the cluster which placement load leads to. They cannot see a mistake in load itself: check
// that with a scenario, or add Violations that do not call it.
func (Strategy) Goal(s *pluginapi.Snapshot) (pluginapi.Goal, error) {
	set, err := read(s.Config)
	shares := s.Shares(func(node, shards int) uint64 { return load(&s.Nodes[node], shards, set) })
	return pluginapi.Goal{Measure: pluginapi.MeasureShards, Shares: shares}, err
}

// emptier breaks a tie between two nodes by their shards of other types, so that small types do not all choose one.
func emptier(others []uint64, a, b int) bool {
	return others != nil && b != pluginapi.NoTarget && others[a] < others[b]
}

// Allocate finds a home for each of some shards.
func (Strategy) Allocate(s *pluginapi.Snapshot, shards []uint32) (pluginapi.Homes, error) {
	set, err := read(s.Config)
	if err != nil {
		return pluginapi.Homes{}, err
	}
	p := s.Placement()
	others := s.OtherShards(p)
	next := make([]uint64, len(s.Nodes)) // how loaded each candidate would be with one shard more
	for _, c := range s.Candidates {
		next[c] = load(&s.Nodes[c], p.Counts[c]+1, set)
	}
	homes := pluginapi.Homes{Nodes: make([]int, len(shards))}
	for i, shard := range shards {
		node, kept := p.Kept(shard) // one that is pinned, or waits for a node that is away, is not ours to place
		if !kept {
			least := uint64(math.MaxUint64)
			for _, c := range s.Candidates {
				if l := next[c]; l < least || l == least && emptier(others, c, node) {
					node, least = c, l
				}
			}
		}
		homes.Nodes[i] = node
		if node != pluginapi.NoTarget {
			p.Put(node)
			next[node] = load(&s.Nodes[node], p.Counts[node]+1, set)
		}
	}
	return homes, nil
}

// Rebalance moves shards from the node that is loaded most to the one that is loaded least.
// The host balances standbys, unless this sets Plan.Standbys.
// To remember something, set Plan.Memo: the next call finds it in s.Memo.
func (Strategy) Rebalance(s *pluginapi.Snapshot) (pluginapi.Plan, error) {
	set, err := read(s.Config)
	if err != nil {
		return pluginapi.Plan{}, err
	}
	if s.MixedVersions() {
		return pluginapi.Plan{Reason: "an upgrade is under way"}, nil
	}
	p := s.Placement()
	others := s.OtherShards(p)
	movable := make([][]uint32, len(s.Nodes)) // the shards of each node that may move, lowest first
	for shard, owner := range s.Owners {
		if owner != pluginapi.NoOwner && p.Movable(uint32(shard)) {
			movable[owner] = append(movable[owner], uint32(shard))
		}
	}
	var plan pluginapi.Plan
	for uint64(len(plan.Moves)) < min(set.maxMoves, s.MaxMoves) {
		var from, to int
		most, least := uint64(0), uint64(math.MaxUint64)
		for _, c := range s.Candidates {
			if l := load(&s.Nodes[c], p.Counts[c], set); l > most && len(movable[c]) > 0 {
				from, most = c, l
			}
			if l := load(&s.Nodes[c], p.Counts[c]+1, set); l < least || l == least && emptier(others, c, to) {
				to, least = c, l
			}
		}
		if least >= most {
			break // no shard would be better off
		}
		plan.Moves = append(plan.Moves, pluginapi.Move{Shard: movable[from][0], Target: to})
		movable[from] = movable[from][1:]
		p.Take(from)
		p.Put(to)
	}
	return plan, nil
}
