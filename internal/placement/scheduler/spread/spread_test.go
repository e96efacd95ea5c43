package spread

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func anyLink(Move) bool { return true }

func equal(n int) []Node { return slices.Repeat([]Node{{Weight: 100, Room: math.Inf(1)}}, n) }

// converge runs rounds as the leader does, and returns the number of moves.
func converge(t *testing.T, nodes []Node, shards []Shard) (total int) {
	for round := uint64(0); ; round++ {
		require.Less(t, round, uint64(1000))
		moves := New(nodes, shards).Moves(round > 0, round, anyLink)
		if total += len(moves); len(moves) == 0 {
			return total
		}
	}
}

// afterJoin has even owners on all nodes, but standbys only on the first three.
func afterJoin(rng *rand.Rand, nodes, count, standbys int) []Shard {
	shards := make([]Shard, count)
	for i := range shards {
		s := Shard{Owner: i % nodes, Standbys: [2]int{None, None}, Bytes: math.Exp(rng.NormFloat64()) * (1 << 20)}
		others := slices.DeleteFunc(rng.Perm(3), func(n int) bool { return n == s.Owner })
		copy(s.Standbys[:standbys], others)
		shards[i] = s
	}
	return shards
}

func TestStandbysBecomeEvenAndStay(t *testing.T) {
	for seed := range uint64(20) {
		rng, standbys := rand.New(rand.NewPCG(seed, 0)), int(1+seed%2)
		nodes := equal(6)
		nodes[5].Weight = 150
		shards := afterJoin(rng, len(nodes), 200, standbys)
		moved := converge(t, nodes, shards)
		assert.Less(t, moved, 200*standbys*3/4, "seed %d: a little over half must move", seed)

		count, bytes, total := make([]float64, len(nodes)), make([]float64, len(nodes)), 0.0
		pairs := map[[2]int]int{}
		for _, s := range shards {
			replicas := append([]int{s.Owner}, s.Standbys[:standbys]...)
			require.Len(t, slices.Compact(slices.Sorted(slices.Values(replicas))), 1+standbys)
			for k, n := range replicas {
				count[n], bytes[n], total = count[n]+float64(min(k, 1)), bytes[n]+s.Bytes, total+s.Bytes
				pairs[[2]int{s.Owner, n}] += min(k, 1)
			}
		}
		for n := range nodes {
			part := nodes[n].Weight / 650
			assert.InEpsilon(t, float64(200*standbys)*part, count[n], 0.15, "seed %d", seed)
			assert.InEpsilon(t, total*part, bytes[n], 0.10, "seed %d", seed)
		}
		for pair, n := range pairs {
			assert.Less(t, n, 34*standbys*2/5, "seed %d: %v would take over too much", seed, pair)
		}
		for range 20 {
			noisy := slices.Clone(shards)
			for i := range noisy {
				noisy[i].Bytes *= 1 + 0.03*rng.NormFloat64()
			}
			require.Zero(t, converge(t, nodes, noisy), "seed %d", seed)
		}
	}
}

func TestStandbysKeepTheirZones(t *testing.T) {
	var nodes []Node
	for _, zone := range "xyzxxxxxz" {
		nodes = append(nodes, Node{Weight: 1, Room: math.Inf(1), Zone: string(zone)})
	}
	shards := afterJoin(rand.New(rand.NewPCG(1, 0)), 3, 90, 2)
	assert.NotZero(t, converge(t, nodes, shards))
	onLast := 0
	for _, s := range shards {
		zones := []string{nodes[s.Owner].Zone, nodes[s.Standbys[0]].Zone, nodes[s.Standbys[1]].Zone}
		assert.ElementsMatch(t, []string{"x", "y", "z"}, zones)
		if slices.Contains(s.Standbys[:], 8) {
			onLast++
		}
	}
	assert.Greater(t, onLast, 25)
}

// Counts and bytes are even, but each node's failure would double the load of its neighbour.
func TestStandbysOfOneOwnerAreSpread(t *testing.T) {
	nodes := equal(5)
	shards := make([]Shard, 200)
	for i := range shards {
		shards[i] = Shard{Owner: i % 5, Standbys: [2]int{(i + 1) % 5, None}}
	}
	converge(t, nodes, shards)
	for owner, pairs := range New(nodes, shards).pairs {
		assert.Less(t, slices.Max(pairs), 16.0, "owner %d", owner)
	}
}

func TestNoMoveOverALinkThatFails(t *testing.T) {
	shards := afterJoin(rand.New(rand.NewPCG(1, 0)), 5, 50, 1)
	nodes := equal(5)
	moves := New(nodes, shards).Moves(false, 0, func(m Move) bool { return m.To != 3 })
	require.NotEmpty(t, moves)
	assert.False(t, slices.ContainsFunc(moves, func(m Move) bool { return m.To == 3 }))
}

func TestARoundIsBoundedByBytes(t *testing.T) {
	nodes := equal(4)
	for bytes, want := range map[float64]int{0: maxMoves, 1 << 30: movesPerNode} {
		shards := afterJoin(rand.New(rand.NewPCG(1, 0)), 3, 5000, 1)
		for i := range shards {
			shards[i].Bytes = bytes
		}
		assert.Len(t, New(nodes, shards).Moves(false, 0, anyLink), want)
	}
}

func TestASmallDiskIsNotFilled(t *testing.T) {
	nodes, shards := equal(4), afterJoin(rand.New(rand.NewPCG(1, 0)), 3, 100, 1)
	nodes[3].Room = 5 << 20
	received := 0.0
	for _, m := range New(nodes, shards).Moves(false, 0, anyLink) {
		if m.To == 3 {
			received += shards[m.Shard].Bytes
		}
	}
	assert.InDelta(t, 4<<20, received, 1<<20)
}

func BenchmarkRound(b *testing.B) {
	nodes := make([]Node, 100)
	for n := range nodes {
		nodes[n] = Node{Weight: 1, Room: math.Inf(1), Zone: fmt.Sprint(n % 3)}
	}
	shards := afterJoin(rand.New(rand.NewPCG(1, 0)), 100, 100_000, 2)
	for b.Loop() {
		New(nodes, slices.Clone(shards)).Moves(false, 0, anyLink)
	}
}
