// Package loadaware is an example of a strategy that goes by load: a node gets its share of all that the shards cost,
// by its capacity. Nothing moves while each node is near enough to its share; where one is not, a rebalance takes few
// and heavy shards until all are.
//
// It never moves shards to and fro: each move makes the sum of squares of what nodes have beyond their shares smaller.
// All of it is integer arithmetic, so that the module decides as these tests do.
package loadaware

import (
	"cmp"
	"math"
	"math/bits"
	"slices"
	"strconv"

	"github.com/droverhq/drover/pluginapi"
)

// Defaults of the configuration.
const (
	DefaultMeasure   = "rate"
	DefaultBase      = 10
	DefaultHighWater = 120
	DefaultLowWater  = 100
	DefaultIdle      = 80
)

// Strategy is the example. Its zero value is ready.
type Strategy struct{}

type settings struct {
	measure         string
	base            uint64 // cost of a shard, beside its load
	high, low, idle uint64 // marks of a node, in percent of its share
	limits          pluginapi.MoveLimits
}

func read(c pluginapi.Config) (set settings, err error) {
	if set.measure, err = c.String("measure", DefaultMeasure); err != nil {
		return set, err
	}
	if set.measure != "rate" && set.measure != "entities" {
		return set, &pluginapi.ConfigError{Key: "measure", Message: `want "rate" or "entities"`}
	}
	for _, k := range []struct {
		key                 string
		into                *uint64
		def, least, largest uint64
	}{
		{"base", &set.base, DefaultBase, 1, math.MaxInt32},
		{"high_water", &set.high, DefaultHighWater, 100, 1000},
		{"low_water", &set.low, DefaultLowWater, 100, 1000},
		{"idle", &set.idle, DefaultIdle, 0, 100},
	} {
		if *k.into, err = c.Uint(k.key, k.def); err != nil {
			return set, err
		}
		if *k.into < k.least || *k.into > k.largest {
			return set, &pluginapi.ConfigError{Key: k.key, Message: "want a number from " + strconv.FormatUint(k.least, 10) + " to " + strconv.FormatUint(k.largest, 10)}
		}
	}
	if set.low > set.high {
		return set, &pluginapi.ConfigError{Key: "low_water", Message: "want at most high_water, " + strconv.FormatUint(set.high, 10)}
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
		Name:    "load-aware",
		Version: "1",
		Summary: "Load in proportion to capacity; nothing moves while every node is near its share.",
		Config: append([]pluginapi.ConfigKey{
			{Key: "measure", Type: "string", Default: DefaultMeasure, Help: `what load is: "rate" (messages a second) or "entities" (live ones)`},
			{Key: "base", Type: "uint", Default: DefaultBase, Help: "what a shard costs beside its load, in the same unit; the larger, the more the number of shards counts"},
			{Key: "high_water", Type: "uint", Default: DefaultHighWater, Help: "a node with more than this percentage of its share starts a rebalance"},
			{Key: "low_water", Type: "uint", Default: DefaultLowWater, Help: "which takes shards from nodes down to this percentage"},
			{Key: "idle", Type: "uint", Default: DefaultIdle, Help: "a node with less than this percentage of its share starts one too, as a new node does; 0: none does"},
		}, pluginapi.MoveLimitKeys()...),
	}
}

// Goal implements pluginapi.GoalStater: each node is within its marks, give or take the heaviest shard.
func (Strategy) Goal(s *pluginapi.Snapshot) (pluginapi.Goal, error) {
	set, err := read(s.Config)
	if err != nil {
		return pluginapi.Goal{}, err
	}
	b, costs := weigh(s, set, nil), make([]uint64, len(s.Owners))
	var heaviest, total, weights, slack uint64
	for shard := range costs {
		costs[shard] = uint64(b.cost(uint32(shard)))
		if s.Owners[shard] != pluginapi.NoOwner {
			heaviest, total = max(heaviest, costs[shard]), total+costs[shard]
		}
	}
	for _, c := range b.takers {
		weights += s.Nodes[c].Weight
	}
	for _, c := range b.takers { // the heaviest shard, in percent of the smallest share
		slack = max(slack, 100*heaviest*(weights/max(s.Nodes[c].Weight, 1)+1)/max(total, 1))
	}
	g := pluginapi.Goal{Costs: costs, Above: set.high - 100 + slack, Below: 100 - set.idle + slack}
	if set.low > 100 { // only nodes above that mark give shards, and there may be none
		g.Below = 100
	}
	return g, nil
}

// Allocate implements pluginapi.Strategy: each shard in turn goes to the node that lacks most of its share.
func (Strategy) Allocate(s *pluginapi.Snapshot, shards []uint32) (pluginapi.Homes, error) {
	set, err := read(s.Config)
	if err != nil {
		return pluginapi.Homes{}, err
	}
	p, b := s.Placement(), weigh(s, set, shards)
	if others := s.OtherShards(p); others != nil { // ties go to the first, so small types would all choose one node
		slices.SortStableFunc(b.takers, func(x, y int) int { return cmp.Compare(others[x], others[y]) })
	}
	homes := pluginapi.Homes{Nodes: make([]int, len(shards))}
	for i, shard := range shards {
		node, kept := p.Kept(shard)
		if !kept {
			node = b.neediest()
		}
		if node != pluginapi.NoTarget {
			b.beyond[node] += b.cost(shard)
		}
		homes.Nodes[i] = node
	}
	return homes, nil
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
	b := weigh(s, set, nil)
	reason := b.outside(set)
	if reason == "" {
		return pluginapi.Plan{Reason: "every node is near its share"}, nil
	}
	p := s.Placement()
	return pluginapi.Plan{Moves: b.level(set, p, s.MoveLimit(p.Homed, set.limits)), Reason: reason}, nil
}

// balance is what shards cost, and who has how much of it. A shard in handoff counts at its target.
type balance struct {
	s       *pluginapi.Snapshot
	load    []uint32 // of each shard, as it is told; nil where nothing is
	base    uint64
	average uint64 // load of a shard that is not told

	share  []int64 // by node: its part of all costs by capacity, rounded up; 0 for one that is no candidate
	beyond []int64 // by node: what its shards cost beyond that; negative where it lacks some
	takers []int   // candidates that may get shards: those with a capacity
}

// weigh counts everything that has a home or is on its way to one, and the new shards.
func weigh(s *pluginapi.Snapshot, set settings, shards []uint32) *balance {
	b := &balance{s: s, load: s.Load.Rate, base: set.base, share: make([]int64, len(s.Nodes)), beyond: make([]int64, len(s.Nodes))}
	if set.measure == "entities" {
		b.load = s.Load.Entities
	} else if s.Load.RateSlow != nil { // the noise in the rate of one second would move shards back and forth
		b.load = slices.Clone(s.Load.RateSlow)
		for shard, l := range b.load {
			if l != pluginapi.UnknownLoad {
				b.load[shard] = l / 1000
			}
		}
	}
	sum, known := uint64(0), uint64(0)
	for _, l := range b.load {
		if l != pluginapi.UnknownLoad {
			sum, known = sum+uint64(l), known+1
		}
	}
	b.average = sum / max(1, known)

	at := s.Owners
	if len(s.Busy)+len(s.Waiting) > 0 {
		at = slices.Clone(at)
	}
	for _, shard := range s.Waiting { // for a node that is away: no load until it is back
		if !s.IsCandidate(s.OwnerOf(shard)) {
			at[shard] = pluginapi.NoOwner
		}
	}
	for _, moving := range s.Busy {
		if moving.Target != pluginapi.NoTarget {
			at[moving.Shard] = uint32(moving.Target)
		}
	}
	total := int64(0)
	for shard, node := range at {
		if node != pluginapi.NoOwner {
			cost := b.cost(uint32(shard))
			b.beyond[node] += cost
			total += cost
		}
	}
	for _, shard := range shards {
		if at[shard] == pluginapi.NoOwner {
			total += b.cost(shard)
		}
	}
	b.divide(uint64(total))
	return b
}

// cost is that of one shard, from 1 to 2^31-1.
func (b *balance) cost(shard uint32) int64 {
	load := b.average
	if b.load != nil && b.load[shard] != pluginapi.UnknownLoad {
		load = uint64(b.load[shard])
	}
	return int64(min(b.base+load, math.MaxInt32))
}

// divide gives each candidate its share of the total. Where none has a capacity all have the same.
func (b *balance) divide(total uint64) {
	heaviest := uint64(0)
	for _, c := range b.s.Candidates {
		heaviest = max(heaviest, b.s.Nodes[c].Weight)
	}
	shift := max(0, bits.Len64(heaviest)-32) // so that the sum of all fits
	weights, sum := make([]uint64, len(b.s.Nodes)), uint64(0)
	for _, c := range b.s.Candidates {
		weight := b.s.Nodes[c].Weight
		if heaviest == 0 {
			weight = 1
		}
		if weight > 0 {
			weights[c] = max(1, weight>>shift)
			sum += weights[c]
			b.takers = append(b.takers, c)
		}
	}
	for _, c := range b.takers {
		hi, lo := bits.Mul64(total, weights[c])
		lo, carry := bits.Add64(lo, sum-1, 0)
		share, _ := bits.Div64(hi+carry, lo, sum)
		b.share[c] = int64(share)
		b.beyond[c] -= b.share[c]
	}
}

// neediest returns the node that lacks most of its share, the first one of several; NoTarget where there is none.
func (b *balance) neediest() int {
	best := pluginapi.NoTarget
	for _, c := range b.takers {
		if best == pluginapi.NoTarget || b.beyond[c] < b.beyond[best] {
			best = c
		}
	}
	return best
}

// above tells whether a node has more than so many percent of its share, below whether it has less.
func (b *balance) above(node int, percent uint64) bool {
	return (b.share[node]+b.beyond[node])*100 > b.share[node]*int64(percent)
}

func (b *balance) below(node int, percent uint64) bool {
	return (b.share[node]+b.beyond[node])*100 < b.share[node]*int64(percent)
}

// gives tells whether a node is above its low-water mark. Shares are rounded up, so one that is exactly at its share
// gives too: otherwise a new node could stay empty.
func (b *balance) gives(node int, set settings) bool {
	return b.above(node, set.low) || set.low == 100 && b.beyond[node] == 0
}

// outside returns which node is outside its marks, "" where none is.
func (b *balance) outside(set settings) string {
	for _, c := range b.s.Candidates {
		switch {
		case b.above(c, set.high):
			return b.s.Nodes[c].Name + " has more than " + strconv.FormatUint(set.high, 10) + " % of its share"
		case b.below(c, set.idle):
			return b.s.Nodes[c].Name + " has less than " + strconv.FormatUint(set.idle, 10) + " % of its share"
		}
	}
	return ""
}

// level moves shards from the node that is furthest beyond its share to the neediest one, while that makes the two
// more even.
func (b *balance) level(set settings, p *pluginapi.Placement, limit int) []pluginapi.Move {
	var moves []pluginapi.Move
	shards := b.movable(set, p)
	for len(moves) < limit {
		from, to := pluginapi.NoTarget, b.neediest()
		for _, c := range b.s.Candidates {
			if len(shards[c]) > 0 && b.gives(c, set) && (from == pluginapi.NoTarget || b.beyond[c] > b.beyond[from]) {
				from = c
			}
		}
		if from == pluginapi.NoTarget || to == pluginapi.NoTarget {
			break
		}
		amount := min(b.beyond[from], -b.beyond[to])
		if b.share[from] == 0 {
			amount = math.MaxInt64 // a node without capacity is emptied, wherever that leads
		}
		i := pick(shards[from], amount, b.beyond[from]-b.beyond[to])
		if i < 0 {
			shards[from] = nil // what it has is too heavy for anyone
			continue
		}
		cost, shard := shards[from][i].split()
		shards[from] = slices.Delete(shards[from], i, i+1)
		b.beyond[from] -= cost
		b.beyond[to] += cost
		moves = append(moves, pluginapi.Move{Shard: shard, Target: to})
	}
	return moves
}

// weighed is a shard with its cost: sorted, the lightest come first, and of the same cost the highest numbers.
type weighed uint64

func (w weighed) split() (cost int64, shard uint32) { return int64(w >> 32), ^uint32(w) }

// movable lists the shards of each giving node that may move.
func (b *balance) movable(set settings, p *pluginapi.Placement) [][]weighed {
	lists := make([][]weighed, len(b.s.Nodes))
	for _, c := range b.s.Candidates {
		if b.gives(c, set) {
			lists[c] = make([]weighed, 0, p.Counts[c])
		}
	}
	for i, node := range b.s.Owners {
		if shard := uint32(i); node != pluginapi.NoOwner && lists[node] != nil && p.Movable(shard) {
			lists[node] = append(lists[node], weighed(b.cost(shard))<<32|weighed(^shard))
		}
	}
	for _, list := range lists {
		slices.Sort(list)
	}
	return lists
}

// pick returns the index of the shard whose cost is nearest to the amount that is to be moved, so that few moves do.
// It is -1 where none is light enough to make two nodes that are so far apart more even.
func pick(list []weighed, amount, apart int64) int {
	i, lighter := last(list, amount), int64(0)
	if i >= 0 {
		lighter, _ = list[i].split()
	}
	if i+1 < len(list) {
		heavier, _ := list[i+1].split()
		// A move that leaves the two almost as far apart could be undone by noise.
		if heavier-amount < amount-lighter && 5*heavier <= 4*apart || i < 0 && 3*heavier <= 2*apart {
			return last(list, heavier)
		}
	}
	return i
}

// last returns the index of the last shard that costs at most so much, -1 where there is none.
func last(list []weighed, cost int64) int {
	i, _ := slices.BinarySearch(list, weighed(min(cost, math.MaxInt32)+1)<<32)
	return i - 1
}
