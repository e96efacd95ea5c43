package scheduler

import (
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
)

// decision returns that of an entry which the strategy had no part in.
func (v *View) decision(c Cause, reason string) protocol.Decision {
	d := protocol.Decision{Cause: sourceRules[c].logged[0], Reason: metadata.Clip(reason)}
	if d.Cause != protocol.CauseOperator { // which does not become stale when the strategy changes
		d.Seq, _ = v.Strategy()
	}
	return d
}

// start proposes admitted moves of owners, or lets them wait. They all have the same cause in the log.
func (s *Scheduler) start(d protocol.Decision, intents []Intent) {
	intents = s.budget.chargeCopies(intents)
	if len(intents) == 0 {
		return
	}
	if s.view.waitsForIdle(intents[0].Cause) {
		s.drainer.dirty = true // its scan may have left shards for a later batch
		s.waits.begin(d, intents)
	} else {
		s.propose(d, intents)
	}
}

// propose appends the entry that begins moves of owners.
func (s *Scheduler) propose(d protocol.Decision, intents []Intent) {
	intents = s.withinConstraints(intents)
	if len(intents) == 0 {
		return
	}
	moves := make([]protocol.Move, len(intents))
	for k := range intents {
		moves[k] = intents[k].move()
		if !moves[k].Target.IsZero() {
			s.starts.charge()
		}
	}
	expect := func(sign int) {
		for _, mv := range moves {
			if !mv.Target.IsZero() {
				s.moves.expect(mv.Target, sign)
				s.moves.expect(mv.From, -sign)
			}
		}
	}
	expect(1)
	body := &protocol.PlanMoves{Type: s.view.Name(), Decision: d, Moves: moves}
	s.moves.submit(&protocol.Entry{Kind: protocol.KindPlanMoves, PlanMoves: body}, func(res Result) {
		expect(-1)
		s.moves.lastMove = s.view.Now()
		if d.Cause == protocol.CauseRebalance {
			s.rebalancer.started(res.Moved)
		}
		if !res.Applied {
			s.rebalancer.discard()
			s.drainer.dirty, s.drainer.retryAt = false, s.view.nextInterval()
		}
	})
}
