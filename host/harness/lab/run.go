package lab

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/pluginapi"
)

// Begin returns a run of no rounds yet, about a copy of a cluster. The error is about the cluster.
func Begin(s *Strategy, c *Cluster) (*Run, error) {
	if _, err := c.Snapshot(); err != nil {
		return nil, err
	}
	return &Run{Strategy: s.Name(), Start: c.shares(), Rounds: []Round{}, Cycles: []Cycle{}, End: c.Clone()}, nil
}

// Failed returns the first allocation or rebalance that failed, or nil.
func (r *Run) Failed() *Answer { return r.failed }

// Err returns an error if any call of the strategy has failed, including those for its terms and its goal.
func (r *Run) Err() error {
	if r.failed != nil {
		return errors.New(r.failed.String())
	}
	if r.termsErr != nil {
		return fmt.Errorf("terms: %w", r.termsErr)
	}
	for _, round := range r.Rounds {
		if round.Goal != nil && round.Goal.Error != "" {
			return fmt.Errorf("goal in round %d: %s", round.Number, round.Goal.Error)
		}
	}
	if r.Goal != nil && r.Goal.Error != "" {
		return fmt.Errorf("goal after the last round: %s", r.Goal.Error)
	}
	for _, f := range r.Findings { // the judge asks for the goal in other rounds too
		if f.Name == string(finding.FailedCall) {
			return errors.New(f.Detail)
		}
	}
	return nil
}

// Then lets another run follow, which began where this one has ended.
func (r *Run) Then(next *Run) {
	n := len(r.Rounds)
	for _, round := range next.Rounds {
		round.Number += n
		round.Events = slices.Clone(round.Events)
		for i := range round.Events {
			round.Events[i].Round += n
		}
		r.Rounds = append(r.Rounds, round)
	}
	switch {
	case next.Settled > 0:
		r.Settled = n + next.Settled
	case next.Settled < 0:
		r.Settled = -1
	case r.Settled < 0: // until then
		r.Settled = n
	}
	for _, c := range next.Cycles {
		r.Cycles = append(r.Cycles, Cycle{From: n + c.From, Length: c.Length})
	}
	if r.failed == nil {
		r.failed, r.failedAt = next.failed, next.failedAt
	}
	r.termsErr = cmp.Or(r.termsErr, next.termsErr)
	if next.tally != nil {
		r.count(next.tally)
	}
	r.Findings = append(r.Findings, next.Findings...)
	r.Warnings, r.Goal = append(r.Warnings, next.Warnings...), next.Goal
	r.Memo = r.Memo || next.Memo
	r.Moves, r.Homes, r.End = r.Moves+next.Moves, r.Homes+next.Homes, next.End
}

// Asked adds a round in which events have happened and one question was asked: a is
// what the strategy has answered about the cluster before, and after is what its answer
// makes of that. One question does not tell whether changes have come to an end.
func (r *Run) Asked(events []Event, before *Cluster, a *Answer, after *Cluster) {
	round := newRound(1)
	for _, e := range events {
		e.Round = 1
		round.Events = append(round.Events, e)
	}
	round.Moves = append(round.Moves, a.Moves...)
	if a.Op == pluginapi.OpRebalance {
		round.Standbys = append(round.Standbys, a.Standbys...)
	}
	for _, h := range a.Homes {
		if h.Node != "" {
			round.Homes = append(round.Homes, h)
		}
	}
	next := &Run{Moves: len(round.Moves), Homes: len(round.Homes), End: after}
	next.note(&round, a, before)
	after.measure(&round)
	if next.Rounds = []Round{round}; len(round.Events)+next.Moves+next.Homes+len(round.Standbys) > 0 {
		next.Settled = -1
	}
	r.Then(next)
}
