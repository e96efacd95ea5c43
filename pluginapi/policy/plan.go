package policy

import (
	"slices"

	"github.com/droverhq/drover/pluginapi"
)

// movesRemembered is how long a settled placement remembers its moves, in milliseconds.
const movesRemembered = 1_800_000

// plan makes the second moves that are due, and single moves. If there is no single move, it looks for pairs.
func (t *search) plan(limits pluginapi.MoveLimits) pluginapi.Plan {
	most := t.s.MoveLimit(t.p.Homed, limits)
	moves := t.secondMoves(most)
	limits.Moves = uint64(most - len(moves))
	all, kept := t.steps, t.steps*3/4*int(bit(t.memo.pairsFirst))
	t.steps -= kept
	more := t.rebalance(limits)
	t.steps, t.memo.pairsFirst = t.steps+kept, false
	if len(more) == 0 && t.needsPairs() && len(moves) < most {
		starved := t.steps < all*3/4
		more = t.findPairs(most - len(moves))
		t.memo.pairsFirst = kept == 0 && starved || kept > 0 && len(t.memo.reservations) > 0
	}
	moves = append(moves, more...)
	t.remember(moves)
	if t.hard != 0 || t.memo.lost {
		t.memo.at = t.s.Now
	}
	return pluginapi.Plan{Moves: moves, Memo: t.memo.encode(t.s)}
}

// needsPairs reports whether some term can block a single move that would help.
func (t *search) needsPairs() bool { return len(t.limits) > 0 || len(t.spreads) > 0 && t.measured }

// remember notes which shards a plan moves, and whether the placement has settled. Only measured loads have noise.
func (t *search) remember(moves []pluginapi.Move) {
	m, isMeasured := &t.memo, func(c column) bool { return c.measured }
	if !t.needsPairs() || !t.measured && !slices.ContainsFunc(t.limits, isMeasured) {
		m.quietCalls, m.moved = 0, nil
		return
	}
	switch {
	case len(m.reservations) > 0 || len(moves) >= unsettlingMoves || len(moves) > 0 && m.quietCalls < settledCalls:
		m.quietCalls = 0
	case !m.pairsFirst:
		m.quietCalls = min(m.quietCalls+1, settledCalls)
	}
	for _, move := range moves {
		m.moved = append(m.moved, move.Shard)
	}
	m.moved = m.moved[max(len(m.moved)-mostMoved, 0):]
	if m.quietCalls < settledCalls {
		m.forgetAt = t.s.Now + movesRemembered
	} else if t.s.Now >= m.forgetAt {
		m.moved = nil
	}
}

// countMoves reads the last moves from the memo.
func (t *search) countMoves() {
	shards := 0
	t.moves = make([]uint8, len(t.at))
	for _, shard := range t.memo.moved {
		if int(shard) < len(t.moves) {
			shards += int(bit(t.moves[shard] == 0))
			t.moves[shard] = min(t.moves[shard]+1, 2)
		}
	}
	t.repeats = shards/movesPerRepeat - (len(t.memo.moved) - shards)
}
