package top

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
)

// SummarizeWorkers describes a worker type in a line.
func SummarizeWorkers(t spec.WorkerTypeView) string {
	var parts []string
	add := func(n int, what string) {
		if n > 0 {
			parts = append(parts, fmt.Sprint(n, " ", what))
		}
	}
	for _, state := range spec.WorkerStates {
		add(t.States[state], state)
	}
	add(t.Unhealthy, "unhealthy")
	add(t.Overdue, "overdue")
	text := fmt.Sprintf("%s: %s", t.Type, command.Counted(t.Count, "worker"))
	if len(parts) > 0 {
		text += " (" + strings.Join(parts, ", ") + ")"
	}
	text += ", " + command.Counted(t.Shards, "shard")
	if t.Unowned > 0 {
		text += fmt.Sprintf(" (%d without an owner)", t.Unowned)
	}
	if t.Paused > 0 {
		text += fmt.Sprintf(", and %d paused", t.Paused)
	}
	return text
}

// WorkerState returns the state of a worker, followed by what is wrong with it.
func WorkerState(w spec.WorkerView) string {
	text := w.State
	if w.Unhealthy != "" {
		text += ",unhealthy"
	}
	if w.Overdue {
		text += ",overdue"
	}
	if w.Forbidden {
		text += ",forbidden"
	}
	return text
}

// WorkerMetrics returns the cell with a worker's sums and hard limits.
func WorkerMetrics(w spec.WorkerView) string {
	sums := cmp.Or(WorkerLoad(w.Load), roundedMetrics(w))
	if len(w.Limits) == 0 {
		return command.OrDash(sums)
	}
	return strings.TrimPrefix(sums+"; limit "+HardLimits(w.Limits), "; ")
}

// roundedMetrics is all that a leader of v0.10.0 reports.
func roundedMetrics(w spec.WorkerView) string {
	var pairs []string
	for _, name := range slices.Sorted(maps.Keys(w.Metrics)) {
		pairs = append(pairs, fmt.Sprint(name, "=", w.Metrics[name]))
	}
	return strings.Join(pairs, ", ")
}

// WorkerNote says why a worker is unhealthy, and what is wrong with its metrics.
func WorkerNote(w spec.WorkerView) string {
	if w.Unhealthy != "" && w.Warning != "" {
		return w.Unhealthy + "; " + w.Warning
	}
	return cmp.Or(w.Unhealthy, w.Warning)
}

// workers summarises each worker type, and lists its troubled and its busiest workers, and its hottest shards.
func (v *View) workers(types []spec.WorkerTypeView) (lines []string) {
	if len(types) == 0 {
		return nil
	}
	lines = []string{""}
	rows := [][]string{{"TYPE", "WORKER", "STATE", "SHARDS", "METRICS", "NOTE"}}
	for _, t := range types {
		style := plain
		if t.Unowned+t.Unhealthy+t.Overdue > 0 {
			style = yellow
		}
		lines = append(lines, v.line(style, SummarizeWorkers(t)))
		for _, w := range t.Workers {
			rows = append(rows, []string{
				string(t.Type), string(w.Name), WorkerState(w), fmt.Sprint(w.Shards), WorkerMetrics(w),
				command.OrDash(WorkerNote(w)),
			})
		}
	}
	if v.height > 0 { // the rest of the picture needs room too
		rows = rows[:min(len(rows), max(v.height/4, 2))]
	}
	if len(rows) > 1 {
		lines = append(lines, v.table(rows)...)
	}
	return append(lines, v.hottestOfWorkers(types)...)
}
