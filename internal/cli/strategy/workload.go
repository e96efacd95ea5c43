package strategy

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/host/harness/scenario"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/simulator/workload"
)

// The --workload flag of simulate and compare, and how they show a workload's figures.

// defaultMoveLimit is limits.moves on a node whose type sets no moves_per_pass.
const defaultMoveLimit = coordinator.HomesPerQuestion

func workloadHelp() string {
	return "one of " + strings.Join(workload.Presets(), ", ") + ", followed by any KEY=VALUE"
}

func completeWorkloads(cmd *cobra.Command) {
	presets := cobra.FixedCompletions(workload.Presets(), cobra.ShellCompDirectiveNoFileComp)
	if err := cmd.RegisterFlagCompletionFunc("workload", presets); err != nil {
		panic(err) // the flag is there
	}
}

// parseWorkload reads 'PRESET KEY=VALUE…' into the table of a scenario file, which package scenario checks.
func parseWorkload(text string, seed *int64) (map[string]any, error) {
	table := map[string]any{}
	for i, word := range strings.Fields(text) {
		key, value, ok := strings.Cut(word, "=")
		if !ok && i == 0 {
			key, value, ok = "preset", word, true
		}
		if _, twice := table[key]; !ok || twice {
			return nil, fmt.Errorf("%q: want KEY=VALUE, each key once", word)
		}
		table[key] = value
		if key == "metrics" || key == "node_metrics" {
			table[key] = textList(value)
		} else if n, err := strconv.ParseInt(value, 10, 64); err == nil {
			table[key] = n
		} else if x, err := strconv.ParseFloat(value, 64); err == nil {
			table[key] = x
		}
	}
	if len(table) == 0 {
		return nil, errors.New("want " + workloadHelp())
	}
	if _, given := table["seed"]; !given && seed != nil {
		table["seed"] = *seed
	}
	return table, nil
}

func hasWorkload(s *scenario.Scenario) bool {
	return slices.ContainsFunc(s.Steps, func(step scenario.Step) bool { return step.Play.Workload != nil })
}

// sizeText rounds a number of bytes to a binary unit.
func sizeText(bytes uint64) string {
	if bytes < 1<<10 {
		return fmt.Sprintf("%d B", bytes)
	}
	x, units := float64(bytes)/(1<<10), "KMGTPE"
	for ; x >= 1<<10; x /= 1 << 10 {
		units = units[1:]
	}
	return fmt.Sprintf("%.1f %ciB", x, units[0])
}

// copiedText gives the bytes copied, and their share of the state; "-" if no sizes are known.
func copiedText(s *workload.Score) string {
	if s.Stored == 0 {
		return "-"
	}
	text := sizeText(s.Copied)
	if s.HostCopied > 0 {
		text += " + " + sizeText(s.HostCopied) + " by the host"
	}
	return fmt.Sprintf("%s (%.0f%%)", text, 100*float64(s.AllCopied())/float64(s.Stored))
}

// disruptedText gives the price of the moves that copied nothing.
func disruptedText(s *workload.Score) string { return fmt.Sprintf("%.0f%%", 100*s.Disrupted) }

// trafficText says by which metrics traffic was judged, or returns "".
func trafficText(s *workload.Score) string {
	if s == nil || len(s.Metrics) == 0 {
		return ""
	}
	names := make([]string, len(s.Metrics))
	for i, name := range s.Metrics {
		names[i] = strconv.Quote(name)
	}
	return "judged by the metric " + strings.Join(names, " or ")
}

func meanText(i *workload.Imbalance) string {
	if i == nil {
		return "-"
	}
	return fmt.Sprintf("%.2f", i.Mean)
}

// percentOver turns an imbalance into a percentage above its lower bound.
func percentOver(ratio float64) int { return int(math.Round(100 * max(0, ratio-1))) }

// loadRows writes the imbalance of each resource, with a line of its highest value in each column of the timeline.
func (r *simulateResult) loadRows(t *timeline, row func(...string)) {
	row("IMBALANCE", fmt.Sprintf("ROUNDS 0 TO %d", len(r.Rounds)), "MEAN", "PEAK", "LAST")
	top := 1
	if r.Load.Imbalance != nil {
		top = max(top, percentOver(r.Load.Imbalance.Peak))
	}
	strips := workloadStrips()
	for i, resource := range []struct {
		name string
		*workload.Imbalance
	}{{"traffic", r.Load.Traffic}, {"bytes", r.Load.Bytes}} {
		if resource.Imbalance == nil {
			row(resource.name, "no load", "-", "-", "-")
			continue
		}
		line := lane{cells: make([]cell, len(t.columns))}
		for c, rounds := range t.columns {
			for j := range rounds {
				line.cells[c] = cell{there: true, shards: max(line.cells[c].shards, strips[i].of(&rounds[j]))}
			}
		}
		row(resource.name, line.sparkline(top), meanText(resource.Imbalance), fmt.Sprintf("%.2f", resource.Peak),
			fmt.Sprintf("%.2f", resource.Last))
	}
}

// workloadStrips are the figures of a workload in the picture of a simulation. Traffic and bytes come first.
func workloadStrips() []strip {
	of := func(figure func(*lab.RoundLoad) int) func(*lab.Round) int {
		return func(r *lab.Round) int {
			if r.Load == nil { // of another step
				return 0
			}
			return figure(r.Load)
		}
	}
	return []strip{
		{"excess traffic, %", of(func(l *lab.RoundLoad) int { return percentOver(l.Traffic) })},
		{"excess bytes, %", of(func(l *lab.RoundLoad) int { return percentOver(l.Bytes) })},
		{"MiB copied", of(func(l *lab.RoundLoad) int {
			return int(math.Ceil((float64(l.Copied) + float64(l.HostCopied)) / (1 << 20)))
		})},
		{"moves undone", of(func(l *lab.RoundLoad) int { return l.Undone })},
	}
}
