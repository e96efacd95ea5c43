package scheduler

import (
	"slices"

	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies/hash"
)

// Fallback allocates shards for a strategy that has failed. A shard goes to a candidate with an in-sync standby, or
// else to the one that the built-in hash chooses.
func Fallback(in *pluginapi.Snapshot, shards []uint32) pluginapi.Homes {
	homes, err := hash.Strategy{}.Allocate(in, shards)
	if err != nil {
		panic("scheduler: the built-in hash failed: " + err.Error()) // it has no way to fail
	}
	for k, i := range shards {
		for _, standbys := range [...][]uint32{in.Standby2, in.Standby} { // the first one wins
			if standbys != nil && standbys[i] != pluginapi.NoOwner && in.IsCandidate(int(standbys[i])) {
				homes.Nodes[k] = int(standbys[i])
			}
		}
	}
	return homes
}

// fallback is Fallback within the terms of a policy that has failed. It chooses among the candidates that are not
// forbidden, and if possible are known not to be.
func (v *View) fallback(c *Call) pluginapi.Homes {
	policy := &v.constraints.Policy
	if !policy.Binds() {
		return Fallback(c.Input, c.Shards)
	}
	byRules := map[constraint.RuleSet][]int{} // positions in c.Shards
	for k, i := range c.Shards {
		rules := policy.RulesOf(i)
		byRules[rules] = append(byRules[rules], k)
	}
	homes := pluginapi.Homes{Nodes: make([]int, len(c.Shards))}
	for _, positions := range byRules { // unordered: each has shards of its own
		in, shards := *c.Input, make([]uint32, len(positions))
		for j, k := range positions {
			shards[j] = c.Shards[k]
		}
		in.Candidates = slices.DeleteFunc(slices.Clone(in.Candidates), func(n int) bool {
			return v.verdict(shards[0], c.members[n]).Forbids()
		})
		in.Candidates = unlessAll(in.Candidates, func(n int) bool {
			return v.verdict(shards[0], c.members[n]).Effect() == constraint.Pending
		})
		chosen := Fallback(&in, shards)
		for j, k := range positions {
			homes.Nodes[k] = chosen.Nodes[j]
		}
	}
	if v.constraints.HasLimits() {
		v.makeFit(c, homes.Nodes)
	}
	return homes
}

// makeFit changes the owners of a fallback that lack room. Each such shard gets the next candidate that has, or else
// one whose verdict is pending, or none.
func (v *View) makeFit(c *Call, nodes []int) {
	candidates, reserved := c.Input.Candidates, v.constraints.Reserve()
	defer reserved.Release()
	for k, i := range c.Shards {
		first := max(slices.Index(candidates, nodes[k]), 0)
		nodes[k] = pluginapi.NoTarget
		for j := range candidates {
			n := candidates[(first+j)%len(candidates)]
			verdict := v.verdict(i, c.members[n])
			if verdict.Permits() {
				nodes[k] = n
				reserved.Add(i, c.members[n])
				break
			}
			if !verdict.Excludes() && nodes[k] == pluginapi.NoTarget {
				nodes[k] = n
			}
		}
	}
}
