// Package zoneantiaffinity is an example of a strategy for shards that must outlive a zone: the owner of a shard and
// its standby are in different zones, and no zone has more shards than another, nor a node more than others of its
// zone.
package zoneantiaffinity

import (
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// Strategy is the example. Its zero value is ready.
type Strategy struct{}

type settings struct {
	tag    string // names the zone of a node; "" for Node.Zone
	limits pluginapi.MoveLimits
}

func read(c pluginapi.Config) (set settings, err error) {
	if set.tag, err = c.String("tag", ""); err != nil {
		return set, err
	}
	set.limits, err = c.MoveLimits()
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
		Name:    "zone-anti-affinity",
		Version: "1",
		Summary: "No shard is in the zone of its standby; even over the zones, then over the nodes of each.",
		Config: append([]pluginapi.ConfigKey{
			{Key: "tag", Type: "string", Default: "", Help: `tag of the nodes that says what fails together, such as "rack"; without it the zone does`},
		}, pluginapi.MoveLimitKeys()...),
		IgnoresCapacity: true,
	}
}

// Goal implements pluginapi.GoalStater. Standbys can keep zones uneven, so it has rules instead of shares.
func (Strategy) Goal(s *pluginapi.Snapshot) (pluginapi.Goal, error) {
	set, err := read(s.Config)
	g := pluginapi.Goal{Measure: pluginapi.MeasureNone, OwnStandbys: set.tag != ""}
	z, p := zonesOf(s, set.tag), s.Placement()
	z.count(p)
	together, shards := z.movable(p)
	for _, shard := range together {
		g.Misplaced(p, shard, "in the zone of its standby")
	}
	for _, c := range s.Candidates {
		zone := z.of[c]
		for _, shard := range shards[c] {
			if p.Counts[c] > p.Counts[z.emptiest[zone]]+1 {
				g.Misplaced(p, shard, "a node of its zone has at least two fewer")
			} else if z.shards[zone] > z.shards[z.least]+1 && z.avoids(shard) != z.least {
				g.Misplaced(p, shard, "a zone without its standby has at least two fewer")
			}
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
	z := zonesOf(s, set.tag)
	return pluginapi.OneByOne{Place: func(_ *pluginapi.Snapshot, p *pluginapi.Placement, shard uint32) (int, error) {
		z.count(p)
		return z.home(shard), nil
	}}.Allocate(s, shards)
}

// Rebalance implements pluginapi.Strategy. Shards that share a zone with their standby go first: evenness can wait.
func (Strategy) Rebalance(s *pluginapi.Snapshot) (pluginapi.Plan, error) {
	set, err := read(s.Config)
	if err != nil {
		return pluginapi.Plan{}, err
	}
	plan := pluginapi.Plan{Reason: s.Hold()}
	if set.tag != "" { // the host knows only zones, and would keep balancing standbys back beside their owners
		plan.Standbys = []pluginapi.StandbyMove{}
	}
	if plan.Reason != "" {
		return plan, nil
	}
	z, p := zonesOf(s, set.tag), s.Placement()
	z.count(p)
	limit := s.MoveLimit(p.Homed, set.limits)
	together, shards := z.movable(p)
	move := func(shard uint32, to int, reason string) {
		plan.Moves = append(plan.Moves, pluginapi.Move{Shard: shard, Target: to, Reason: reason})
		p.Take(s.OwnerOf(shard))
		p.Put(to)
		z.count(p)
	}
	for _, shard := range together[:min(limit, len(together))] {
		move(shard, z.home(shard), "away from the zone of its standby")
	}
	for len(plan.Moves) < limit {
		from, i, to := z.uneven(p, shards)
		if from == pluginapi.NoTarget {
			break
		}
		list := shards[from]
		shard := list[i]
		copy(list[1:i+1], list[:i]) // i is small, the list may be long
		shards[from] = list[1:]
		move(shard, to, "to where there are fewer")
	}
	return plan, nil
}

// zones numbers the zones, and counts the shards of their candidates. Where all candidates are in one, each node is a
// zone of its own: then at least no shard is on the node of its standby.
type zones struct {
	s        *pluginapi.Snapshot
	of       []int // by node: its zone
	shards   []int // by zone
	emptiest []int // by zone: the candidate with the fewest shards; NoTarget where there is none
	// The zones with the fewest shards, and with the fewest of the others, among those with a candidate; NoTarget
	// where there is none.
	least, next int
}

func zonesOf(s *pluginapi.Snapshot, tag string) *zones {
	z := &zones{s: s, of: make([]int, len(s.Nodes))}
	numbers := map[string]int{}
	for i := range s.Nodes {
		name := s.Nodes[i].Zone
		if tag != "" {
			name, _ = s.Nodes[i].Tag(tag)
		}
		number, ok := numbers[name]
		if !ok {
			number = len(numbers)
			numbers[name] = number
		}
		z.of[i] = number
	}
	many := len(numbers)
	if !slices.ContainsFunc(s.Candidates, func(c int) bool { return z.of[c] != z.of[s.Candidates[0]] }) {
		many = len(s.Nodes)
		for i := range z.of {
			z.of[i] = i
		}
	}
	z.shards, z.emptiest = make([]int, many), make([]int, many)
	return z
}

// count takes the counts of nodes as they are now.
func (z *zones) count(p *pluginapi.Placement) {
	for i := range z.shards {
		z.shards[i], z.emptiest[i] = 0, pluginapi.NoTarget
	}
	for _, c := range z.s.Candidates {
		zone := z.of[c]
		z.shards[zone] += p.Counts[c]
		if best := z.emptiest[zone]; best == pluginapi.NoTarget || p.Counts[c] < p.Counts[best] {
			z.emptiest[zone] = c
		}
	}
	z.least, z.next = pluginapi.NoTarget, pluginapi.NoTarget
	for zone, shards := range z.shards {
		switch {
		case z.emptiest[zone] == pluginapi.NoTarget:
		case z.least == pluginapi.NoTarget || shards < z.shards[z.least]:
			z.least, z.next = zone, z.least
		case z.next == pluginapi.NoTarget || shards < z.shards[z.next]:
			z.next = zone
		}
	}
}

// avoids returns the zone of the shard's standby, NoTarget where there is none.
func (z *zones) avoids(shard uint32) int {
	if z.s.Standby == nil || z.s.Standby[shard] == pluginapi.NoOwner {
		return pluginapi.NoTarget
	}
	return z.of[z.s.Standby[shard]]
}

// secondOutside reports whether a shard has a second standby outside a zone. It then outlives that zone as it is.
func (z *zones) secondOutside(shard uint32, zone int) bool {
	return z.s.Standby2 != nil && z.s.Standby2[shard] != pluginapi.NoOwner && z.of[z.s.Standby2[shard]] != zone
}

// home returns the emptiest node of the emptiest zone that is not the standby's; of that zone only where there is no
// other.
func (z *zones) home(shard uint32) int {
	zone := z.least
	if zone == pluginapi.NoTarget {
		return pluginapi.NoTarget
	}
	if zone == z.avoids(shard) && z.next != pluginapi.NoTarget {
		zone = z.next
	}
	return z.emptiest[zone]
}

// movable lists the shards that may move: those in the zone of their standby that can get away from it, and the others
// of each candidate.
func (z *zones) movable(p *pluginapi.Placement) (together []uint32, others [][]uint32) {
	others = make([][]uint32, len(z.s.Nodes))
	for _, c := range z.s.Candidates {
		others[c] = make([]uint32, 0, p.Counts[c])
	}
	joining := make([]bool, len(z.s.Owners)) // the new standby may be in another zone
	for _, j := range z.s.Joining {
		joining[j.Shard] = true
	}
	for i, owner := range z.s.Owners {
		shard := uint32(i)
		switch {
		case owner == pluginapi.NoOwner || others[owner] == nil || !p.Movable(shard) || joining[shard]:
		case z.next != pluginapi.NoTarget && z.avoids(shard) == z.of[owner] && !z.secondOutside(shard, z.of[owner]):
			together = append(together, shard)
		default:
			others[owner] = append(others[owner], shard)
		}
	}
	return together, others
}

// uneven returns a node, the index of one of its shards, and where that is better off: in the zone with the fewest
// shards; where zones are even, on the emptiest node of its own. There are at least two shards fewer, so that nothing
// goes to and fro. The node is NoTarget where all is even.
func (z *zones) uneven(p *pluginapi.Placement, shards [][]uint32) (from, i, to int) {
	from, most := pluginapi.NoTarget, 2
	for _, c := range z.s.Candidates {
		// To the next zone go shards whose standby is in the first.
		for _, zone := range [...]int{z.least, z.next} {
			if zone == pluginapi.NoTarget {
				continue
			}
			more := z.shards[z.of[c]] - z.shards[zone]
			if more < most || more == most && from != pluginapi.NoTarget && p.Counts[c] <= p.Counts[from] {
				continue
			}
			if at := slices.IndexFunc(shards[c], func(shard uint32) bool { return z.avoids(shard) != zone }); at >= 0 {
				from, i, to, most = c, at, z.emptiest[zone], more
			}
		}
	}
	if from != pluginapi.NoTarget {
		return from, i, to
	}
	for _, c := range z.s.Candidates {
		best := z.emptiest[z.of[c]]
		if more := p.Counts[c] - p.Counts[best]; len(shards[c]) > 0 && (more > most || more == most && from == pluginapi.NoTarget) {
			from, to, most = c, best, more
		}
	}
	return from, 0, to
}
