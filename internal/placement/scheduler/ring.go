package scheduler

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// If standbys could be anywhere, every pair of nodes would share some shard, and any two failures would block it. As
// with copysets, an owner's standbys are therefore chosen among a few neighbors. The hosts form a ring on which each
// zone is spread evenly, and the neighbors of a host are the nearest ones in both directions.
//
// A standby is not moved merely because the ring has changed.

// NeighborsPerSide weighs the chance that two failures meet against how many nodes share a failed one's load.
const NeighborsPerSide = 8

// ring orders the hosts that may get standbys.
type ring struct {
	hosts     []ringHost
	position  map[sharding.Member]int
	zones     int
	neighbors map[int][]sharding.Member // by position; filled on demand
}

type ringHost struct {
	member sharding.Member
	store  sharding.Incarnation
	zone   string
	angle  float64
}

// currentRing returns nil if there are so few hosts that all are neighbors.
func (h *hosts) currentRing() *ring {
	if h.ring != nil || len(h.replicas) <= 2*NeighborsPerSide+1 {
		return h.ring
	}
	g := &ring{position: map[sharding.Member]int{}, neighbors: map[int][]sharding.Member{}}
	size, placed := map[string]float64{}, map[string]float64{}
	for _, who := range h.replicas {
		if n := h.view.NodeOf(who); n.Registered {
			g.hosts = append(g.hosts, ringHost{member: who, store: n.Store, zone: n.Zone})
			size[n.Zone]++
		}
	}
	// The IDs of stores are random, whereas similar names may share a rack.
	slices.SortStableFunc(g.hosts, func(a, b ringHost) int { return bytes.Compare(a.store[:], b.store[:]) })
	for k, h := range g.hosts {
		g.hosts[k].angle = (placed[h.zone] + 0.5) / size[h.zone]
		placed[h.zone]++
	}
	slices.SortFunc(g.hosts, func(a, b ringHost) int {
		return cmp.Or(cmp.Compare(a.angle, b.angle), cmp.Compare(a.zone, b.zone))
	})
	for k, h := range g.hosts {
		g.position[h.member] = k
	}
	g.zones, h.ring = len(size), g
	return g
}

// neighborsOf returns the hosts for an owner's standbys. Beyond the nearest ones, it adds the next host of other zones
// until each replica can have a zone of its own.
func (g *ring) neighborsOf(owner sharding.Member) []sharding.Member {
	n := len(g.hosts)
	at, on := g.position[owner]
	if !on && n > 0 { // it drains, for example
		at = int(owner.Incarnation[0]) * n / 256
	}
	if list, known := g.neighbors[at]; known || n == 0 {
		return list
	}
	var list []sharding.Member
	zones := map[string]bool{g.hosts[at].zone: true}
	for d := 1; 2*d <= n && (d <= NeighborsPerSide || len(zones) < min(g.zones, protocol.MaxStandbys+1)); d++ {
		for _, h := range [...]ringHost{g.hosts[(at+d)%n], g.hosts[(at+n-d)%n]} {
			if d <= NeighborsPerSide || !zones[h.zone] {
				list, zones[h.zone] = append(list, h.member), true
			}
		}
	}
	g.neighbors[at] = list
	return list
}

// nearbyHosts returns the hosts to try first for a shard: its owner's neighbors, and those that have its data.
func (p *placer) nearbyHosts() []sharding.Member {
	g := p.hosts.currentRing()
	if g == nil {
		return p.hosts.replicas
	}
	hosts := slices.Clip(g.neighborsOf(p.owner.Member))
	for _, store := range slices.Concat(p.copies.Set, p.copies.Former) {
		who := p.view.NodeWith(store).Member
		if _, on := g.position[who]; on && who != p.owner.Member && !slices.Contains(hosts, who) {
			hosts = append(hosts, who)
		}
	}
	return hosts
}
