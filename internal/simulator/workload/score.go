package workload

import (
	"cmp"
	"math"
	"slices"

	"github.com/droverhq/drover/host/harness/lab"
)

// Imbalance sums up a ratio of lab.RoundLoad over the rounds that had load.
type Imbalance struct {
	Mean float64 `json:"mean"`
	Peak float64 `json:"peak"`
	Last float64 `json:"last"`
}

// Score sums up one or more runs. An imbalance is nil if no round had such load.
type Score struct {
	Imbalance *Imbalance `json:"imbalance"` // in each round, the worse of traffic and bytes
	Traffic   *Imbalance `json:"traffic"`
	Bytes     *Imbalance `json:"bytes"`
	Moves     int        `json:"moves"`
	Undone    int        `json:"undone"`
	Copied    uint64     `json:"copied"`   // bytes
	Stored    uint64     `json:"stored"`   // bytes at the end
	Failures  int        `json:"failures"` // calls without a decision
	Unowned   int        `json:"unowned"`  // the most shards that a round left without an owner

	HostCopied uint64 `json:"hostCopied,omitempty"` // bytes of the standbys that the host has placed

	Disrupted float64  `json:"disrupted,omitempty"` // the sum of lab.RoundLoad.Disrupted
	Metrics   []string `json:"metrics,omitempty"`   // by which traffic was judged in some rounds

	Deferred int         `json:"deferred,omitempty"` // moves that exceeded the copy budget, each time they were planned
	Served   *lab.Served `json:"served,omitempty"`   // nil without callers
	Cost     float64     `json:"cost,omitempty"`     // what Rank orders by; see SetCosts

	rounds int
}

// AllCopied returns the bytes that the strategy and the host have copied together.
func (s *Score) AllCopied() uint64 { return s.Copied + min(s.HostCopied, math.MaxUint64-s.Copied) }

// Worse returns the higher of a round's two ratios.
func Worse(l *lab.RoundLoad) float64 { return max(l.Traffic, l.Bytes) }

// ScoreOf scores the rounds of runs that had a workload. Every round counts the same.
func ScoreOf(runs ...*lab.Run) Score {
	var s Score
	var loads []*lab.RoundLoad
	for _, run := range runs {
		var stored uint64
		for i := range run.Rounds {
			r := &run.Rounds[i]
			s.Failures += len(r.Failures)
			if r.Load == nil {
				continue
			}
			loads, stored = append(loads, r.Load), r.Load.Stored
			s.Moves, s.Undone, s.Unowned = s.Moves+len(r.Moves), s.Undone+r.Load.Undone, max(s.Unowned, r.Load.Unowned)
			s.HostCopied += min(r.Load.HostCopied, math.MaxUint64-s.HostCopied)
			s.Deferred, s.Disrupted = s.Deferred+r.Load.Deferred, s.Disrupted+r.Load.Disrupted
			if name := r.Load.Metric; name != "" && !slices.Contains(s.Metrics, name) {
				s.Metrics = append(s.Metrics, name)
			}
			s.Copied += min(r.Load.Copied, math.MaxUint64-s.Copied)
		}
		s.Stored += min(stored, math.MaxUint64-s.Stored)
	}
	s.Disrupted = math.Round(1e4*s.Disrupted) / 1e4
	s.Served, s.rounds = lab.ServedIn(runs...), len(loads)
	s.Imbalance = imbalanceOf(loads, Worse)
	s.Traffic = imbalanceOf(loads, func(l *lab.RoundLoad) float64 { return l.Traffic })
	s.Bytes = imbalanceOf(loads, func(l *lab.RoundLoad) float64 { return l.Bytes })
	return s
}

func imbalanceOf(loads []*lab.RoundLoad, ratio func(*lab.RoundLoad) float64) *Imbalance {
	var out Imbalance
	sum, n := 0.0, 0.0
	for _, l := range loads {
		if x := ratio(l); x > 0 {
			sum, n, out.Peak, out.Last = sum+x, n+1, max(out.Peak, x), x
		}
	}
	if n == 0 {
		return nil
	}
	out.Mean = math.Round(1e4*sum/n) / 1e4
	return &out
}

// Failed tells whether the strategy failed a call or left a shard without an owner. The other figures then describe
// the host's fallback, or only a part of the load.
func (s *Score) Failed() bool { return s.Failures > 0 || s.Unowned > 0 }

const (
	// CopyPrice is the cost of copying all state, or of disrupting all connections, once in copyPeriod.
	CopyPrice = 0.1
	// copyPeriod is ten minutes, in rounds. A shorter run counts as that long: the gain of a move outlasts it.
	copyPeriod = 300
)

// SetCosts sets the cost of each strategy on each workload, scores[strategy][workload], and in total. Scores that are
// nil, failed or met no load get none.
//
// With callers, the cost is the best throughput of any strategy over this one's, times the fourth root of its p99 over
// the best, over the part of its messages that succeeded. The root keeps p99, which varies far more than throughput,
// from deciding alone. Without callers, the cost is the mean imbalance: the factor by which the fullest node lowers
// what the cluster can take. Moves add to both.
//
// The total is the mean over all rounds. In it, the workloads with callers are judged by their joint figures, so that
// the total cost agrees with the total throughput and p99 that are shown beside it.
func SetCosts(scores [][]*Score, totals []*Score) {
	// others returns what the callers of each ranked strategy got.
	others := func(of func(strategy int) *Score) (all []*lab.Served) {
		for i, total := range totals {
			if total != nil && !total.Failed() {
				all = append(all, of(i).Served)
			}
		}
		return all
	}
	for i, total := range totals {
		if total == nil || total.Failed() {
			continue
		}
		var sum, rounds float64
		for w, s := range scores[i] {
			if s.Imbalance == nil {
				continue
			}
			alone, jointly, moved := s.Imbalance.Mean, s.Imbalance.Mean, s.Disrupted
			if s.Served != nil {
				alone = serviceCost(s.Served, others(func(j int) *Score { return scores[j][w] }))
				jointly = serviceCost(total.Served, others(func(j int) *Score { return totals[j] }))
			}
			if s.Stored > 0 {
				moved += float64(s.AllCopied()) / float64(s.Stored)
			}
			price := CopyPrice * moved / max(1, float64(s.rounds)/copyPeriod)
			s.Cost = math.Round(1e4*(alone+price)) / 1e4
			sum, rounds = sum+float64((jointly+price)*float64(s.rounds)), rounds+float64(s.rounds)
		}
		total.Cost = math.Round(1e4*sum/max(rounds, 1)) / 1e4
	}
}

// leastFigure stands in for a figure of 0 in a ratio.
const leastFigure = 1e-4

// serviceCost compares throughput and p99 with the best of all, and adds failures.
func serviceCost(own *lab.Served, all []*lab.Served) float64 {
	throughput, p99 := max(own.Throughput, leastFigure), max(own.P99, leastFigure)
	highest, lowest := throughput, p99
	for _, other := range all {
		highest, lowest = max(highest, other.Throughput), min(lowest, max(other.P99, leastFigure))
	}
	return highest / throughput * math.Sqrt(math.Sqrt(p99/lowest)) / max(1-own.Failed, leastFigure)
}

// RoundedCost returns the cost as it is shown and ranked.
func (s *Score) RoundedCost() float64 { return math.Round(100*s.Cost) / 100 }

// Rank returns the rank of each score, from 1, or 0 for one that failed or met no load. The lowest RoundedCost comes
// first, then the fewest bytes copied, then the fewest moves. Scores that are equal in all three share a rank.
func Rank(scores []Score) []int {
	ranked := func(s *Score) bool { return !s.Failed() && s.Imbalance != nil }
	ranks := make([]int, len(scores))
	for i := range scores {
		if !ranked(&scores[i]) {
			continue
		}
		ranks[i] = 1
		for j := range scores {
			a, b := &scores[j], &scores[i]
			if ranked(a) && cmp.Or(cmp.Compare(a.RoundedCost(), b.RoundedCost()),
				cmp.Compare(a.AllCopied(), b.AllCopied()), cmp.Compare(a.Moves, b.Moves)) < 0 {
				ranks[i]++
			}
		}
	}
	return ranks
}
