package balanced

import (
	"math"

	"github.com/droverhq/drover/pluginapi"
)

// Handler time is wall time, which a queue or a stall inflates. So by default traffic is counted in messages, and only
// the time that a shard takes far beyond its typical messages is added, as so many more of them.

const (
	// dearFactor is how many times the typical handler time a message may take without counting as more than one.
	dearFactor = 3
	// minExpense is the handler time of a shard, in microseconds a second, that is ignored.
	minExpense = 2000
	// minMessageTime stands for what a message costs outside its handler, in microseconds.
	minMessageTime = 20
)

// addExpenses adds the time of expensive handlers to rate.
func (g *signals) addExpenses(s *pluginapi.Snapshot) {
	l := &s.Load
	var work uint64
	for _, w := range l.Work {
		if w > minExpense && w != pluginapi.UnknownLoad {
			work += uint64(w)
		}
	}
	if work == 0 {
		return
	}
	g.detours += len(l.Work) * fuelPerExpense / fuelPerDetour
	typical := typicalTime(l)
	expenses, byNode := make([]float64, len(g.owners)), make([]float64, len(s.Nodes))
	found := false
	for shard, owner := range g.owners {
		if w := l.Work[shard]; owner != pluginapi.NoOwner && w > minExpense && w != pluginapi.UnknownLoad {
			usual := float64(dearFactor * typical * float64(l.RateSlow[shard]) / smoothedUnit)
			expenses[shard] = positive(float64(w) - usual - minExpense)
			byNode[owner], found = byNode[owner]+expenses[shard], found || expenses[shard] > 0
		}
	}
	if !found {
		return
	}
	parts := credibleParts(s, byNode, typical)
	rate := append([]uint32(nil), g.rate...)
	var total, squares, doubted float64
	for shard, owner := range g.owners {
		if owner == pluginapi.NoOwner || rate[shard] == pluginapi.UnknownLoad {
			continue
		}
		messages, expense := float64(rate[shard]), float64(expenses[shard]/typical*smoothedUnit)
		x := min(messages+float64(expense*parts[owner]), float64(pluginapi.UnknownLoad-1))
		rate[shard], total, doubted = uint32(x), total+x, doubted+float64(expense*(1-parts[owner]))
		squares += x * x / max(messages, 1)
	}
	g.rate, g.grain = rate, max(smoothedUnit*squares/max(total, 1), smoothedUnit)
	g.expensive, g.unconfirmed = g.grain > 2*smoothedUnit, doubted > total/float64(4*len(s.Nodes))
}

// typicalTime returns the handler time of the median message in microseconds, to within a factor of two.
func typicalTime(l *pluginapi.ShardLoads) float64 {
	const sizes = 32
	var messages, work [sizes]float64 // by the binary exponent of a message's time
	total := 0.0
	for shard, w := range l.Work {
		if rate := l.RateSlow[shard]; rate > 0 && rate != pluginapi.UnknownLoad && w != pluginapi.UnknownLoad {
			const mantissaBits, bias = 52, 1023
			size := min(math.Float64bits(1+float64(w)*smoothedUnit/float64(rate))>>mantissaBits-bias, sizes-1)
			messages[size], work[size], total = messages[size]+float64(rate), work[size]+float64(w), total+float64(rate)
		}
	}
	for size, below := 0, 0.0; size < sizes && total > 0; size++ {
		if below += messages[size]; below >= total/2 {
			return max(work[size]*smoothedUnit/messages[size], minMessageTime)
		}
	}
	return minMessageTime
}

// credibleParts returns how much of each node's expenses its present saturation bears out. The rest is time that shards
// spent in a queue, perhaps on their previous owner.
func credibleParts(s *pluginapi.Snapshot, expenses []float64, typical float64) []float64 {
	for i := range s.Nodes {
		if l := &s.Nodes[i].Load; l.Handled.Or(0) >= smoothedUnit {
			typical = min(typical, float64(l.ServiceTime.Or(math.MaxUint32)))
		}
	}
	parts := make([]float64, len(s.Nodes))
	for i := range parts {
		parts[i] = 1
		if l := &s.Nodes[i].Load; l.Busy.Known && expenses[i] > 0 {
			rate := float64(l.Handled.Or(0)) / smoothedUnit
			spent := max(float64(l.Busy.Value), float64(rate*float64(l.ServiceTime.Or(0))))
			parts[i] = min(2*positive(spent-float64(rate*typical))/expenses[i], 1)
		}
	}
	return parts
}
