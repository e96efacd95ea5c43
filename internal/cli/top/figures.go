package top

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
)

// formatValue shows a moving average with three significant digits, or as a whole number if that has more.
func formatValue(value float64) string {
	if value >= 100 {
		return strconv.FormatFloat(math.Round(value), 'f', 0, 64)
	}
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(value, 'g', 3, 64), 64)
	return strconv.FormatFloat(rounded, 'f', -1, 64)
}

// ShardLoad describes a shard's load, as in "cost=3000, heap=80 (declared 300), rows=?".
func ShardLoad(metrics []string, measured, declared map[string]float64) string {
	var parts []string
	for _, metric := range metrics {
		value, isMeasured := measured[metric]
		text := metric + "=?"
		if isMeasured {
			text = metric + "=" + formatValue(value)
		}
		if value, isDeclared := declared[metric]; isDeclared {
			text += " (declared " + strconv.FormatFloat(value, 'f', -1, 64) + ")"
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, ", ")
}

// formatSum marks a sum that leaves out shards whose load is unknown.
func formatSum(sum float64, unknown int) string {
	switch {
	case unknown == 0:
		return formatValue(sum)
	case sum == 0:
		return "?"
	}
	return formatValue(sum) + "+?"
}

// WorkerLoad describes a worker's sums, as in "cost=3000+?, heap=900 (2 declared)".
func WorkerLoad(sums []spec.WorkerLoadView) string {
	var parts []string
	for _, s := range sums {
		text := s.Metric + "=" + formatSum(s.Sum, s.Unknown)
		if s.Declared > 0 {
			text += fmt.Sprintf(" (%d declared)", s.Declared)
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, ", ")
}

// HardLimits describes what a worker holds of its hard limits, as in "heap=3000/4200". A "!" marks an exceeded one.
func HardLimits(limits []spec.HardLimitView) string {
	var parts []string
	for _, l := range limits {
		text := fmt.Sprintf("%s=%s/%d", strings.TrimPrefix(l.Of, "#"), formatSum(l.Used, l.Unknown), l.Most)
		if l.Exceeded() {
			text += "!"
		}
		parts = append(parts, text)
	}
	return strings.Join(parts, ", ")
}

// HottestTable returns a heading and a row for each of the hottest shards of some worker types, or nil if there are
// none. It has at most perMetric rows for each metric of a type.
func HottestTable(types []spec.WorkerTypeView, perMetric int) (rows [][]string) {
	for _, t := range types {
		shown := map[string]int{}
		for _, s := range t.Hottest {
			shown[s.Metric]++
			if shown[s.Metric] > perMetric {
				continue
			}
			load := s.Metric + "=" + formatValue(s.Value)
			if s.Declared {
				load += " (declared)"
			}
			rows = append(rows, []string{ // a name can be long, so it comes last
				string(t.Type), command.OrDash(string(s.Node)), load, fmt.Sprintf("%.1f%%", s.Percent),
				cmp.Or(s.Name, fmt.Sprint(s.Shard)),
			})
		}
	}
	if rows == nil {
		return nil
	}
	return append([][]string{{"TYPE", "WORKER", "LOAD", "OF TYPE", "HOTTEST SHARD"}}, rows...)
}

// hottestOfWorkers lists fewer shards of each metric where the terminal lacks the lines for all.
func (v *View) hottestOfWorkers(types []spec.WorkerTypeView) []string {
	rows := HottestTable(types, mostEntities)
	if v.height > 0 {
		most := max(v.height/6, 2)
		for perMetric := mostEntities - 1; perMetric > 0 && len(rows) > most; perMetric-- {
			rows = HottestTable(types, perMetric)
		}
		rows = rows[:min(len(rows), most)]
	}
	if rows == nil {
		return nil
	}
	return append([]string{""}, v.table(rows)...)
}
