package strategy

import (
	"fmt"
	"math"

	"github.com/droverhq/drover/host/harness/lab"
)

// How simulate and compare show what callers got.

// servedCells are throughput, p99 and the part that failed.
func servedCells(s *lab.Served) []string {
	if s == nil {
		return []string{"-", "-", "-"}
	}
	return []string{figureText(s.Throughput) + "/s", figureText(s.P99) + " ms", fmt.Sprintf("%.1f%%", 100*s.Failed)}
}

// figureText gives a figure at least three significant digits, and no exponent above 0.0001.
func figureText(x float64) string {
	if x >= 100 {
		return fmt.Sprintf("%.0f", x)
	}
	return fmt.Sprintf("%.3g", x)
}

// servedFigures are the figures of servedCells, in the units of the picture.
var servedFigures = []struct {
	row, strip string
	of         func(*lab.Served) float64
}{
	{"throughput", "replies a second", func(s *lab.Served) float64 { return s.Throughput }},
	{"p99", "p99, ms", func(s *lab.Served) float64 { return s.P99 }},
	{"failed", "failed, %", func(s *lab.Served) float64 { return 100 * s.Failed }},
}

// servedIn returns what callers got in a round, or nil if it is of a step without callers.
func servedIn(r *lab.Round) *lab.Served {
	if r.Load == nil {
		return nil
	}
	return r.Load.Served
}

// servedRows writes each figure, with a line of its highest value in each column of the timeline.
func (r *simulateResult) servedRows(t *timeline, row func(...string)) {
	row("CALLERS", fmt.Sprintf("ROUNDS 0 TO %d", len(r.Rounds)), "ALL", "LAST")
	for i, figure := range servedFigures {
		line, top := lane{cells: make([]cell, len(t.columns))}, 1
		var last *lab.Served
		for c, rounds := range t.columns {
			for j := range rounds {
				if s := servedIn(&rounds[j]); s != nil {
					line.cells[c] = cell{there: true, shards: max(line.cells[c].shards, int(1000*figure.of(s)))}
					top, last = max(top, line.cells[c].shards), s
				}
			}
		}
		row(figure.row, line.sparkline(top), servedCells(r.Load.Served)[i], servedCells(last)[i])
	}
}

// servedStrips are the figures in the picture of a simulation.
func servedStrips() (strips []strip) {
	for _, figure := range servedFigures {
		strips = append(strips, strip{figure.strip, func(r *lab.Round) int {
			if s := servedIn(r); s != nil {
				return int(math.Ceil(figure.of(s)))
			}
			return 0
		}})
	}
	return strips
}
