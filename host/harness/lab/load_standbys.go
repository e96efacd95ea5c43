package lab

import (
	"hash/fnv"
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// standbys returns a column for each standby that a shard is to have.
func (m *meter) standbys() [][]uint32 {
	switch s := &m.c.s; {
	case s.Standby == nil:
		return nil
	case s.Standby2 == nil:
		return [][]uint32{s.Standby}
	default:
		return [][]uint32{s.Standby, s.Standby2}
	}
}

// standbyOn returns the element that names a node as a shard's standby, or nil.
func (m *meter) standbyOn(shard uint32, node int) *uint32 {
	for _, column := range m.standbys() {
		if column[shard] == uint32(node) {
			return &column[shard]
		}
	}
	return nil
}

// failOver promotes the standbys of shards whose owner has crashed. A node does not ask its strategy about those.
func (m *meter) failOver() {
	s := &m.c.s
	for shard, node := range m.holder {
		if node == "" || s.Owners[shard] != pluginapi.NoOwner || s.NodeIndex(node) != pluginapi.NoTarget {
			continue
		}
		m.holder[shard] = ""
		delete(m.moving, uint32(shard))
		if standby := m.successor(uint32(shard)); standby != nil {
			s.Owners[shard], *standby = *standby, pluginapi.NoOwner
			m.holder[shard], m.since[shard] = m.c.Owner(uint32(shard)), m.second(m.round)
		}
	}
}

// successor returns the element that names the first of a shard's most preferred standbys, or nil.
func (m *meter) successor(shard uint32) (best *uint32) {
	for _, column := range m.standbys() {
		if n := column[shard]; n != pluginapi.NoOwner && (best == nil || m.c.rank(int(n)) < m.c.rank(int(*best))) {
			best = &column[shard]
		}
	}
	return best
}

// replaceStandbys gives each shard with an owner the standbys that it lacks.
func (m *meter) replaceStandbys() {
	columns := m.standbys()
	for shard, owner := range m.c.s.Owners {
		if owner == pluginapi.NoOwner || columns == nil {
			continue
		}
		replicas := []uint32{owner}
		var forbidden []uint32 // they stay unless they can be replaced
		for _, column := range columns {
			if n := column[shard]; n != pluginapi.NoOwner && !slices.Contains(replicas, n) && !m.c.goes(int(n)) {
				replicas = append(replicas, n)
			} else if n != pluginapi.NoOwner && n != owner && m.c.forbids(int(n)) && m.c.candidate[n] {
				forbidden = append(forbidden, n)
			}
		}
		for i, column := range columns {
			if len(replicas) == i+1 {
				replicas = append(replicas, m.chooseStandby(shard, replicas))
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
func (m *meter) chooseStandby(shard int, replicas []uint32) uint32 {
	nodes, chosen, best := m.c.s.Nodes, pluginapi.NoOwner, uint64(0)
	for i := range nodes {
		if !m.c.eligible(i) || slices.Contains(replicas, uint32(i)) {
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

// placeStandbys carries out Answer.Standbys, as far as the type has standbys, and counts what their moves copy.
func (m *meter) placeStandbys(moves []Move) {
	s := &m.c.s
	first, second := s.Standby, s.Standby2
	m.c.placeStandbys(moves)
	s.Standby, s.Standby2 = first, second // drops the columns that it has added
	for _, move := range moves {
		if move.From != "" {
			m.copy(move.Shard)
		}
	}
}
