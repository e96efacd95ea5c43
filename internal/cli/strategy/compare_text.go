package strategy

import (
	"fmt"
	"io"
	"strings"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/simulator/workload"
)

var rankingRule = fmt.Sprintf(
	`Cost measures throughput, p99 and failures against the best, or is the imbalance without callers.
Copying all state once in ten minutes adds %v. So does disrupting all connections, or else all
shards, with moves that copy nothing.
The lowest cost wins. At the same cost, fewer bytes copied win, then fewer moves.
A strategy that fails a call or leaves a shard without an owner is not ranked.`, workload.CopyPrice)

// failure says why a score does not count, or returns "".
func failure(s *workload.Score) string {
	switch {
	case s == nil:
		return "REJECTED"
	case s.Failures > 0:
		return "FAILED " + command.Counted(s.Failures, "call")
	case s.Unowned > 0:
		return "FAILED to allocate"
	}
	return ""
}

// scoreCells are the figures of a score. One that failed has none: its few moves would look like a merit.
func scoreCells(s *workload.Score) []string {
	if text := failure(s); text != "" {
		return []string{text, "-", "-", "-", "-", "-"}
	}
	return []string{meanText(s.Imbalance), meanText(s.Traffic), meanText(s.Bytes), fmt.Sprint(s.Moves),
		fmt.Sprint(s.Undone), copiedText(s)}
}

// costRows writes what decides the ranking: the cost of each ranked strategy, and what its callers got, if it had any.
func (r *compareResult) costRows(row func(...string)) {
	callers := r.Strategies[0].Total.Served != nil
	write := func(name, strategy, cost string, served []string) {
		cells := []string{strategy, cost}
		if len(r.Workloads) > 1 {
			cells = []string{name, strategy, cost}
		}
		if callers {
			cells = append(cells, served...)
		}
		row(cells...)
	}
	section := func(name string, of func(*contender) *workload.Score) {
		for _, c := range r.Strategies {
			if c.Rank != nil {
				write(name, c.Label, costText(of(c)), servedCells(of(c).Served))
				name = ""
			}
		}
	}
	write("WORKLOAD", "STRATEGY", "COST", []string{"THROUGHPUT", "P99", "FAILED"})
	for i, load := range r.Workloads {
		if len(r.Workloads) > 1 && r.Strategies[0].Scores[i].Served != nil {
			section(load.Name, func(c *contender) *workload.Score { return c.Scores[i] })
		}
	}
	section("all", func(c *contender) *workload.Score { return c.Total })
}

func costText(s *workload.Score) string { return fmt.Sprintf("%.2f", s.RoundedCost()) }

// why says which figures put the winner before the runner-up, and which speak against it.
func (r *compareResult) why() string {
	first, second := r.Strategies[0], r.Strategies[1]
	if second.Rank == nil || *second.Rank == *first.Rank {
		return ""
	}
	a, b := first.Total, second.Total
	var better, worse []string
	figure := func(name, mine, theirs string, isBetter bool) {
		if text := name + " " + mine + " against " + theirs; mine != theirs && isBetter {
			better = append(better, text)
		} else if mine != theirs {
			worse = append(worse, text)
		}
	}
	if x, y := a.Served, b.Served; x != nil {
		mine, theirs := servedCells(x), servedCells(y)
		figure("throughput", mine[0], theirs[0], x.Throughput > y.Throughput)
		figure("p99", mine[1], theirs[1], x.P99 < y.P99)
		figure("failed", mine[2], theirs[2], x.Failed < y.Failed)
	}
	figure("imbalance", meanText(a.Imbalance), meanText(b.Imbalance), a.Imbalance.Mean < b.Imbalance.Mean)
	figure("copied", sizeText(a.AllCopied()), sizeText(b.AllCopied()), a.AllCopied() < b.AllCopied())
	figure("disrupted", disruptedText(a), disruptedText(b), a.Disrupted < b.Disrupted)
	figure("moves", fmt.Sprint(a.Moves), fmt.Sprint(b.Moves), a.Moves < b.Moves)

	text := fmt.Sprintf("%s costs %s, against %s for %s.", printable(first.Label), costText(a), costText(b),
		printable(second.Label))
	if costText(a) == costText(b) {
		text = fmt.Sprintf("%s and %s both cost %s, so bytes copied and then moves decide.", printable(first.Label),
			printable(second.Label), costText(a))
	}
	if len(better) > 0 {
		text += "\n  better: " + strings.Join(better, ", ")
	}
	if len(worse) > 0 {
		text += "\n  worse: " + strings.Join(worse, ", ")
	}
	var lost []string
	for i, load := range r.Workloads {
		if first.Scores[i].RoundedCost() > second.Scores[i].RoundedCost() {
			lost = append(lost, printable(load.Name))
		}
	}
	if len(lost) > 0 {
		text += "\n  costs more in: " + strings.Join(lost, ", ")
	}
	return text
}

func (c *contender) rankText() string {
	if c.Rank == nil {
		return "-"
	}
	return fmt.Sprint(*c.Rank)
}

// print writes the scorecard for people.
func (r *compareResult) print(w io.Writer, _ string) error {
	var b strings.Builder
	fmt.Fprintf(&b, "Played %s.\n", printable(r.source))
	if text := trafficText(r.Strategies[0].Total); text != "" {
		fmt.Fprintf(&b, "Traffic is %s.\n", text)
	}
	b.WriteString(r.traces)
	head := []string{"STRATEGY", "IMBALANCE", "TRAFFIC", "BYTES", "MOVES", "UNDONE", "COPIED"}
	var tables []func(row func(...string))
	if len(r.Workloads) > 1 {
		tables = append(tables, func(row func(...string)) {
			row(append([]string{"WORKLOAD"}, head...)...)
			for i, load := range r.Workloads {
				name := load.Name
				for _, c := range r.Strategies {
					row(append([]string{name, c.Label}, scoreCells(c.Scores[i])...)...)
					name = ""
				}
			}
		})
	}
	tables = append(tables, func(row func(...string)) {
		row(append([]string{"RANK"}, head...)...)
		for _, c := range r.Strategies {
			row(append([]string{c.rankText(), c.Label}, scoreCells(c.Total)...)...)
		}
	})
	if r.Strategies[0].Rank != nil {
		tables = append(tables, r.costRows)
	}
	for _, rows := range tables {
		b.WriteByte('\n')
		if err := command.Table(&b, rows); err != nil {
			return err
		}
	}
	for _, c := range r.Strategies {
		if c.Error == nil {
			continue
		}
		fmt.Fprintf(&b, "\n%s: %s\n", printable(c.Label), *c.Error)
		if fix := c.Verdict.Fix(); fix != "" && c.Verdict != host.VerdictOK && !host.OwnWords(*c.Error) {
			fmt.Fprintf(&b, "  fix: %s\n", strings.ReplaceAll(fix, "`", "'"))
		}
	}
	fmt.Fprintf(&b, "\nImbalance is the fullest node's load over its fair share (or the largest shard); 1.00 is "+
		"ideal.\n%s\n\n", rankingRule)
	if r.Why != "" {
		b.WriteString(r.Why + "\n\n")
	}
	b.WriteString(r.advice + "\n")
	return command.WriteText(w, b.String())
}
