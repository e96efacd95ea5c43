package balanced

import "slices"

const (
	// sampleSize is how many shards a call considers, and as many again on the overloaded nodes.
	sampleSize = 4096
	// maxVisits is how many shards a call draws them from. In a larger type the seed selects which.
	maxVisits = 24_000
	// stride is a prime above any number of shards, so steps of this length reach no shard twice.
	stride = 2_654_435_761
)

// drawSamples chooses the shards that the call considers: more of them on the nodes that have more to give away.
// An allocation needs only the large ones, so in a large type it makes do with each node's largest.
func (c *cluster) drawSamples(total load, allocating bool) {
	surplus, all := make([]float64, len(c.nodes)), 0.0
	for i, n := range c.nodes {
		for r, held := range c.held(n) {
			surplus[i] += positive(held/(total[r]+1) - n.weight/float64(len(c.nodes)))
		}
		all += surplus[i]
	}
	slowNodes := 0
	for _, n := range c.nodes {
		if n.condition == slow {
			slowNodes++
		}
	}
	samplers := make([]sampler, len(c.byIndex))
	for i, n := range c.nodes {
		size := uint64(max(sampleSize/len(c.nodes), 8))
		if all > 0 {
			size += uint64(sampleSize * surplus[i] / all)
		}
		if n.condition == slow {
			size = max(size, uint64(reliefSample/slowNodes))
		}
		samplers[n.index] = newSampler(&c.tally[n.index], size, max(float64(len(c.owners))/maxVisits, 1))
	}
	if !allocating || len(c.owners) <= maxVisits {
		c.sample(samplers, c.s.Seed)
	}
	for _, n := range c.nodes {
		n.sample = samplers[n.index].shards
		t := &c.tally[n.index]
		for _, shard := range [...]uint32{t.busiest, t.biggest} {
			if t.shards > 0 && c.owners[shard] == uint32(n.index) && !slices.Contains(n.sample, shard) {
				n.sample = append(n.sample, shard)
			}
		}
	}
}

// sampler picks some of a node's shards, each with a probability in proportion to its load: it adds up their loads and
// takes the shard at which the sum reaches 1. A shard that reaches it alone is always taken.
type sampler struct {
	sum                        float64
	perShard, perRate, perByte float64
	shards                     []uint32
}

// newSampler returns a sampler that takes about size shards, or all if there are no more, when it sees one shard in
// every. It leaves the largest shard out of its scale, because that may outweigh all others together.
func newSampler(t *tally, size uint64, every float64) sampler {
	s := sampler{perShard: 1, shards: make([]uint32, 0, min(t.shards, size+2))}
	if t.shards > size {
		third := float64(size) * every / 3
		s.perShard = third / float64(t.shards)
		s.perRate = third / float64(t.rate-t.peakRate+t.shards)
		s.perByte = third / float64(t.bytes-t.peakBytes+t.shards)
	}
	return s
}

// sample runs the samplers, which are by node index, over the shards.
func (g *signals) sample(samplers []sampler, seed uint64) {
	n := uint64(len(g.owners))
	i, step := n-1, uint64(1)
	if n > maxVisits {
		i, step = seed%n, stride%n
	}
	for range min(n, maxVisits) {
		if i += step; i >= n {
			i -= n
		}
		owner := g.owners[i]
		if uint(owner) >= uint(len(samplers)) {
			continue
		}
		// Adding 1 turns an unknown figure into 0 without a branch.
		s := &samplers[owner]
		s.sum += s.perShard + float64(float64(g.rate[i]+1)*s.perRate) + float64(float64(g.bytes[i]+1)*s.perByte)
		if s.sum >= 1 {
			s.sum = 0
			s.shards = append(s.shards, uint32(i))
		}
	}
}
