package balanced_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies/balanced"
)

const mib = 1 << 20

// cluster returns equal nodes with even shard counts and no load.
func cluster(nodes, shards int) *pluginapi.Snapshot {
	s := &pluginapi.Snapshot{Type: "t", MaxMoves: 1024, Owners: make([]uint32, shards)}
	for range nodes {
		join(s)
	}
	for i := range s.Owners {
		s.Owners[i] = uint32(i % nodes)
	}
	return s
}

func join(s *pluginapi.Snapshot) {
	name := fmt.Sprintf("n%03d", len(s.Nodes))
	s.Candidates = append(s.Candidates, len(s.Nodes))
	s.Nodes = append(s.Nodes, pluginapi.Node{Name: name, Addr: name, Incarnation: name, State: pluginapi.StateUp,
		Version: "1", Weight: 100})
}

// even gives every shard the same load.
func even(s *pluginapi.Snapshot, rate uint32, bytes uint64) *pluginapi.Snapshot {
	s.Load.Rate = slices.Repeat([]uint32{rate}, len(s.Owners))
	s.Load.Bytes = slices.Repeat([]uint64{bytes}, len(s.Owners))
	return s
}

// smooth adds the averages of a load that has been steady for long, and of shards that have not moved.
func smooth(s *pluginapi.Snapshot) *pluginapi.Snapshot {
	s.Load.RateSlow, s.Load.Age = slices.Clone(s.Load.Rate), slices.Repeat([]uint32{3600}, len(s.Owners))
	for i, rate := range s.Load.Rate {
		if rate != pluginapi.UnknownLoad {
			s.Load.RateSlow[i] = uint32(min(1000*uint64(rate), uint64(pluginapi.UnknownLoad-1)))
		}
	}
	s.Load.RateFast, s.Load.Work = slices.Clone(s.Load.RateSlow), slices.Clone(s.Load.RateSlow)
	return s
}

// skew gives the shards independent log-normal rates and sizes.
func skew(r *rand.Rand, s *pluginapi.Snapshot) *pluginapi.Snapshot {
	even(s, 0, 0)
	for i := range s.Owners {
		s.Load.Rate[i] = uint32(300 * math.Exp(r.NormFloat64()))
		s.Load.Bytes[i] = uint64(50 * mib * math.Exp(r.NormFloat64()))
	}
	return s
}

// shares returns each candidate's load as a multiple of its fair share.
func shares[T uint32 | uint64 | float64](s *pluginapi.Snapshot, column []T) []float64 {
	held, total, weights := make([]float64, len(s.Nodes)), 0.0, 0.0
	for i, owner := range s.Owners {
		held[owner] += float64(column[i])
		total += float64(column[i])
	}
	for _, c := range s.Candidates {
		weights += float64(s.Nodes[c].Weight)
	}
	var out []float64
	for _, c := range s.Candidates {
		out = append(out, held[c]/total*weights/float64(s.Nodes[c].Weight))
	}
	return out
}

// apply makes the moves. A standby that takes over changes places with the owner.
func apply(s *pluginapi.Snapshot, moves []pluginapi.Move) {
	for _, m := range moves {
		for _, column := range [...][]uint32{s.Standby, s.Standby2} {
			if column != nil && column[m.Shard] == uint32(m.Target) {
				column[m.Shard] = s.Owners[m.Shard]
			}
		}
		s.Owners[m.Shard] = uint32(m.Target)
	}
}

// plan rebalances once, and checks that the host would accept every move. It leaves the memo in s.
func plan(t testing.TB, s *pluginapi.Snapshot) pluginapi.Plan {
	t.Helper()
	p, err := balanced.Strategy{}.Rebalance(s)
	require.NoError(t, err)
	require.NotEmpty(t, p.Reason)
	require.LessOrEqual(t, len(p.Memo), pluginapi.MaxMemo)
	s.Memo = p.Memo
	require.LessOrEqual(t, uint64(len(p.Moves)), s.MaxMoves)
	placement, seen := s.Placement(), map[uint32]bool{}
	for _, m := range p.Moves {
		owner := s.OwnerOf(m.Shard)
		if !placement.Movable(m.Shard) || seen[m.Shard] || !s.IsCandidate(m.Target) || !s.IsCandidate(owner) ||
			owner == m.Target || m.Reason == "" {
			t.Fatalf("invalid move %+v from node %d", m, owner)
		}
		seen[m.Shard] = true
	}
	return p
}

// settle rebalances until nothing moves. It returns all moves, and how many took a shard back to where it has been.
func settle(t testing.TB, s *pluginapi.Snapshot) (moves []pluginapi.Move, undone int) {
	t.Helper()
	left := map[[2]uint32]bool{}
	for quiet := 0; len(moves) <= 2*len(s.Owners); {
		p := plan(t, s)
		if quiet++; len(p.Moves) > 0 {
			quiet = 0
		} else if quiet == 2 { // the first call without a move may release shards
			return moves, undone
		}
		for _, m := range p.Moves {
			if left[[2]uint32{m.Shard, uint32(m.Target)}] {
				undone++
			}
			left[[2]uint32{m.Shard, s.Owners[m.Shard]}] = true
		}
		apply(s, p.Moves)
		moves = append(moves, p.Moves...)
	}
	t.Fatalf("still moving after %d moves", len(moves))
	return nil, 0
}

func configure(t testing.TB, s *pluginapi.Snapshot, table map[string]any) {
	t.Helper()
	var err error
	s.Config, err = pluginapi.NewConfig(table)
	require.NoError(t, err)
}
