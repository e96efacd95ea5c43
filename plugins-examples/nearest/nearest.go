// Package nearest is an example of a strategy that brings shards near to something: to a zone, as that of the clients,
// or to a node, as that of a database. How near a node is says its network coordinate, which Serf keeps up to date. A
// bound on the shards of a node keeps the nearest one from getting them all.
//
// Coordinates are floats, and never rest. So a distance is rounded to microseconds by operations that have the same
// bits everywhere; and a shard moves for a gain that is larger than the unrest, or away from a node that has too many,
// never for evenness alone: nothing goes to and fro.
package nearest

import (
	"math"
	"strconv"

	"github.com/droverhq/drover/pluginapi"
)

// Defaults of the configuration.
const (
	DefaultGain = 1000
	DefaultMost = 150
)

// Strategy is the example. Its zero value is ready.
type Strategy struct{}

type settings struct {
	zone, node string // what to be near to; both "": nothing
	gain       uint64 // microseconds, at least 1
	most       uint64 // percent of an even part of the shards, at least 100
	limits     pluginapi.MoveLimits
}

func read(c pluginapi.Config) (set settings, err error) {
	if set.zone, err = c.String("zone", ""); err != nil {
		return set, err
	}
	if set.node, err = c.String("node", ""); err != nil {
		return set, err
	}
	if set.zone != "" && set.node != "" {
		return set, &pluginapi.ConfigError{Key: "node", Message: "want a zone or a node to be near to, got both"}
	}
	if set.gain, err = c.Uint("gain", DefaultGain); err != nil {
		return set, err
	}
	if set.gain == 0 {
		return set, &pluginapi.ConfigError{Key: "gain", Message: "want at least 1 microsecond"}
	}
	if set.most, err = c.Uint("most", DefaultMost); err != nil {
		return set, err
	}
	if set.most < 100 || set.most > 100_000 {
		return set, &pluginapi.ConfigError{Key: "most", Message: "want a percentage from 100 to 100000"}
	}
	if set.zone == "" && set.node == "" {
		set.most = 100 // nothing speaks for being uneven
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
		Name:    "nearest",
		Version: "1",
		Summary: "Shards live as near to a zone or a node as a bound on the shards of a node allows.",
		Config: append([]pluginapi.ConfigKey{
			{Key: "zone", Type: "string", Default: "", Help: "zone to be near to"},
			{Key: "node", Type: "string", Default: "", Help: "or node to be near to; without either the shards are spread evenly"},
			{Key: "gain", Type: "uint", Default: DefaultGain, Help: "microseconds of round-trip time that are worth a move"},
			{Key: "most", Type: "uint", Default: DefaultMost, Help: "most shards of a node, in percent of what it had if all nodes had the same"},
		}, pluginapi.MoveLimitKeys()...),
		IgnoresCapacity: true,
	}
}

// Goal implements pluginapi.GoalStater: no node exceeds the bound, and none has shards while a clearly nearer one has
// room.
func (Strategy) Goal(s *pluginapi.Snapshot) (pluginapi.Goal, error) {
	set, err := read(s.Config)
	g, m, p := pluginapi.Goal{Measure: pluginapi.MeasureNone}, survey(s, set), s.Placement()
	nearest := unknown // among the nodes with room
	for _, c := range s.Candidates {
		if p.Counts[c] < m.most {
			nearest = min(nearest, m.distance[c])
		}
	}
	for node, shards := range m.movable(p, 1) {
		switch d := m.distance[node]; {
		case len(shards) == 0 || m.lost != "":
		case p.Counts[node] > m.most:
			g.Misplaced(p, shards[0], "its node has more than "+strconv.Itoa(m.most)+" shards")
		case d != unknown && d > nearest && d-nearest >= m.gain+m.gain/2:
			g.Misplaced(p, shards[0], "a nearer node has room")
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
	m := survey(s, set)
	if m.lost != "" {
		pluginapi.Log(pluginapi.LevelWarn, m.lost+": shards are spread evenly")
	}
	return pluginapi.OneByOne{Place: func(_ *pluginapi.Snapshot, p *pluginapi.Placement, _ uint32) (int, error) {
		return m.nearest(p.Counts), nil
	}}.Allocate(s, shards)
}

// Rebalance implements pluginapi.Strategy.
func (Strategy) Rebalance(s *pluginapi.Snapshot) (pluginapi.Plan, error) {
	set, err := read(s.Config)
	if err != nil {
		return pluginapi.Plan{}, err
	}
	if reason := s.Hold(); reason != "" {
		return pluginapi.Plan{Reason: reason}, nil
	}
	m := survey(s, set)
	if m.lost != "" {
		return pluginapi.Plan{Reason: m.lost}, nil // it may be back soon: everything stays
	}
	p := s.Placement()
	limit := s.MoveLimit(p.Homed, set.limits)
	shards := m.movable(p, limit)
	var plan pluginapi.Plan
	for len(plan.Moves) < limit {
		from, to, reason := m.next(p.Counts, shards)
		if from == pluginapi.NoTarget {
			break
		}
		plan.Moves = append(plan.Moves, pluginapi.Move{Shard: shards[from][0], Target: to, Reason: reason})
		shards[from] = shards[from][1:]
		p.Take(from)
		p.Put(to)
	}
	return plan, nil
}

// unknown is the distance of a node whose coordinate says nothing: further than any.
const unknown uint64 = math.MaxUint64

// landscape is how far each candidate is away.
type landscape struct {
	s        *pluginapi.Snapshot
	distance []uint64 // by node, in microseconds
	gain     uint64   // that is worth a move
	most     int      // shards that a node may have
	lost     string   // why no distance is known, "" where one is
}

func survey(s *pluginapi.Snapshot, set settings) *landscape {
	m := &landscape{s: s, distance: make([]uint64, len(s.Nodes)), gain: set.gain}
	parts := 100 * uint64(max(1, len(s.Candidates)))
	m.most = int((uint64(len(s.Owners))*set.most + parts - 1) / parts)
	if set.zone == "" && set.node == "" || len(s.Candidates) == 0 {
		return m
	}
	var around []pluginapi.Coord
	for i := range s.Nodes {
		if set.there(&s.Nodes[i]) {
			around = append(around, s.Nodes[i].Coord)
		}
	}
	m.lost = "no candidate's distance from " + set.zone + set.node + " is known"
	for _, c := range s.Candidates {
		if !set.there(&s.Nodes[c]) {
			m.distance[c] = between(around, s.Nodes[c].Coord)
		}
		if m.distance[c] != unknown {
			m.lost = ""
		}
	}
	return m
}

// there tells whether the node is where shards are to be.
func (set settings) there(n *pluginapi.Node) bool {
	if set.node != "" {
		return n.Name == set.node
	}
	return n.Zone == set.zone
}

// between returns the microseconds to the nearest of some coordinates. Serf starts each with an error of 1.5; while
// that is above 1 it is a guess.
func between(around []pluginapi.Coord, c pluginapi.Coord) uint64 {
	best := unknown
	for _, a := range around {
		seconds, ok := a.RTT(c)
		if !ok || !(a.Error <= 1 && c.Error <= 1) {
			continue
		}
		if us := float64(seconds * 1e6); us >= 0 && us < 1<<53 { // beyond these the conversion differs between machines
			best = min(best, uint64(us))
		}
	}
	return best
}

// nearest returns, of the candidates that have room, the nearest one: within half the gain the one with the fewest
// shards, and the first one of several. NoTarget: there is none.
func (m *landscape) nearest(counts []int) int {
	least := unknown
	for _, c := range m.s.Candidates {
		if counts[c] < m.most {
			least = min(least, m.distance[c])
		}
	}
	best := pluginapi.NoTarget
	for _, c := range m.s.Candidates {
		if counts[c] < m.most && m.distance[c]-least <= m.gain/2 && (best == pluginapi.NoTarget || counts[c] < counts[best]) {
			best = c
		}
	}
	return best
}

// movable lists the lowest shards of each candidate that may move, as many as may move at all.
func (m *landscape) movable(p *pluginapi.Placement, limit int) [][]uint32 {
	lists := make([][]uint32, len(m.s.Nodes))
	for _, c := range m.s.Candidates {
		lists[c] = make([]uint32, 0, min(limit, p.Counts[c]))
	}
	for i, owner := range m.s.Owners {
		if shard := uint32(i); owner != pluginapi.NoOwner && len(lists[owner]) < cap(lists[owner]) && p.Movable(shard) {
			lists[owner] = append(lists[owner], shard)
		}
	}
	return lists
}

// next returns the move that matters most: away from the node that has most shards too many, or else from the furthest
// one to one that is nearer by the gain. The source is NoTarget where there is none.
func (m *landscape) next(counts []int, shards [][]uint32) (from, to int, reason string) {
	full, far, to := pluginapi.NoTarget, pluginapi.NoTarget, m.nearest(counts)
	if to == pluginapi.NoTarget {
		return pluginapi.NoTarget, to, ""
	}
	for _, c := range m.s.Candidates {
		if len(shards[c]) == 0 {
			continue
		}
		if counts[c] > m.most && (full == pluginapi.NoTarget || counts[c] > counts[full]) {
			full = c
		}
		if d := m.distance[c]; d != unknown && d > m.distance[to] && d-m.distance[to] >= m.gain && (far == pluginapi.NoTarget || d > m.distance[far]) {
			far = c
		}
	}
	switch {
	case full != pluginapi.NoTarget:
		return full, to, "its node has more than " + strconv.Itoa(m.most) + " shards"
	case far != pluginapi.NoTarget:
		return far, to, "nearer by " + strconv.FormatUint(m.distance[far]-m.distance[to], 10) + " µs"
	}
	return pluginapi.NoTarget, to, ""
}
