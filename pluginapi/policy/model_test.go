package policy

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// instance evens out cpu by cores, and limits mem. If counted is set, it limits the number of shards instead.
type instance struct {
	Seed        int
	Fill        float64
	CPU, Mem    []uint32
	cores, most []uint64
	counted     bool
}

func (in *instance) policy() Policy {
	p := Policy{
		Balance: []Load{{Of: "cpu", Capacity: func(n *pluginapi.Node) uint64 { return in.cores[number(n)] }}},
		Limit:   []Limit{{Of: "mem", Most: func(n *pluginapi.Node) uint64 { return in.most[number(n)] }}},
	}
	if in.counted {
		p.Limit[0].Of = Shards
	}
	return p
}

// busiest returns the most cpu for each core, as a multiple of the mean.
func (in *instance) busiest(owners []uint32) float64 {
	held, total, cores := make([]float64, len(in.cores)), 0.0, 0.0
	for shard, n := range owners {
		held[n], total = held[n]+float64(in.CPU[shard]), total+float64(in.CPU[shard])
	}
	for _, c := range in.cores {
		cores += float64(c)
	}
	return peak(in.cores, held) / (total / cores)
}

func randomInstance(r *rand.Rand, nodes, shards int, fill float64, counted bool) *instance {
	in, total, sum, sizes := &instance{Fill: fill, counted: counted}, 0.0, 0.0, make([]float64, shards)
	for n := range nodes {
		kind := [][2]uint64{{8, 16000}, {4, 16000}, {4, 32000}}[n%3]
		if counted {
			kind = [2]uint64{4, uint64(math.Ceil(float64(shards) / float64(nodes) / fill))}
		}
		in.cores, in.most, total = append(in.cores, kind[0]), append(in.most, kind[1]), total+float64(kind[1])
	}
	for i := range sizes {
		sizes[i] = math.Exp(0.7 * r.NormFloat64())
		sum += sizes[i]
	}
	for _, size := range sizes {
		in.CPU = append(in.CPU, 1+uint32(300*math.Exp(0.8*r.NormFloat64())))
		in.Mem = append(in.Mem, uint32(size*fill*total/sum))
	}
	if counted {
		in.Mem = times(shards, 1)
	}
	return in
}

// anneal returns the lowest busiest that it finds with no node above 94 %, or above the mean fill and 1 % more.
func (in *instance) anneal(r *rand.Rand) float64 {
	nodes, shards, ceiling := len(in.cores), len(in.CPU), max(0.94, in.Fill+0.01)
	if in.counted {
		ceiling = 1
	}
	owners, cpu, mem, mean := make([]uint32, shards), make([]float64, nodes), make([]float64, nodes), 0.0
	for s := range owners {
		n := s % nodes
		owners[s], cpu[n], mem[n] = uint32(n), cpu[n]+float64(in.CPU[s]), mem[n]+float64(in.Mem[s])
		mean += float64(in.CPU[s])
	}
	var cores float64
	for _, c := range in.cores {
		cores += float64(c)
	}
	mean /= cores
	energy := func(n uint32, cpu, mem float64) float64 {
		x, over := max(cpu/float64(in.cores[n])/mean-1, 0), mem/float64(in.most[n])/ceiling-1
		if over > 0 {
			return 4*x*x + 20*over + 0.02
		}
		return 4 * x * x
	}
	best, rounds := math.Inf(1), 400
	for round := range rounds {
		heat := 0.1 * math.Pow(1e-5, float64(round)/float64(rounds))
		for range max(10*shards, 1500) {
			s, u, back := r.IntN(shards), r.IntN(shards), r.IntN(3) > 0
			a, b, dc, dm := owners[s], uint32(r.IntN(nodes)), float64(in.CPU[s]), float64(in.Mem[s])
			if back {
				b, dc, dm = owners[u], dc-float64(in.CPU[u]), dm-float64(in.Mem[u])
			}
			rise := energy(a, cpu[a]-dc, mem[a]-dm) + energy(b, cpu[b]+dc, mem[b]+dm) -
				energy(a, cpu[a], mem[a]) - energy(b, cpu[b], mem[b])
			if a != b && (rise <= 0 || rise < 12*heat && rise < heat*r.ExpFloat64()) {
				cpu[a], mem[a], cpu[b], mem[b], owners[s] = cpu[a]-dc, mem[a]-dm, cpu[b]+dc, mem[b]+dm, b
				if back {
					owners[u] = a
				}
			}
		}
		fits := true
		for n := range mem {
			fits = fits && mem[n] <= ceiling*float64(in.most[n])
		}
		if fits {
			best = min(best, in.busiest(owners))
		}
	}
	return best
}

// fills returns the multiple of its limit that each node runs.
func (in *instance) fills(owners []uint32) []float64 {
	fills := make([]float64, len(in.most))
	for shard, n := range owners {
		if n != none {
			fills[n] += float64(in.Mem[shard])
		}
	}
	for n := range fills {
		fills[n] /= float64(in.most[n])
	}
	return fills
}

// A model is a host that carries out moves one by one. A round takes 2 s.
type model struct {
	policy  Policy
	s       *pluginapi.Snapshot
	r       *rand.Rand
	single  bool                       // no exchanges
	slowest int                        // rounds that a stop may take, besides the first
	skips   func(pluginapi.Move) bool  // nil: never
	forgets float64                    // the chance that a memo is lost
	noise   float64                    // of each figure in each round
	actual  [][]uint32                 // by metric
	ends    map[uint32]int             // the round in which a busy shard stops
	watch   func(shard uint32, to int) // sees each start

	round, moves, released, lastMove, steps, longest int
	since                                            map[uint32]int
}

func newModel(p Policy, nodes int, owners []uint32, metrics ...pluginapi.ShardMetric) *model {
	m := &model{policy: p, s: &pluginapi.Snapshot{Owners: owners, MaxMoves: 1024}, r: rand.New(rand.NewPCG(1, 2))}
	m.s.Stoppable = true
	m.ends, m.since = map[uint32]int{}, map[uint32]int{}
	for n := range nodes {
		m.s.Nodes = append(m.s.Nodes, pluginapi.Node{Name: fmt.Sprintf("%04d", n), Weight: 100})
		m.s.Candidates = append(m.s.Candidates, n)
	}
	for _, metric := range metrics {
		m.actual, metric.Values = append(m.actual, metric.Values), slices.Clone(metric.Values)
		m.s.Load.Metrics = append(m.s.Load.Metrics, metric)
	}
	return m
}

func inTurn(nodes, shards int) []uint32 { return even(nodes, shards).Owners }

func (in *instance) model() *model {
	return newModel(in.policy(), len(in.cores), inTurn(len(in.cores), len(in.CPU)),
		pluginapi.ShardMetric{Name: "cpu", Values: in.CPU}, pluginapi.ShardMetric{Name: "mem", Values: in.Mem})
}

// isFull counts a shard at its owner and at its target, as the host does.
func (m *model) isFull(n int) bool {
	if m.s.MaxShards == 0 {
		return false
	}
	count := 0
	for _, owner := range m.s.Owners {
		if int(owner) == n {
			count++
		}
	}
	for _, b := range m.s.Busy {
		if b.Target == n {
			count++
		}
	}
	return count >= int(m.s.MaxShards)
}

func (m *model) start(shard uint32, to int) {
	m.s.Owners[shard] = uint32(to)
	if m.watch != nil {
		m.watch(shard, to)
	}
}

// step plays a round, and reports whether anything is still to be done.
func (m *model) step() bool {
	s := m.s
	m.round++
	s.Now, s.Seed = s.Now+2000, m.r.Uint64()
	for k, values := range m.actual {
		for shard := 0; m.noise > 0 && shard < len(values); shard++ {
			s.Load.Metrics[k].Values[shard] = uint32(float64(values[shard])*(1+m.noise*(2*m.r.Float64()-1)) + 0.5)
		}
	}
	m.r.Shuffle(len(s.Busy), func(i, j int) { s.Busy[i], s.Busy[j] = s.Busy[j], s.Busy[i] })
	s.Busy = slices.DeleteFunc(s.Busy, func(b pluginapi.Busy) bool {
		if m.ends[b.Shard] <= m.round && b.Target == pluginapi.NoTarget {
			s.Owners[b.Shard], m.since[b.Shard] = none, m.round
		} else if m.ends[b.Shard] <= m.round {
			m.start(b.Shard, b.Target)
		}
		return m.ends[b.Shard] <= m.round
	})
	if m.forgets > 0 && m.r.Float64() < m.forgets {
		s.Memo = nil
	}
	m.allocate()
	var p pluginapi.Plan
	t := newSearch(new(m.policy), s)
	steps := t.steps
	if m.single {
		p.Moves = t.rebalance(pluginapi.NoMoveLimits)
	} else {
		p = t.plan(pluginapi.NoMoveLimits)
	}
	s.Memo, m.steps = p.Memo, max(m.steps, steps-t.steps)
	for _, move := range p.Moves {
		if s.IsBusy(move.Shard) || s.Owners[move.Shard] == none || int(s.Owners[move.Shard]) == move.Target ||
			move.Target == pluginapi.NoTarget && !s.Stoppable {
			panic("invalid move")
		}
		if m.skips != nil && m.skips(move) || move.Target != pluginapi.NoTarget && m.isFull(move.Target) {
			continue
		}
		s.Busy = append(s.Busy, pluginapi.Busy{Shard: move.Shard, Target: move.Target})
		m.ends[move.Shard], m.moves, m.lastMove = m.round+1+m.r.IntN(m.slowest+1), m.moves+1, m.round
		if move.Target == pluginapi.NoTarget {
			m.released++
		}
	}
	return len(p.Moves)+len(s.Busy) > 0 || len(t.memo.reservations) > 0
}

func (m *model) allocate() {
	var shards []uint32
	for shard, n := range m.s.Owners {
		if n == none {
			shards = append(shards, uint32(shard))
		}
	}
	in := *m.s
	in.Candidates = slices.DeleteFunc(slices.Clone(in.Candidates), m.isFull)
	if len(shards)*len(in.Candidates) == 0 {
		return
	}
	for i, n := range newSearch(new(m.policy), &in, shards...).allocate(shards).Nodes {
		if n != pluginapi.NoTarget && !m.isFull(n) {
			m.start(shards[i], n)
			m.longest = max(m.longest, m.round-m.since[shards[i]])
		}
	}
}

// settle plays until the policy has had nothing to do for long enough, and reports whether that has happened.
func (m *model) settle(rounds int) bool {
	for quiet, end := 0, m.round+rounds; m.round < end; {
		quiet++
		if m.step() {
			quiet = 0
		} else if quiet > settledCalls+2 {
			return true
		}
	}
	return false
}
