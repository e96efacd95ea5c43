package lab

import (
	"fmt"
	"math"
	"slices"

	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding/placement"
)

// RoundLoad is how a placement served the workload of one round. It is measured before the round's rebalance, so a
// move is judged by the load that follows it, not by the load that caused it.
type RoundLoad struct {
	// Traffic and Bytes are the load of the fullest candidate per unit of capacity, divided by a lower bound for any
	// placement: the fair share, or the largest shard on the largest node if that is more. They are 0 without load.
	Traffic float64 `json:"traffic"`
	Bytes   float64 `json:"bytes"`

	Stored  uint64 `json:"stored"`  // bytes of all shards
	Copied  uint64 `json:"copied"`  // bytes of the owners and standbys that went to a node without a replica
	Undone  int    `json:"undone"`  // moves back to a node that a move left at most 15 rounds earlier
	Unowned int    `json:"unowned"` // shards that allocate left without an owner, or on a node that drains or leaves

	Deferred int `json:"deferred,omitempty"` // moves that exceeded Options.CopyBudget

	Served *Served `json:"served,omitempty"` // nil without a Service
}

const (
	undoneWithin = 15   // rounds
	roundMillis  = 2000 // milliseconds: the default rebalance_interval
	initialAge   = 3600 // seconds, of a shard that has an owner at the start
)

// meter gives a cluster the load of a workload, and measures the placement.
type meter struct {
	c                *Cluster
	round            int
	actual, reported pluginapi.ShardLoads
	load             *RoundLoad  // of this round
	served           *servedType // nil without a Service
	budget           placement.CopyBudget

	holder []string          // by shard, the node with its state; it outlasts the owner in a move without a target
	known  []bool            // by shard: an owner has reported its load
	since  []int             // by shard, the second in which it got its owner
	moving map[uint32]bool   // shards that a rebalance has sent off and that have not arrived
	left   map[departure]int // the round in which a rebalance took a shard from a node
}

type departure struct {
	shard uint32
	node  string
}

func newMeter(c *Cluster) *meter {
	n := len(c.s.Owners)
	m := &meter{c: c, holder: make([]string, n), known: make([]bool, n), since: slices.Repeat([]int{-initialAge}, n),
		moving: map[uint32]bool{}, left: map[departure]int{}}
	for shard := range m.holder {
		m.holder[shard] = c.Owner(uint32(shard))
		m.known[shard] = m.holder[shard] != ""
	}
	for shard, age := range c.s.Load.Age {
		if age != pluginapi.UnknownLoad {
			m.since[shard] = m.second(1) - int(min(age, math.MaxInt32))
		}
	}
	c.s.Joining = nil
	m.replaceStandbys()
	return m
}

// begin takes the load of a round, whose events have happened.
func (m *meter) begin(r *Round, actual, reported pluginapi.ShardLoads) error {
	for _, l := range []pluginapi.ShardLoads{actual, reported} {
		for _, n := range []int{len(l.Entities), len(l.Rate), len(l.Bytes), len(l.Read), len(l.Write),
			len(l.RateFast), len(l.RateSlow), len(l.Work)} {
			if n != 0 && n != len(m.holder) {
				return fmt.Errorf("the workload has %d shards, the cluster has %d", n, len(m.holder))
			}
		}
	}
	r.Load = &RoundLoad{}
	m.round, m.actual, m.reported, m.load = r.Number, actual, reported, r.Load
	if m.served != nil {
		m.served.replaceTraffic()
	}
	m.failOver()
	m.replaceStandbys()
	return nil
}

// sent notes a move of a rebalance.
func (m *meter) sent(move Move) {
	m.moving[move.Shard], m.left[departure{move.Shard, move.From}] = true, m.round
}

// put gives a shard another owner, and counts what that costs.
func (m *meter) put(shard uint32, to int) {
	s := &m.c.s
	s.Owners[shard] = uint32(to) // NoTarget becomes NoOwner
	if to == pluginapi.NoTarget {
		return
	}
	from, name := s.NodeIndex(m.holder[shard]), m.c.name(to)
	switch {
	case from == pluginapi.NoTarget || from == to:
	case m.standbyOn(shard, to) != nil:
		*m.standbyOn(shard, to) = uint32(from)
	default:
		m.copy(shard)
	}
	if round, ok := m.left[departure{shard, name}]; ok && m.moving[shard] && m.round-round <= undoneWithin {
		m.load.Undone++
	}
	delete(m.moving, shard)
	m.holder[shard], m.since[shard] = name, m.second(m.round)
}

func (*meter) second(round int) int { return round * roundMillis / 1000 }

// copy counts a shard's bytes as copied.
func (m *meter) copy(shard uint32) {
	if len(m.actual.Bytes) > 0 {
		m.load.Copied += min(m.actual.Bytes[shard], math.MaxUint64-m.load.Copied)
	}
}

// measure judges the placement by the actual load.
func (m *meter) measure(unowned int) {
	rate := m.actual.RateFast
	if len(rate) == 0 {
		rate = m.actual.Rate
	}
	m.load.Traffic, m.load.Bytes = loadImbalance(m.c, rate), loadImbalance(m.c, m.actual.Bytes)
	for _, bytes := range m.actual.Bytes {
		m.load.Stored += bytes
	}
	if len(m.c.candidates()) > 0 {
		m.load.Unowned = unowned
	}
}

// loadImbalance is RoundLoad.Traffic or Bytes. It leaves out the shards that are not on a candidate.
func loadImbalance[T uint32 | uint64](c *Cluster, load []T) float64 {
	held, shown := make([]uint64, len(c.s.Nodes)), c.shown()
	var total, largest uint64
	for shard, v := range load {
		if owner := c.s.Owners[shard]; owner != pluginapi.NoOwner && shown[owner] {
			held[owner], total, largest = held[owner]+uint64(v), total+uint64(v), max(largest, uint64(v))
		}
	}
	if total == 0 {
		return 0
	}
	var fullest, capacity, strongest float64
	for i := range c.s.Nodes {
		if weight := float64(max(c.s.Nodes[i].Weight, 1)); shown[i] {
			fullest = max(fullest, float64(held[i])/weight)
			capacity, strongest = capacity+weight, max(strongest, weight)
		}
	}
	return math.Round(1e4*fullest/max(float64(total)/capacity, float64(largest)/strongest)) / 1e4
}
