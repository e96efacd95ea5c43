package main

import (
	"fmt"
	"slices"
)

// result has the turns of the sides that were measured with a load.
type result struct {
	load  load
	turns map[*side][]turn
}

func (r result) heading() string {
	if r.load.Entities == 1 {
		return callers(r.load) + ", 1 entity"
	}
	return fmt.Sprintf("%s, %d entities", callers(r.load), r.load.Entities)
}

// quantity returns what a section compares, and its name.
func (c section) quantity() (func(turn) float64, string) {
	if c.latency {
		return func(t turn) float64 { return t.p50 }, "Median latency, µs"
	}
	return rateOf, "Adds/s"
}

// sides prints each side's median, and what its acknowledgement means.
func (t table) sides(c section, all []*runner, results []result) {
	quantity, name := c.quantity()
	names := []string{name}
	for _, r := range results {
		names = append(names, r.heading())
	}
	t.columns(c.title, c.text, append(names, "Acknowledged after")...)
	var total int64
	for _, side := range all {
		cells := []string{side.name}
		for _, r := range results {
			cell := ""
			if turns := r.turns[side.side]; turns != nil {
				median, _, _ := of(turns, turns, quantity)
				cell = number(median)
			}
			cells = append(cells, cell)
		}
		t.line(append(cells, side.ack)...)
		for i := range side.acknowledged {
			total += side.acknowledged[i].Load()
		}
	}
	fmt.Fprintf(t, "\nAfterwards every counter equalled its acknowledged adds, %s in all.\n", count(int(total)))
	var notes []string
	for _, side := range all {
		if side.note != "" && !slices.Contains(notes, side.note) {
			notes = append(notes, side.note)
			fmt.Fprintf(t, "%s.\n", side.note)
		}
	}
}

// targets prints the ratios with their targets and verdicts.
func (t table) targets(c section, results []result) {
	quantity, _ := c.quantity()
	t.columns(c.title+": ratios", "Medians of the per-round ratios.",
		"Comparison", "Load", "Ratio", "Target", "Verdict")
	for _, p := range c.pairs {
		for _, r := range results {
			if !slices.Contains(p.loads, r.load) {
				continue
			}
			l := r.load
			l.For = 0
			target := p.targets[slices.Index(c.loads, l)]
			_, _, ratio := of(r.turns[p.ours], r.turns[p.theirs], quantity)
			t.line(p.ours.name+" to "+p.theirs.name, r.heading(), number(ratio), target.String(), target.verdict(ratio))
		}
	}
}
