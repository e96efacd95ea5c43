// Package spread chooses moves that balance the standbys of one type. It is pure and deterministic.
//
// Three things should be even, each in proportion to a node's weight: its standbys, the bytes of all its replicas, and
// how the standbys of one owner are divided among the other nodes, which decides where its load goes when it fails.
// The penalty is the sum of the squared deviations. A move must lower it by a margin that is proportional to what it
// moves, so the moves end, and noise in the sizes does not undo them.
package spread

import (
	"cmp"
	"math"
	"slices"
)

// Node is a node that may get standbys.
type Node struct {
	Weight float64
	Zone   string
	Room   float64 // bytes that it may still get
	// Neighbors are the nodes that may get standbys of its shards. If no node has any, all may.
	Neighbors []int
}

// None stands for a place in Shard.Standbys that is empty.
const None = -1

// Shard lists the nodes of a shard's replicas, as indices.
type Shard struct {
	Owner    int
	Standbys [2]int
	Bytes    float64
}

// Move replaces the standby of a shard on one node by a standby on another. Shard is an index.
type Move struct{ Shard, From, To int }

const (
	countTolerance = 0.2     // of a share
	countSlack     = 2       // standbys; a deviation up to this is always tolerated
	bytesTolerance = 0.08    // of a share
	bytesWeight    = 6       // the square of the ratio of the two tolerances
	leastShare     = 4 << 20 // bytes; a smaller share counts as this, so nearly empty shards go by their number
	margin         = 0.04    // of a share: the difference between two nodes that a move must leave unused

	maxMoves = 256 // of one call
	// A node gets further moves only below one of these limits, so that a repair never waits long behind them.
	movesPerNode = 8
	bytesPerNode = 32 << 20
	window       = 64             // shards of a large type among which one move is chosen, if there is any
	maxSample    = 1024           // shards that one call considers
	largeType    = 64 * maxSample // shards, above which it considers a third as many
	maxScans     = 4              // of the whole sample in one call, if nodes have neighbors
	maxTargets   = 4              // nodes that one move considers, for each of count and bytes
)

// measure is a quantity that is divided among the nodes.
type measure struct {
	over  []float64 // by how much each node is above its share
	share []float64
	mean  float64 // of the shares
}

// divide compares what the nodes have with their shares. The mean share is at least least.
func divide(has []float64, nodes []Node, weight, least float64) measure {
	var total float64
	for _, v := range has {
		total += v
	}
	count := float64(len(nodes))
	m := measure{over: has, share: make([]float64, len(nodes)), mean: max(total/count, least)}
	for n := range nodes {
		part := nodes[n].Weight / weight
		m.over[n], m.share[n] = has[n]-total*part, m.mean*count*part
	}
	return m
}

func (m *measure) excess(n int) float64 { return m.over[n] / m.share[n] }

// gain is by how much the penalty falls if an amount moves between two nodes whose excesses differ by gap.
func (m *measure) gain(amount, gap float64, from, to int) float64 {
	return amount / m.mean * (2*gap - amount/m.share[from] - amount/m.share[to])
}

// netGain is the gain of moving an amount, less the margin.
func (m *measure) netGain(amount, margin float64, from, to int) float64 {
	return m.gain(amount, m.excess(from)-m.excess(to)-margin, from, to)
}

func (m *measure) move(amount float64, from, to int) {
	m.over[from] -= amount
	m.over[to] += amount
}

// Balance is the state of one search.
type Balance struct {
	nodes        []Node
	zones        []int // of the nodes, as numbers
	shards       []Shard
	count, bytes measure
	pairs        [][]float64 // standbys by owner and node; nil if nodes have neighbors
	ofOwner      []float64   // standbys of the shards of each node
	weight       float64
}

// New counts the replicas. Moves changes nodes and shards.
func New(nodes []Node, shards []Shard) *Balance {
	b := &Balance{nodes: nodes, shards: shards, ofOwner: make([]float64, len(nodes))}
	count, bytes := make([]float64, len(nodes)), make([]float64, len(nodes))
	local := slices.ContainsFunc(nodes, func(n Node) bool { return n.Neighbors != nil })
	zones := map[string]int{}
	for _, n := range nodes {
		zones[n.Zone] = cmp.Or(zones[n.Zone], len(zones)+1)
		b.zones = append(b.zones, zones[n.Zone])
		b.weight += n.Weight
		if !local {
			b.pairs = append(b.pairs, make([]float64, len(nodes)))
		}
	}
	for _, s := range shards {
		bytes[s.Owner] += s.Bytes
		for _, n := range s.Standbys {
			if n != None {
				count[n]++
				bytes[n] += s.Bytes
				if !local {
					b.pairs[s.Owner][n]++
				}
				b.ofOwner[s.Owner]++
			}
		}
	}
	b.count, b.bytes = divide(count, nodes, b.weight, 1), divide(bytes, nodes, b.weight, leastShare)
	return b
}

// pairShare is how many of an owner's standbys belong on a node.
func (b *Balance) pairShare(owner, n int) float64 {
	return b.ofOwner[owner] * b.nodes[n].Weight / (b.weight - b.nodes[owner].Weight)
}

// uneven reports whether a node is outside the tolerance.
func (b *Balance) uneven() bool {
	for n := range b.nodes {
		if math.Abs(b.count.over[n]) > max(countTolerance*b.count.share[n], countSlack) ||
			math.Abs(b.bytes.excess(n)) > bytesTolerance {
			return true
		}
	}
	for owner, pairs := range b.pairs {
		for n, has := range pairs {
			// Placement by hash deviates by about the square root.
			if share := b.pairShare(owner, n); has > 1.5*share+3*math.Sqrt(share)+countSlack {
				return true
			}
		}
	}
	return false
}

// Moves returns the best moves, at most one for a shard. The seed chooses the sample of a large type. allowed may veto
// a move.
//
// Balancing begins only outside the tolerance, and only if a move clears twice the margin. Once begun, it goes on as
// far as it can: ongoing says that the previous call has found moves.
func (b *Balance) Moves(ongoing bool, seed uint64, allowed func(Move) bool) (moves []Move) {
	if !ongoing && !b.uneven() {
		return nil
	}
	var sample []int
	stride := len(b.shards)/maxSample + 1
	if len(b.shards) > largeType { // listing them has used much of the caller's time
		stride *= 3
	}
	for i := int(seed % uint64(stride)); i < len(b.shards); i += stride {
		sample = append(sample, i)
	}
	if _, found := b.best(sample, 2*margin, allowed); !ongoing && !found {
		return nil
	}
	received, bytes := make([]int, len(b.nodes)), make([]float64, len(b.nodes))
	for scans := 0; len(moves) < maxMoves && len(sample) > 0 && (b.pairs != nil || scans < maxScans); {
		best, found := Move{}, false
		if stride > 1 || b.pairs == nil {
			first := len(moves) * window % len(sample)
			best, found = b.best(sample[first:min(first+window, len(sample))], margin, allowed)
		}
		if !found {
			best, found = b.best(sample, margin, allowed)
			scans++
		}
		// A worse move to another node would have to be corrected later.
		if !found || received[best.To] >= movesPerNode && bytes[best.To] >= bytesPerNode {
			break
		}
		b.apply(best)
		received[best.To]++
		bytes[best.To] += b.shards[best.Shard].Bytes
		moves, sample = append(moves, best), slices.DeleteFunc(sample, func(i int) bool { return i == best.Shard })
	}
	return moves
}

func (b *Balance) best(sample []int, margin float64, allowed func(Move) bool) (best Move, found bool) {
	var most float64
	var targets []int
	if b.pairs != nil {
		targets = b.targets()
	}
	for _, i := range sample {
		s := &b.shards[i]
		if b.pairs == nil {
			targets = b.nodes[s.Owner].Neighbors
		}
		for k, from := range s.Standbys {
			for _, to := range targets {
				if from == None || !b.fits(s, k, to) || s.Bytes > b.nodes[to].Room {
					continue
				}
				if gain := b.gain(s, margin, from, to); gain > most && allowed(Move{i, from, to}) {
					best, most, found = Move{i, from, to}, gain, true
				}
			}
		}
	}
	return best, found
}

// targets returns the emptiest nodes of each zone, since a standby may be unable to leave its zone.
func (b *Balance) targets() (targets []int) {
	order := make([]int, len(b.nodes))
	for _, m := range [...]*measure{&b.count, &b.bytes} {
		for n := range order {
			order[n] = n
		}
		slices.SortStableFunc(order, func(x, y int) int { return cmp.Compare(m.excess(x), m.excess(y)) })
		var zones []string
		for rank, n := range order {
			first := len(zones) < maxTargets && !slices.Contains(zones, b.nodes[n].Zone)
			if first {
				zones = append(zones, b.nodes[n].Zone)
			}
			if (first || rank < maxTargets) && !slices.Contains(targets, n) {
				targets = append(targets, n)
			}
		}
	}
	return targets
}

// fits reports whether a node can take the place of a shard's standby k, and leaves the shard in as many zones.
func (b *Balance) fits(s *Shard, k, to int) bool {
	other := s.Standbys[1-k]
	shared := func(n int) bool {
		return b.zones[n] == b.zones[s.Owner] || other != None && b.zones[n] == b.zones[other]
	}
	return to != s.Owner && to != other && to != s.Standbys[k] && (!shared(to) || shared(s.Standbys[k]))
}

func (b *Balance) gain(s *Shard, margin float64, from, to int) float64 {
	gain := b.count.netGain(1, margin, from, to) + bytesWeight*b.bytes.netGain(s.Bytes, margin, from, to)
	if b.pairs == nil {
		return gain
	}
	// A pair is measured in the share of its node, so that it weighs no more than the count.
	pair := func(n int) float64 { return (b.pairs[s.Owner][n] - b.pairShare(s.Owner, n)) / b.count.share[n] }
	return gain + b.count.gain(1, pair(from)-pair(to), from, to)
}

func (b *Balance) apply(m Move) {
	s := &b.shards[m.Shard]
	s.Standbys[slices.Index(s.Standbys[:], m.From)] = m.To
	b.nodes[m.To].Room -= s.Bytes
	b.count.move(1, m.From, m.To)
	b.bytes.move(s.Bytes, m.From, m.To)
	if b.pairs != nil {
		b.pairs[s.Owner][m.From]--
		b.pairs[s.Owner][m.To]++
	}
}
