package judge

import (
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/pluginapi"
)

// judgeStandbys returns what is wrong with the standbys of a strategy that places them. g has the owners.
func judgeStandbys(g *group, capacities []float64) (found []finding.Finding) {
	if g.goal != nil && g.goal.OwnStandbys {
		return nil
	}
	// A strategy need not use standbys to make up for pins, or for owners that are uneven on purpose.
	if len(g.in.Pinned) == 0 && g.balances() && !g.differsFrom(g.in, capacities) {
		for _, zone := range replicasByZone(g.in, capacities) {
			zone.above, zone.below = g.above, g.below
			found = append(found, zone.judge(nil)...)
		}
	}
	if detail := oneZone(g.in); detail != "" {
		found = append(found, finding.Finding{Name: finding.OneZone, Detail: detail})
	}
	if detail := oneSuccessor(g, capacities); detail != "" {
		found = append(found, finding.Finding{Name: finding.OneSuccessor, Detail: detail})
	}
	return found
}

// oneZone describes the first shard with several replicas in one zone, although a zone without any has a candidate.
func oneZone(in *pluginapi.Snapshot) string {
	for shard := range in.Owners {
		var zones, places []string
		shared := ""
		for _, column := range [...][]uint32{in.Owners, in.Standby, in.Standby2} {
			if column == nil || column[shard] == pluginapi.NoOwner {
				continue
			}
			n := &in.Nodes[column[shard]]
			if !in.IsCandidate(int(column[shard])) { // the strategy may wait for that node
				shared = ""
				break
			}
			if slices.Contains(zones, n.Zone) {
				shared = n.Zone
			}
			zones, places = append(zones, n.Zone), append(places, n.Name)
		}
		for k := 0; shared != "" && k < len(in.Candidates); k++ {
			if other := &in.Nodes[in.Candidates[k]]; other.Zone != "" && !slices.Contains(zones, other.Zone) {
				return fmt.Sprintf("shard %d stays on %s, with several replicas in zone %s and none in zone %s",
					shard, strings.Join(places, ", "), shared, other.Zone)
			}
		}
	}
	return ""
}

// nearlyAll is the part of a node's shards that one successor should not inherit.
const nearlyAll = 0.9

// oneSuccessor describes a node whose shards nearly all have their only standby on one other node, although further
// nodes could hold them as safely.
func oneSuccessor(g *group, capacities []float64) string {
	in := g.in
	for _, owner := range g.nodes {
		inherited, successor, example := map[int]int{}, pluginapi.NoTarget, uint32(0)
		for _, shard := range g.movable(owner) {
			if in.Standby[shard] == pluginapi.NoOwner || in.Standby2 != nil && in.Standby2[shard] != pluginapi.NoOwner {
				continue
			}
			n := int(in.Standby[shard])
			inherited[n]++
			if inherited[n] > inherited[successor] {
				successor, example = n, shard
			}
		}
		most, all := float64(inherited[successor]), float64(len(g.held[owner]))
		if most < nearlyAll*all || !in.IsCandidate(successor) {
			continue
		}
		other, total := pluginapi.NoTarget, capacities[successor]
		for _, n := range g.nodes {
			zone := in.Nodes[n].Zone
			asSafe := zone == in.Nodes[successor].Zone || zone != in.Nodes[owner].Zone && zone != ""
			asWanted := g.weights[n] > noShare || g.weights[successor] == noShare
			isThird := n != owner && n != successor
			if isThird && asSafe && asWanted {
				other, total = n, total+capacities[n]
			}
		}
		if isImprobable(most, all, capacities[successor]/total) {
			return fmt.Sprintf("node %s would inherit %.0f of the %.0f shards of node %s; moving the standby of shard "+
				"%d to %s would help", in.Nodes[successor].Name, most, all, in.Nodes[owner].Name, example,
				in.Nodes[other].Name)
		}
	}
	return ""
}
