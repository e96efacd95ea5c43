package lab

import (
	"hash/fnv"
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// standbys returns a column for each standby that a shard is to have.
func (c *Cluster) standbys() [][]uint32 {
	switch s := &c.s; {
	case s.Standby == nil:
		return nil
	case s.Standby2 == nil:
		return [][]uint32{s.Standby}
	default:
		return [][]uint32{s.Standby, s.Standby2}
	}
}

// successor returns the element that names the first of a shard's most preferred standbys, or nil.
func (c *Cluster) successor(shard uint32) (best *uint32) {
	for _, column := range c.standbys() {
		if n := column[shard]; n != pluginapi.NoOwner && (best == nil || c.rank(int(n)) < c.rank(int(*best))) {
			best = &column[shard]
		}
	}
	return best
}

// replaceStandbys gives each shard with an owner the standbys that it lacks.
func (c *Cluster) replaceStandbys() {
	columns := c.standbys()
	for shard, owner := range c.s.Owners {
		if owner == pluginapi.NoOwner || columns == nil {
			continue
		}
		replicas := []uint32{owner}
		var forbidden []uint32 // they stay unless they can be replaced
		for _, column := range columns {
			if n := column[shard]; n != pluginapi.NoOwner && !slices.Contains(replicas, n) && !c.goes(int(n)) {
				replicas = append(replicas, n)
			} else if n != pluginapi.NoOwner && n != owner && c.forbids(int(n)) && c.candidate[n] {
				forbidden = append(forbidden, n)
			}
		}
		for i, column := range columns {
			if len(replicas) == i+1 {
				replicas = append(replicas, c.chooseStandby(shard, replicas))
			}
			if replicas[i+1] == pluginapi.NoOwner && len(forbidden) > 0 {
				replicas[i+1], forbidden = forbidden[0], forbidden[1:]
			}
			column[shard] = replicas[i+1]
		}
	}
}

// chooseStandby picks a candidate without a replica by hash, in a zone without one if possible. It returns
// pluginapi.NoOwner if there is none.
func (c *Cluster) chooseStandby(shard int, replicas []uint32) uint32 {
	nodes, chosen, best := c.s.Nodes, pluginapi.NoOwner, uint64(0)
	for i := range nodes {
		if !c.eligible(i) || slices.Contains(replicas, uint32(i)) {
			continue
		}
		score := mix(nodes[i].Name, shard)>>2 | 1
		sameZone := func(n uint32) bool { return n != pluginapi.NoOwner && nodes[n].Zone == nodes[i].Zone }
		if !slices.ContainsFunc(replicas, sameZone) {
			score |= 1 << 63
		}
		if score > best {
			best, chosen = score, uint32(i)
		}
	}
	return chosen
}

func mix(node string, shard int) uint64 {
	h := fnv.New64a()
	h.Write([]byte(node))
	x := (h.Sum64() + uint64(shard)) * 0x9e3779b97f4a7c15
	return (x ^ x>>29) * 0xbf58476d1ce4e5b9
}
