package balanced_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/droverhq/drover/pluginapi"
)

// live is a cluster in closed loop. Messages arrive by chance, the host averages them and rebalances every two
// seconds, a move takes two to six, and each reading of a size is off by 3 %.
type live struct {
	*pluginapi.Snapshot
	t testing.TB
	r *rand.Rand

	rate, size []float64 // the truth
	fast, slow []float64
	stalls     bool      // each second, a node puts off a part of its messages, and at times most of them
	late       []float64 // those put off
	second     int
	arrives    map[uint32]int // by busy shard
	moves      int
	lastMove   int    // the second in which it was planned
	movesOf    []int  // by shard
	each       func() // changes the truth before each second; may be nil
	forgets    bool   // the strategy gets no memo
}

func newLive(t testing.TB, r *rand.Rand, nodes, standbys int, rate, size []float64) *live {
	n := len(rate)
	l := &live{Snapshot: even(cluster(nodes, n), 0, 0), t: t, r: r, rate: rate, size: size, stalls: *stalls,
		fast: make([]float64, n), slow: make([]float64, n), late: make([]float64, n), arrives: map[uint32]int{},
		movesOf: make([]int, n)}
	l.Load.RateFast, l.Load.RateSlow, l.Load.Age = make([]uint32, n), make([]uint32, n), make([]uint32, n)
	for _, owner := range l.Owners {
		others := r.Perm(nodes - 1)
		for i, column := range []*[]uint32{&l.Standby, &l.Standby2}[:standbys] {
			*column = append(*column, (owner+1+uint32(others[i]))%uint32(nodes))
		}
	}
	return l
}

func poisson(r *rand.Rand, mean float64) (n float64) {
	if mean > 30 {
		return max(math.Round(mean+math.Sqrt(mean)*r.NormFloat64()), 0)
	}
	for sum := r.ExpFloat64(); sum < mean; sum += r.ExpFloat64() {
		n++
	}
	return n
}

func (l *live) run(seconds int) {
	for range seconds {
		l.tick()
		if l.second%2 == 0 {
			l.rebalance()
		}
	}
}

func (l *live) tick() {
	l.second++
	l.Now += 1000
	if l.each != nil {
		l.each()
	}
	weight := func(period float64) float64 { return math.Expm1(-1/period) / math.Expm1(-float64(l.second)/period) }
	fast, slow := weight(5), weight(60)
	delayed := make([]float64, len(l.Nodes))
	for i := 0; l.stalls && i < len(delayed); i++ {
		if delayed[i] = l.r.Float64() / 4; l.r.IntN(30) == 0 {
			delayed[i] = 0.8
		}
	}
	for i, mean := range l.rate {
		late := mean * delayed[l.Owners[i]]
		count := poisson(l.r, mean-late+l.late[i])
		l.late[i] = late
		l.fast[i] += fast * (count - l.fast[i])
		l.slow[i] += slow * (count - l.slow[i])
		l.Load.Rate[i], l.Load.RateFast[i], l.Load.RateSlow[i] = uint32(count), uint32(1000*l.fast[i]),
			uint32(1000*l.slow[i])
		l.Load.Age[i]++
	}
	l.Busy = slices.DeleteFunc(l.Busy, func(b pluginapi.Busy) bool {
		if l.arrives[b.Shard] > l.second {
			return false
		}
		apply(l.Snapshot, []pluginapi.Move{{Shard: b.Shard, Target: b.Target}})
		l.Load.Age[b.Shard] = 0
		return true
	})
}

func (l *live) rebalance() {
	for i, size := range l.size {
		l.Load.Bytes[i] = uint64(size * (1 + 0.03*l.r.NormFloat64()))
	}
	if l.Seed = l.r.Uint64(); l.forgets {
		l.Memo = nil
	}
	for _, m := range plan(l.t, l.Snapshot).Moves {
		l.Busy = append(l.Busy, pluginapi.Busy{Shard: m.Shard, Target: m.Target})
		l.arrives[m.Shard], l.moves, l.lastMove = l.second+2+l.r.IntN(5), l.moves+1, l.second
		l.movesOf[m.Shard]++
		if *trace {
			l.t.Logf("%d s: shard %d (%.0f/s, %.0f MiB) to %d: %s; traffic %.2f, bytes %.2f", l.second, m.Shard,
				l.rate[m.Shard], l.size[m.Shard]/mib, m.Target, m.Reason,
				shares(l.Snapshot, l.rate), shares(l.Snapshot, l.size))
		}
	}
}

// deviation returns how far the worst node truly is from one of its shares.
func (l *live) deviation() (worst float64) {
	for _, share := range append(shares(l.Snapshot, l.rate), shares(l.Snapshot, l.size)...) {
		worst = max(worst, math.Abs(share-1))
	}
	return worst
}

// zipf spreads a total over entities by popularity. Each has a shard of its own, or a random one if they are more.
func zipf(r *rand.Rand, shards, entities int, exponent, total float64) []float64 {
	rate, sum, order := make([]float64, shards), 0.0, r.Perm(shards)
	for rank := range entities {
		shard, part := order[rank%shards], math.Pow(float64(rank+1), -exponent)
		if entities > shards {
			shard = r.IntN(shards)
		}
		rate[shard], sum = rate[shard]+part, sum+part
	}
	for i := range rate {
		rate[i] *= total / sum
	}
	return rate
}

func logNormal(r *rand.Rand, shards int, sigma float64) []float64 {
	size := make([]float64, shards)
	for i := range size {
		size[i] = 4 * mib * math.Exp(sigma*r.NormFloat64())
	}
	return size
}
