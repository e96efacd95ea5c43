package judge

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/droverhq/drover/pluginapi"
)

// A probe calls the strategy with a changed copy of a settled input. It finds mistakes that the placement does not
// show. A call that fails there proves nothing, because no cluster has sent that input.

func withOwnNodes(in *pluginapi.Snapshot) *pluginapi.Snapshot {
	out := *in
	out.Nodes = slices.Clone(in.Nodes)
	return &out
}

func sameLabels(a, b *pluginapi.Node) bool {
	return a.Zone == b.Zone && slices.Equal(a.Roles, b.Roles) && slices.Equal(a.Tags, b.Tags) &&
		slices.Equal(a.Coord.Vec, b.Coord.Vec)
}

// ignoredWeight checks the goal itself, which may share that mistake with the decisions. It takes two nodes without
// labels, of which the larger has no larger share. Rounding or a cap can explain that, but not if the same holds for
// extreme weights, whichever node gets them.
func (s *Subject) ignoredWeight(g *group, isPolicy bool) string {
	in := g.in
	plain := slices.DeleteFunc(slices.Clone(g.nodes), func(n int) bool {
		return in.Nodes[n].Zone != "" || len(in.Nodes[n].Tags) > 0 || g.weights[n] == noShare
	})
	applies := g.hasShares() && g.stated() != none && !s.IgnoresCapacity
	if !applies || len(in.Pinned) > 0 || len(plain) == 0 {
		return ""
	}
	byWeight := func(a, b int) int { return cmp.Compare(in.Nodes[a].Weight, in.Nodes[b].Weight) }
	small, large := slices.MinFunc(plain, byWeight), slices.MaxFunc(plain, byWeight)
	x, y := &in.Nodes[large], &in.Nodes[small]
	gains := func(a, b int) bool {
		probe := withOwnNodes(in)
		probe.Nodes[a].Weight, probe.Nodes[b].Weight = 10*x.Weight, 1
		goal, _ := s.goal(probe)
		favours := func(l pluginapi.GoalLoad) bool { return l.Capacities == nil || l.Capacities[a] > l.Capacities[b] }
		if goal != nil && goal.Loads != nil {
			return slices.ContainsFunc(goal.Loads, favours)
		}
		return goal == nil || favours(pluginapi.GoalLoad{Capacities: goal.Shares})
	}
	suspect := x.Weight >= max(2*y.Weight, 1) && sameLabels(x, y) && g.weights[large] <= g.weights[small]
	if !suspect || gains(large, small) || gains(small, large) {
		return ""
	}
	advice := "go by the weights, or say in its description that it ignores capacity"
	if isPolicy {
		advice = "let Capacity go by the weight for all nodes and configurations, or for none"
	}
	return fmt.Sprintf("its goal gives node %s (weight %d) no larger share than node %s (weight %d): %s", x.Name,
		x.Weight, y.Name, y.Weight, advice)
}

// movesAfterRestarts finds a hash of something that changes whenever a node starts.
func (s *Subject) movesAfterRestarts(in *pluginapi.Snapshot) string {
	probe := withOwnNodes(in)
	for i := range probe.Nodes {
		n := &probe.Nodes[i]
		n.Incarnation = fmt.Sprintf("%016x%016[1]x", xxhash.Sum64String(n.Name+n.Incarnation))
	}
	moves := s.moves(probe)
	if len(moves) == 0 || len(s.moves(in)) > 0 {
		return ""
	}
	return fmt.Sprintf("shard %d leaves node %s if the nodes only restart: hash their names, not their incarnations",
		moves[0].Shard, in.Nodes[in.OwnerOf(moves[0].Shard)].Name)
}

// smallTypes is how many types of one shard stackedTypes places. Chance puts all but one on one of two nodes in three
// of a million trials.
const smallTypes = 24

// stackedTypes finds a strategy that gives nearly all small types to one node, although another would do as well.
func (s *Subject) stackedTypes(in *pluginapi.Snapshot) string {
	if len(in.Candidates) < 2 {
		return ""
	}
	owners, counts := make([]int, smallTypes), make([]int, len(in.Nodes))
	for k := range owners {
		d := s.Strategy.Allocate(s.Context, smallType(in, k, pluginapi.NoTarget, counts), []uint32{0})
		if d.Err != nil || d.Homes.Nodes[0] == pluginapi.NoTarget {
			return ""
		}
		owners[k] = d.Homes.Nodes[0]
		counts[owners[k]]++
		if slices.Max(counts) < k {
			return ""
		}
	}
	for k, owner := range owners {
		if len(s.moves(smallType(in, k, owner, counts))) > 0 {
			return ""
		}
	}
	full := slices.Index(counts, slices.Max(counts))
	for _, other := range in.Candidates {
		if other != full && s.isAsGood(in, other, full) {
			return fmt.Sprintf("of %d types with one shard each, node %s gets %d and node %s gets %d", smallTypes,
				in.Nodes[full].Name, counts[full], in.Nodes[other].Name, counts[other])
		}
	}
	return ""
}

// smallType returns the input of a type with one shard, on nodes that have only so many shards of such types.
func smallType(in *pluginapi.Snapshot, index, owner int, counts []int) *pluginapi.Snapshot {
	const rate, work, bytes = 100_000, 10_000, 64 << 20 // of each shard
	name := fmt.Sprint("type-", index)
	out := &pluginapi.Snapshot{
		Type: name, Revision: in.Revision + uint64(index), Now: in.Now, Seed: in.Seed ^ xxhash.Sum64String(name),
		Nodes: slices.Clone(in.Nodes), Candidates: slices.Clone(in.Candidates), Owners: []uint32{uint32(owner)},
		MaxMoves: 1,
	}
	for n, shards := range counts {
		all, others, known := uint64(shards), uint64(shards), pluginapi.Known
		if n == owner {
			others--
		}
		out.Nodes[n].Load = pluginapi.NodeLoad{
			Shards: known(all), Entities: known(all), CPU: known(all * work / 1000), Mem: known(10 * all),
			Rate: known(all * rate / 1000), RateFast: known(all * rate), RateSlow: known(all * rate),
			Work: known(all * work), Bytes: known(all * bytes),
			Disk: known(all), DiskFree: known((1000 - all) * bytes),
			OtherRate: known(others * rate), OtherWork: known(others * work), OtherBytes: known(others * bytes),
		}
	}
	return out
}

// isAsGood reports whether one node would do as well as another for the only shard of a type.
func (s *Subject) isAsGood(in *pluginapi.Snapshot, node, than int) bool {
	counts := make([]int, len(in.Nodes))
	counts[node] = 1
	probe := smallType(in, 0, node, counts)
	goal, err := s.goal(probe)
	if err != nil || goal != nil && len(goal.Violations)+len(goal.Fixed) > 0 {
		return false
	}
	g := s.owners(probe, goal)
	isSmaller := func(v *group) bool { return v.weights[node] < v.weights[than] }
	return !isSmaller(g) && !slices.ContainsFunc(g.views, isSmaller) &&
		(goal != nil || sameLabels(&in.Nodes[node], &in.Nodes[than]))
}
