package queueing

import "math"

// What remains of a sample after one second: e^(-1/5) and e^(-1/60).
const fastDecay, slowDecay = 0.8187307530779818, 0.9834714538216175

// Averages are a node's exponential moving averages of a figure of each shard. Time before the first sample has no
// weight.
type Averages struct {
	Fast, Slow             []float64
	fastWeight, slowWeight float64 // of all samples so far
}

// NewAverages returns averages without samples.
func NewAverages(shards int) Averages {
	return Averages{Fast: make([]float64, shards), Slow: make([]float64, shards)}
}

// Add takes the figures of one second.
func (a *Averages) Add(counts []float64) {
	a.fastWeight, a.slowWeight = float64(a.fastWeight*fastDecay)+1, float64(a.slowWeight*slowDecay)+1
	for shard, count := range counts {
		a.Fast[shard] += (count - a.Fast[shard]) / a.fastWeight
		a.Slow[shard] += (count - a.Slow[shard]) / a.slowWeight
	}
}

// Column converts figures to a unit, and keeps them below the value that means unknown.
func Column(figures []float64, factor float64) []uint32 {
	out := make([]uint32, len(figures))
	for i, x := range figures {
		out[i] = uint32(min(math.Round(x*factor), math.MaxUint32-1))
	}
	return out
}
