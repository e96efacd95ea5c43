// Package strategy is a strategy for Drover: shards live on the nodes that are loaded least, in one zone where the
// configuration names it.
package strategy

import (
	"math"
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// Strategy has no state: only the memo survives a call.
type Strategy struct{}

// elsewhere is more than any load within the zone.
const elsewhere = 1 << 60

// metric is what load counts. Name one that your servers report, such as "tick_us", or a proxy's "sent", and each shard
// counts by that figure: an average one as 100 shards. If it is empty, each counts as one.
const metric = ""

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
	shares := s.SharesBy(metric, func(node, shards int) uint64 { return load(&s.Nodes[node], shards, set) })
	return pluginapi.Goal{Measure: pluginapi.MeasureShards, Metric: metric, Shares: shares}, err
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
	others, costs := s.OtherShards(p), p.Costs(metric)
	held := costs.Held
	next := make([]uint64, len(s.Nodes)) // how loaded each candidate would be with one shard more
	for _, c := range s.Candidates {
		next[c] = load(&s.Nodes[c], held[c]+costs.Average, set)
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
			held[node] += costs.Of(shard)
			next[node] = load(&s.Nodes[node], held[node]+costs.Average, set)
		}
	}
	return homes, nil
}

// To bound its fuel, a rebalance compares so many shards for a move, and gives up after so many nodes without one.
const maxTries, maxStuck = 256, 8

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
	others, costs := s.OtherShards(p), p.Costs(metric)
	held := costs.Held
	// The shards of each node that may move, lowest first: first[node], then next[shard].
	const none = math.MaxUint32
	first, next := slices.Repeat([]uint32{none}, len(s.Nodes)), make([]uint32, len(s.Owners))
	for shard := len(s.Owners) - 1; shard >= 0; shard-- {
		if owner := s.Owners[shard]; owner != pluginapi.NoOwner && p.Movable(uint32(shard)) {
			next[shard], first[owner] = first[owner], uint32(shard)
		}
	}
	var plan pluginapi.Plan
	for stuck := 0; stuck < maxStuck && uint64(len(plan.Moves)) < min(set.maxMoves, s.MaxMoves); {
		var from, to int
		most, least := uint64(0), uint64(math.MaxUint64)
		for _, c := range s.Candidates {
			if costs.Unknown[c] {
				continue
			}
			if l := load(&s.Nodes[c], held[c], set); l > most && first[c] != none {
				from, most = c, l
			}
			l := load(&s.Nodes[c], held[c]+costs.Average, set)
			if l < least || l == least && emptier(others, c, to) {
				to, least = c, l
			}
		}
		if most == 0 || load(&s.Nodes[to], held[to]+1, set) >= most {
			break // no shard would be better off
		}
		// Choose the shard that leaves the higher of the two loads lowest. best is the link to it.
		var best *uint32
		lowest := uint64(math.MaxUint64)
		for link, tries := &first[from], 0; *link != none && tries < maxTries; link, tries = &next[*link], tries+1 {
			cost := costs.Of(*link)
			there := load(&s.Nodes[to], held[to]+cost+costs.Margin(from), set)
			higher := max(there, load(&s.Nodes[from], held[from]-cost, set))
			// An almost idle shard stays, unless it would be better off even if it were alone here.
			stays := 10*cost < costs.Average && there >= load(&s.Nodes[from], cost, set)
			if !stays && there < most && higher < lowest {
				best, lowest = link, higher
			}
			if metric == "" {
				break // all are alike
			}
		}
		if best == nil { // its shards are too large, so try the next node
			first[from], stuck = none, stuck+1
			continue
		}
		shard := *best
		plan.Moves, *best = append(plan.Moves, pluginapi.Move{Shard: shard, Target: to}), next[shard]
		held[from] -= costs.Of(shard)
		held[to] += costs.Of(shard)
	}
	return plan, nil
}
