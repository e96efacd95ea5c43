package lab

import (
	"fmt"
	"math"
	"slices"

	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/simulator/model"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// RoundLoad is how a placement served the workload of one round. It is measured before the round's rebalance, so a
// move is judged by the load that follows it, not by the load that caused it.
type RoundLoad struct {
	// Traffic and Bytes are the load of the fullest candidate per unit of capacity, divided by a lower bound for any
	// placement: the fair share, or the largest shard on the largest node if that is more. They are 0 without load.
	Traffic float64 `json:"traffic"`
	Bytes   float64 `json:"bytes"`
	Metric  string  `json:"metric,omitempty"` // by which Traffic is judged, unless that is the rate of messages

	Stored  uint64 `json:"stored"`  // bytes of all shards
	Copied  uint64 `json:"copied"`  // bytes of the owners, and of the strategy's standbys, that needed a copy
	Undone  int    `json:"undone"`  // moves back to a node that a move left at most 15 rounds earlier
	Unowned int    `json:"unowned"` // shards that allocate left without an owner, or on a node that drains or leaves

	// HostCopied is the bytes of the standbys that the host has replaced or balanced by itself.
	HostCopied uint64 `json:"hostCopied,omitempty"`

	// Disrupted is the price of the moves that copied nothing: their shards' part of all connections, or of all shards
	// if there are no connections. It is the mean over the types.
	Disrupted float64 `json:"disrupted,omitempty"`

	Deferred int `json:"deferred,omitempty"` // moves that exceeded Options.CopyBudget

	Served *Served `json:"served,omitempty"` // nil without a Service
}

const (
	undoneWithin = 15   // rounds
	roundMillis  = 2000 // milliseconds: the default rebalance_interval
)

// meter holds the load of one type on the model, and measures its placement.
type meter struct {
	metricState
	c                *Cluster
	round            int
	hasWorkload      bool
	actual, reported pluginapi.ShardLoads
	load             *RoundLoad  // of this round
	served           *servedType // nil without a Service

	prices   []float64         // by shard, as parts of 1; nil until a move of the round needs them
	planned  []uint32          // the shards of this round's plan
	declined map[uint32]bool   // shards for which allocate has named no owner
	left     map[departure]int // the round in which a rebalance took a shard from a node
}

type departure struct {
	shard uint32
	node  sharding.NodeID
}

func newMeter(c *Cluster, o *Options) *meter {
	return &meter{
		c: c, declined: map[uint32]bool{}, left: map[departure]int{},
		metricState: metricState{
			options: o, reconnecting: map[uint32]reconnection{}, averages: map[[2]string]float64{},
		},
	}
}

// begin takes the load of a round. Without a workload, the cluster keeps its own.
func (m *meter) begin(r *Round, workload func(int) (actual, reported pluginapi.ShardLoads)) (err error) {
	r.Load = &RoundLoad{}
	m.round, m.reported, m.load, m.planned, m.prices = r.Number, m.c.s.Load, r.Load, nil, nil
	if workload == nil {
		return nil
	}
	m.hasWorkload = true
	m.actual, m.reported = workload(r.Number)
	for _, l := range []pluginapi.ShardLoads{m.actual, m.reported} {
		for _, c := range l.Metrics {
			if n := len(c.Values); n != len(m.c.s.Owners) {
				return fmt.Errorf("the metric %q has %d shards, the cluster has %d", c.Name, n, len(m.c.s.Owners))
			}
		}
		for _, n := range []int{len(l.Entities), len(l.Rate), len(l.Bytes), len(l.Read), len(l.Write),
			len(l.RateFast), len(l.RateSlow), len(l.Work)} {
			if n != 0 && n != len(m.c.s.Owners) {
				return fmt.Errorf("the workload has %d shards, the cluster has %d", n, len(m.c.s.Owners))
			}
		}
	}
	if m.served != nil {
		m.served.replaceTraffic()
	}
	m.delayMetrics()
	r.Load.Metric, err = m.trafficMetric()
	return err
}

// answered follows a call of the strategy.
func (m *meter) answered(a *Answer) {
	for _, h := range a.Homes {
		delete(m.declined, h.Shard)
		if h.Node == "" {
			m.declined[h.Shard] = true
		}
	}
	if a.Op == pluginapi.OpRebalance {
		m.planned = nil
		for _, mv := range slices.Concat(a.Moves, a.Standbys) {
			m.planned = append(m.planned, mv.Shard)
		}
	}
}

// count adds the cost of a move to the round.
func (m *meter) count(mv model.Move) {
	copies := mv.Copies && len(m.actual.Bytes) > 0 && m.actual.Bytes[mv.Shard] > 0
	if copies {
		sum := &m.load.Copied
		if mv.Standby && !mv.Chosen {
			sum = &m.load.HostCopied
		}
		*sum += min(m.actual.Bytes[mv.Shard], math.MaxUint64-*sum)
	}
	if mv.Standby || mv.From == "" {
		return
	}
	if !copies {
		if len(m.prices) != len(m.c.s.Owners) {
			m.prices = movePrices(&m.actual, len(m.c.s.Owners))
		}
		m.load.Disrupted += m.prices[mv.Shard]
	}
	if m.options.Reconnect > inheritedRounds {
		m.reconnecting[mv.Shard] = reconnection{m.round + m.options.Handoff, m.reconnecting[mv.Shard].missing}
	}
	if !mv.Optional {
		return
	}
	if round, ok := m.left[departure{mv.Shard, mv.To}]; ok && m.round-round <= undoneWithin {
		m.load.Undone++
	}
	m.left[departure{mv.Shard, mv.From}] = m.round
}

// movePrices returns the price of each shard's move if that copies nothing, as parts of 1.
func movePrices(load *pluginapi.ShardLoads, shards int) []float64 {
	prices, total := scheduler.MovePrices(load, shards)
	for i := range prices {
		prices[i] /= total
	}
	return prices
}

// end completes a round, given the shards that still need an owner.
func (m *meter) end(needy []uint32) {
	if len(m.reported.Rate) > 0 {
		m.c.s.Load.Rate = m.reported.Rate
	}
	if len(m.c.candidates()) > 0 {
		m.load.Unowned = len(slices.DeleteFunc(needy, func(shard uint32) bool { return !m.declined[shard] }))
	}
}

// measure judges the placement by the actual load.
func (m *meter) measure() {
	rate := m.actual.RateFast
	if len(rate) == 0 {
		rate = m.actual.Rate
	}
	if m.load.Metric != "" {
		rate = m.actual.Metric(m.load.Metric)
	}
	m.averageNodeMetrics()
	m.load.Traffic, m.load.Bytes = loadImbalance(m.c, rate), loadImbalance(m.c, m.actual.Bytes)
	for _, bytes := range m.actual.Bytes {
		m.load.Stored += bytes
	}
}

// loadImbalance is RoundLoad.Traffic or Bytes. It leaves out unknown figures, and the shards that are not on a
// candidate.
func loadImbalance[T uint32 | uint64](c *Cluster, load []T) float64 {
	held, shown := make([]uint64, len(c.s.Nodes)), c.shown()
	var total, largest uint64
	for shard, v := range load {
		if owner := c.s.Owners[shard]; owner != pluginapi.NoOwner && shown[owner] && v != ^T(0) {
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
