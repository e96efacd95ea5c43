package workload

// What remains of a sample after one second: e^(-1/5) and e^(-1/60).
const fastDecay, slowDecay = 0.8187307530779818, 0.9834714538216175

// averages are a node's exponential moving averages of each shard's messages a second. Time before the first sample has
// no weight.
type averages struct {
	fast, slow             []float64
	fastWeight, slowWeight float64 // of all samples so far
}

func newAverages(shards int) averages {
	return averages{fast: make([]float64, shards), slow: make([]float64, shards)}
}

// add takes the counts of one second.
func (a *averages) add(counts []float64) {
	a.fastWeight, a.slowWeight = float64(a.fastWeight*fastDecay)+1, float64(a.slowWeight*slowDecay)+1
	for shard, count := range counts {
		a.fast[shard] += (count - a.fast[shard]) / a.fastWeight
		a.slow[shard] += (count - a.slow[shard]) / a.slowWeight
	}
}
