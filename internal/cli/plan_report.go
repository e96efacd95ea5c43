package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
)

// The exit codes of a plan that is not safe.
const (
	exitDegraded = 3
	exitUnsafe   = 4
	exitUnknown  = 5
)

// reportPlan prints a plan, and returns the exit code of its verdict.
func reportPlan(cmd *cobra.Command, v *spec.PlanView, asJSON bool) (err error) {
	if asJSON {
		err = command.WriteJSON(cmd.OutOrStdout(), v)
	} else {
		err = printPlan(cmd.OutOrStdout(), v)
	}
	switch {
	case err != nil:
		return err
	case v.Fewest != nil && v.Fewest.Nodes > 0, v.Fewest == nil && v.Verdict == spec.PlanSafe:
		return nil
	case v.Fewest == nil && v.Verdict == spec.PlanDegraded:
		return command.ExitWith(exitDegraded)
	case v.Fewest == nil && v.Verdict == spec.PlanUnknown:
		return command.ExitWith(exitUnknown)
	}
	return command.ExitWith(exitUnsafe)
}

func printPlan(w io.Writer, v *spec.PlanView) error {
	err := errors.Join(printPlanNodes(w, v.Nodes), printPlanShards(w, v.Types))
	line := func(format string, args ...any) {
		_, failed := fmt.Fprintln(w, client.Printable(fmt.Sprintf(format, args...)))
		err = cmp.Or(err, failed)
	}
	line("")
	for _, t := range v.Workers {
		line("workers of %s: %d with %d to %d shards each -> %d with %d to %d", t.Type, t.Now.Workers, t.Now.Fewest,
			t.Now.Most, t.After.Workers, t.After.Fewest, t.After.Most)
	}
	line("voters: %d of %d up", v.VotersUp, v.Voters)
	if v.Quorum {
		line("cost: %s, %s to copy, about %s", command.Counted(v.Moves, "handoff"), command.ByteSize(v.CopyBytes),
			time.Duration(v.Seconds)*time.Second)
	}
	if v.NodeRate > 0 {
		line("limit: %.0f messages/s per node of capacity 100", v.NodeRate)
	}
	for _, note := range v.Notes {
		line("note: %s", note)
	}
	line("verdict: %s", v.Verdict)
	for _, f := range v.Findings {
		line("  %s", f.Message)
	}
	if v.Fewest != nil {
		line("fewest nodes that survive the loss of any zone: %s", sizingText(v.Fewest))
		line("  %s", v.Fewest.Reason)
	}
	return err
}

func sizingText(v *spec.PlanSizingView) string {
	if v.Nodes == 0 {
		return "none found"
	}
	var zones []string
	for _, z := range v.Zones {
		zones = append(zones, fmt.Sprintf("%d in %s", z.Nodes, cmp.Or(z.Zone, "no zone")))
	}
	text := fmt.Sprintf("%d (%s)", v.Nodes, strings.Join(zones, ", "))
	if v.NodeRate > 0 {
		text += fmt.Sprintf(", at up to %.0f messages/s each", v.NodeRate)
	}
	return text
}

func printPlanNodes(w io.Writer, nodes []spec.PlanNodeView) error {
	cells := func(u spec.PlanUsageView) []string {
		return []string{
			strconv.Itoa(u.Shards), strconv.Itoa(u.Standbys), fmt.Sprintf("%.0f", u.Rate), command.ByteSize(u.Bytes),
		}
	}
	return command.Table(w, func(row func(...string)) {
		row("NODE", "ZONE", "CHANGE", "SHARDS", "STANDBYS", "MESSAGES/S", "BYTES")
		for _, n := range nodes {
			usage := cells(n.Now)
			for i, after := range cells(n.After) {
				if after != usage[i] {
					usage[i] += " -> " + after
				}
			}
			row(append([]string{string(n.Name), command.OrDash(n.Zone), command.OrDash(n.Change)}, usage...)...)
		}
	})
}

// printPlanShards prints one row for each problem that a type has at any time, and nothing if there is none.
func printPlanShards(w io.Writer, types []spec.PlanTypeView) error {
	lists := func(v spec.PlanShardsView) []spec.ShardList {
		return []spec.ShardList{v.Down, v.Blocked, v.UnderReplicated, v.FewerZones, v.AgainstRule}
	}
	var rows [][]string
	for _, t := range types {
		for i, name := range []string{"down", "blocked", "under-replicated", "in fewer zones", "against a rule"} {
			now, first, last := lists(t.Now)[i], lists(t.AtOnce)[i], lists(t.Recovered)[i]
			if now.Count+first.Count+last.Count > 0 {
				rows = append(rows,
					[]string{string(t.Type), name, shardsCell(now), shardsCell(first), shardsCell(last)})
			}
		}
	}
	if len(rows) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	return command.Table(w, func(row func(...string)) {
		row("TYPE", "SHARDS", "NOW", "AT ONCE", "AFTER RECOVERY")
		for _, cells := range rows {
			row(cells...)
		}
	})
}

// shardsCell returns a count with the first few shards.
func shardsCell(l spec.ShardList) string {
	if l.Count == 0 {
		return "0"
	}
	var first []string
	for k, shard := range l.First[:min(len(l.First), 3)] {
		first = append(first, fmt.Sprint("#", shard))
		if k < len(l.Names) {
			first[k] = fmt.Sprintf("%q", l.Names[k])
		}
	}
	if l.Count > len(first) {
		first = append(first, "...")
	}
	return fmt.Sprintf("%d (%s)", l.Count, strings.Join(first, " "))
}
