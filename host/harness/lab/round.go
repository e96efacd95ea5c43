package lab

import (
	"context"
	"fmt"
)

// playRound plays one round of all types: each gets its events and allocations, then the load is measured, and then
// each is rebalanced.
func playRound(ctx context.Context, worlds []*world, n int) error {
	rounds, anyArrived := make([]Round, len(worlds)), false
	for i, w := range worlds {
		rounds[i] = newRound(n)
		if err := w.begin(&rounds[i]); err != nil {
			return err
		}
		arrived, err := w.place(ctx, &rounds[i])
		if err != nil {
			return err
		}
		anyArrived = anyArrived || arrived
	}
	if err := measureLoad(worlds, &rounds[0]); err != nil {
		return fmt.Errorf("round %d: %w", n, err)
	}
	for i, w := range worlds {
		if w.meter != nil {
			w.meter.report() // with the moves of the types before it
		}
		if err := w.rebalance(ctx, &rounds[i]); err != nil {
			return err
		}
		if w.meter != nil {
			w.meter.settle()
		}
		if w.tally(); i > 0 {
			rounds[0].merge(w.c.s.Type, &rounds[i])
		}
	}
	worlds[0].end(rounds[0], anyArrived)
	return nil
}

// measureLoad judges the placement by the load of a round, if the simulation has any.
func measureLoad(worlds []*world, r *Round) error {
	first := worlds[0]
	if first.meter == nil {
		return nil
	}
	if t := first.meter.served; t != nil {
		tally, err := t.service.play(r.Number)
		if err != nil {
			return err
		}
		r.Load.Served = servedOf(tally)
		first.run.count(tally)
	}
	for _, w := range worlds {
		w.meter.measure(len(w.needy()))
	}
	if len(worlds) > 1 {
		r.Load.Traffic, r.Load.Bytes = jointImbalance(worlds)
	}
	return nil
}
