package judge

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/simulator/model"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// spareMoves is how many moves beyond the necessary ones are never a finding.
const spareMoves = 3

// minGain is the least part of what moves that must remain as a gain of some node.
const minGain = 0.4

// pathOf lists the moves of a shard.
func pathOf(moves []model.Move, shard uint32) string {
	var steps []string
	var reason string
	for _, mv := range moves {
		if mv.Shard != shard {
			continue
		}
		step := fmt.Sprintf("%s→%s", mv.From, mv.To)
		if mv.Standby {
			step = "standby " + step
		} else if mv.From == "" {
			step = fmt.Sprint("allocated to ", mv.To)
		}
		steps, reason = append(steps, step), mv.Reason
	}
	if len(steps) > maxRepeats {
		steps = append([]string{"…"}, steps[len(steps)-maxRepeats:]...)
	}
	return strings.Join(steps, ", ") + reasonText(reason)
}

// place is a role on a node, of one shard or of all.
type place struct {
	node    sharding.NodeID
	standby bool
	shard   uint32
}

// repeatedMoves compares the moves with those that lead straight to the same placement.
func repeatedMoves(in *pluginapi.Snapshot, moves []model.Move) string {
	if in != nil && slices.ContainsFunc(measuresOf(in), measure.isSkewed) { // it allocates before it knows that load
		moves = slices.DeleteFunc(slices.Clone(moves), func(mv model.Move) bool { return mv.From == "" })
	}
	gains, times := map[place]int{}, map[uint32]int{}
	var worst uint32
	for _, mv := range moves {
		gains[place{mv.From, mv.Standby, mv.Shard}]--
		gains[place{mv.To, mv.Standby, mv.Shard}]++
		times[mv.Shard]++
		if times[mv.Shard] > times[worst] {
			worst = mv.Shard
		}
	}
	needed := 0
	for _, gain := range gains { // unordered: a sum
		needed += max(gain, 0)
	}
	if len(moves) <= needed+needed*2/3+spareMoves {
		return ""
	}
	return fmt.Sprintf("it placed shards %d times to reach a placement that needs %d; for example shard %d: %s",
		len(moves), needed, worst, pathOf(moves, worst))
}

// crossingMoves finds moves that cancel each other out: by every measure, nodes get back most of what they give away.
func crossingMoves(measures []measure, moves []model.Move) string {
	if slices.ContainsFunc(measures, measure.isSkewed) { // evening out such load takes exchanges
		return ""
	}
	var needed float64
	for k, m := range measures {
		gains, moved, gained := map[place]float64{}, 0.0, 0.0
		for _, mv := range moves {
			gains[place{node: mv.From, standby: mv.Standby}] -= m.shards[mv.Shard]
			gains[place{node: mv.To, standby: mv.Standby}] += m.shards[mv.Shard]
			moved += m.shards[mv.Shard]
		}
		for _, gain := range slices.Sorted(maps.Values(gains)) {
			gained += max(gain, 0)
		}
		if k == 0 {
			needed = gained
		}
		if moved > 0 && gained >= minGain*moved || len(moves) <= int(needed)+2*spareMoves {
			return ""
		}
	}
	return fmt.Sprintf("it placed shards %d times where %.0f would give each node as many: nodes get back most of "+
		"what they give away", len(moves), needed)
}

// surplusCopies is the stricter check for a strategy that balances only the number of shards. It compares the owners
// that need a copy with those that give each node its final number.
func surplusCopies(moves []model.Move) string {
	gains, gave, copies := map[sharding.NodeID]int{}, map[sharding.NodeID]int{}, 0
	for _, mv := range moves {
		if mv.Standby {
			continue
		}
		gains[mv.From]--
		gains[mv.To]++
		gave[mv.From]++
		if mv.Copies || mv.From == "" {
			copies++
		}
	}
	needed, most, example := 0, 0, ""
	for _, node := range slices.Sorted(maps.Keys(gains)) {
		needed += max(gains[node], 0)
		if got := gains[node] + gave[node]; min(got, gave[node]) > most {
			most, example = min(got, gave[node]), fmt.Sprintf("node %s got %d and gave %d away", node, got, gave[node])
		}
	}
	if copies <= needed+needed/5+spareMoves {
		return ""
	}
	return fmt.Sprintf("it placed shards %d times where %d would give each node as many: %s", copies, needed, example)
}

// uselessMoves finds rebalances without which the owners would be at least as even by every measure.
func uselessMoves(g *group, moves []model.Move) string {
	moves = slices.DeleteFunc(slices.Clone(moves), func(mv model.Move) bool { return !mv.Optional || mv.Standby })
	if len(moves) <= spareMoves {
		return ""
	}
	in := g.in
	for _, m := range g.measures {
		with := g.sums(m)
		without := slices.Clone(with)
		for _, mv := range moves {
			from, to := in.NodeIndex(string(mv.From)), in.NodeIndex(string(mv.To))
			if !in.IsCandidate(from) || !in.IsCandidate(to) {
				return ""
			}
			without[from] += m.shards[mv.Shard]
			without[to] -= m.shards[mv.Shard]
		}
		peak, squares := g.unevenness(m, with)
		otherPeak, otherSquares := g.unevenness(m, without)
		if peak < otherPeak || squares < otherSquares*(1-1e-9) {
			return ""
		}
		shares := g.shares(m, with) // those of a goal may be rounded, which misleads the figures above
		if g.hasShares() && g.surplus(with, shares) < g.surplus(without, shares)*(1-1e-9) {
			return ""
		}
	}
	shard, traffic := moves[0].Shard, ""
	if in.Load.RateSlow != nil {
		traffic = fmt.Sprintf(", with %.0f messages/s", floats(in.Load.RateSlow)[shard]/1000)
	}
	return fmt.Sprintf("%d moves made the nodes no more even by any measure; for example shard %d%s: %s", len(moves),
		shard, traffic, pathOf(moves, shard))
}
