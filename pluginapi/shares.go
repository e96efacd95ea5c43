package pluginapi

import "slices"

// shareUnit is one shard in the result of Shares.
const shareUnit = 1000

// Shares returns the Goal.Shares of a strategy that gives each shard to the candidate whose load is then least. load
// returns the load of a node with so many shards, and must not fall as they rise. Pinned shards stay where they are.
// The unit is a thousandth of a shard, because nodes that tie for the last shards divide them.
func (s *Snapshot) Shares(load func(node, shards int) uint64) []uint64 { return s.SharesBy("", load) }

// SharesBy is Shares for shards that are weighed by a metric, as in Costs.
func (s *Snapshot) SharesBy(metric string, load func(node, cost int) uint64) []uint64 {
	f := newFilling(s, s.Placement().Costs(metric), load)
	f.narrow()
	left, tied := uint64(f.shards-f.sum(f.least)), uint64(max(f.sum(f.most)-f.sum(f.least), 1))
	shares := make([]uint64, len(s.Nodes))
	for _, c := range s.Candidates {
		part := (shareUnit*left*uint64(f.most[c]-f.least[c]) + tied - 1) / tied
		shares[c] = shareUnit*uint64(f.least[c]) + part
	}
	return shares
}

// filling searches for the level of load at which the candidates hold all shards. Its cost depends on the number of
// nodes, and hardly on that of the shards.
type filling struct {
	load       func(node, shards int) uint64
	candidates []int
	shards     int
	// Each node gets between least and most shards. The sum of least is at most shards, and that of most at least.
	least, most []int
}

func newFilling(s *Snapshot, costs *Costs, load func(node, shards int) uint64) *filling {
	n := len(s.Nodes)
	f := &filling{load: load, candidates: s.Candidates, least: make([]int, n), most: make([]int, n)}
	for _, pin := range s.Pinned {
		if owner := s.OwnerOf(pin.Shard); owner != NoTarget {
			f.least[owner] += costs.Of(pin.Shard)
		}
	}
	pinned := f.sum(f.least)
	f.shards = max(f.sum(costs.Held), pinned)
	for _, c := range s.Candidates {
		f.most[c] = f.least[c] + f.shards - pinned
	}
	return f
}

func (f *filling) sum(counts []int) (sum int) {
	for _, c := range f.candidates {
		sum += counts[c]
	}
	return sum
}

// narrow moves the bounds together until only ties are between them. As in quickselect, the load of one undecided
// node is the pivot. Each round narrows that node's bounds, even if load is not monotonic.
func (f *filling) narrow() {
	open, fit := slices.Clone(f.candidates), make([]int, len(f.least))
	for {
		open = slices.DeleteFunc(open, func(c int) bool { return f.least[c] == f.most[c] })
		if len(open) == 0 {
			return
		}
		node := open[len(open)/2]
		pivot := min((f.least[node]+f.most[node]+1)/2, 2*(f.least[node]+f.shards/len(f.candidates))+1)
		level := f.load(node, pivot)
		copy(fit, f.least)
		if level > 0 {
			f.fill(fit, open, level-1)
		}
		fit[node] = min(fit[node], pivot-1)
		if f.sum(fit) >= f.shards {
			copy(f.most, fit)
			continue
		}
		copy(f.least, fit)
		f.fill(fit, open, level)
		fit[node] = max(fit[node], pivot)
		if f.sum(fit) >= f.shards {
			copy(f.most, fit)
			return
		}
		copy(f.least, fit)
	}
}

// fill sets how many shards each of some nodes can hold without exceeding a level.
func (f *filling) fill(fit, nodes []int, level uint64) {
	for _, c := range nodes {
		low, high := f.least[c], f.most[c]
		for low < high {
			middle := (low + high + 1) / 2
			if f.load(c, middle) <= level {
				low = middle
			} else {
				high = middle - 1
			}
		}
		fit[c] = low
	}
}
