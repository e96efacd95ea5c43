package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/plan"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/cli/top"
	"github.com/droverhq/drover/sharding"
)

// mostWorkerLines bounds the lines about single workers, in output that is about something else.
const mostWorkerLines = 20

func newWorkersCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "workers [TYPE]",
		Short: "List the workers of worker types",
		Long: `List the workers of one worker type, or of all, as the leader sees them.

SHARDS includes those that are STARTING or STOPPING, but not those that it is PREPARING to take over.
An overdue worker has missed a renewal of its lease. A forbidden one does not match the type's rule
require. METRICS are sums over a worker's shards, and what it holds of each hard limit. "?" stands
for shards whose load is unknown, and "!" marks an exceeded limit. The hottest shards follow the table.
NOTE says why a worker is unhealthy, or what is wrong with its metrics.
If a lease has expired in the last hour, a line above the table counts the lost workers.

--problems lists the workers that are overdue, exceed a hard limit or have a NOTE, and those that
are draining or forbidden but have shards that are not stopping.`,
		Example: "  drover cluster workers\n  drover cluster workers poller --problems",
		Args:    command.Wants("[TYPE]"),
	}
	command.CompleteArgs(cmd, -1, command.CompleteTypes)
	name := cmd.Flags().String("name", "", "list only the workers with this `name`")
	problems := cmd.Flags().Bool("problems", false, "list only workers that have a problem")
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		q := spec.WorkersQuery{Type: sharding.TypeName(cmp.Or(args...)), Name: sharding.NodeID(*name)}
		v, err := client.Call(cmd.Context(), c, spec.Workers, q)
		if err != nil {
			return err
		}
		for k := 0; *problems && k < len(v.Types); k++ {
			v.Types[k].Workers = slices.DeleteFunc(v.Types[k].Workers, isUntroubled)
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), v)
		}
		return printWorkers(cmd.OutOrStdout(), v)
	})
}

func isUntroubled(w spec.WorkerView) bool {
	keepsShards := (w.Forbidden || w.State == spec.WorkerDraining) && w.Shards > w.Stopping
	overLimit := slices.ContainsFunc(w.Limits, spec.HardLimitView.Exceeded)
	return w.Unhealthy+w.Warning == "" && !w.Overdue && !keepsShards && !overLimit
}

func printWorkers(out io.Writer, v spec.WorkersView) (err error) {
	if len(v.Types) == 0 {
		return command.WriteText(out, "the cluster has no type with entity = \"worker\"\n")
	}
	for k, t := range v.Types {
		if k > 0 {
			fmt.Fprintln(out)
		}
		fmt.Fprintln(out, client.Printable(top.SummarizeWorkers(t)))
		if t.Losses != nil {
			fmt.Fprintln(out, client.Printable(describeLosses(t.Losses)))
		}
		if len(t.Workers) == 0 {
			continue
		}
		fmt.Fprintln(out)
		err = errors.Join(err, command.Table(out, func(row func(...string)) {
			row("WORKER", "STATE", "SHARDS", "STARTING", "STOPPING", "PREPARING", "LAST CALL", "ADDRESS", "ZONE",
				"TAGS", "METRICS", "NOTE")
			for _, w := range t.Workers {
				ago := (time.Duration(w.LastCallMS) * time.Millisecond).Round(100 * time.Millisecond)
				row(string(w.Name), top.WorkerState(w), strconv.Itoa(w.Shards), strconv.Itoa(w.Starting),
					strconv.Itoa(w.Stopping), strconv.Itoa(w.Preparing), ago.String(), command.OrDash(w.Address),
					command.OrDash(w.Zone), command.OrDash(formatTags(w.Tags)), top.WorkerMetrics(w), top.WorkerNote(w))
			}
		}), printHottest(out, t))
	}
	return err
}

func describeLosses(v *spec.WorkerLossesView) string {
	var names []sharding.NodeID
	for _, w := range v.Latest {
		if !slices.Contains(names, w.Name) {
			names = append(names, w.Name)
		}
	}
	since, _ := time.Parse(time.RFC3339, v.Since) // the node has formatted it
	return fmt.Sprintf("%s lost since %s, %d not replaced; the latest: %s", command.Counted(v.Count, "worker"),
		since.Local().Format(time.DateTime), v.Missing, joinNodes(names))
}

// tellWorkerCounts follows the members, which do not include workers.
func tellWorkerCounts(w io.Writer, types []spec.WorkerCountView) (err error) {
	for _, t := range types {
		_, failed := fmt.Fprintln(w, client.Printable(fmt.Sprintf("%s has %s; see drover cluster workers %[1]s", t.Type,
			command.Counted(t.Count, "worker"))))
		err = errors.Join(err, failed)
	}
	return err
}

// drawWorkers draws one bar a worker. Of many it shows the fullest and the emptiest.
func drawWorkers(w io.Writer, v spec.ShardsView, shares command.GoalColumn) error {
	all := slices.Clone(v.Regions)
	if len(all) == 0 {
		return command.WriteText(w, "it has no workers\n")
	}
	fuller := func(a, b spec.RegionView) int { return b.Shards - a.Shards }
	most, omitted := slices.MinFunc(all, fuller).Shards, len(all)-mostWorkerLines
	if omitted > 0 {
		slices.SortStableFunc(all, fuller)
		all = slices.Delete(all, mostWorkerLines/2, mostWorkerLines/2+omitted)
	}
	fmt.Fprintln(w)
	err := command.Table(w, func(row func(...string)) {
		row("WORKER", "SHARDS", shares.Head())
		for _, r := range all {
			row(string(r.Node), command.Bar(r.Shards, most), shares.Cell(string(r.Node)))
		}
	})
	if err != nil || omitted <= 0 {
		return err
	}
	return command.WriteText(w, fmt.Sprintf(
		"these are the fullest and the emptiest of %d; see drover cluster workers %s\n", len(v.Regions), v.Type))
}

// isWorkerType is false if the node cannot tell. The request that follows then has the error.
func isWorkerType(ctx context.Context, c *client.Client, t sharding.TypeName) bool {
	if t == "" {
		return false
	}
	v, _ := client.Get(ctx, c, spec.Overview)
	return slices.ContainsFunc(v.Types, func(other spec.TypeView) bool { return other.Name == t && other.Workers })
}

// selectWorkers is selectNodes for a worker type.
func selectWorkers(ctx context.Context, c *client.Client, t sharding.TypeName, args []string) (
	[]sharding.NodeID, error,
) {
	hint := fmt.Sprintf("drover cluster workers %s lists names, zones and tags", t)
	if cmp.Or(args...) == "" {
		return nil, command.UsageError(fmt.Errorf("%s is a worker type, so name the worker to drain", t), hint)
	}
	v, err := client.Call(ctx, c, spec.Workers, spec.WorkersQuery{Type: t})
	if err != nil {
		return nil, err
	}
	var candidates []selector.Labels
	for _, of := range v.Types {
		for _, w := range of.Workers {
			candidates = append(candidates, selector.Labels{Name: string(w.Name), Zone: w.Zone, Tags: w.Tags})
		}
	}
	names, err := plan.Select(candidates, args)
	return names, hintOfProblem(plan.OfWorkers(err, t))
}

// waitWorkerDrained returns once a worker has no shards, or has ended.
func waitWorkerDrained(ctx context.Context, c *client.Client, show *command.Progress, q spec.WorkersQuery,
	limit time.Duration) error {
	defer show.End()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	hint, most := fmt.Sprintf("see drover cluster workers %s --name %s", q.Type, q.Name), 0
	for wait.For(ctx, min(movePoll, limit/2)) == nil {
		v, err := client.Call(ctx, c, spec.Workers, q)
		if isUnavailable(err) || ctx.Err() != nil {
			continue
		}
		if err != nil {
			return err
		}
		left, drains := 0, false
		for _, t := range v.Types {
			for _, w := range t.Workers {
				left, drains = left+w.Shards, drains || w.State == spec.WorkerDraining
			}
		}
		switch {
		case left == 0:
			return nil
		case !drains:
			return command.WithHint(fmt.Errorf("the drain of %s ended early: it was canceled, or the worker has "+
				"restarted", q.Name), hint)
		}
		most = max(most, left)
		show.Draw(transfer{}.line(uint64(most-left), uint64(most),
			fmt.Sprintf("%d of %d shards handed over", most-left, most)))
	}
	err := fmt.Errorf("%s has not handed over all shards after %s; the drain continues", q.Name, limit)
	return command.WithHint(err, hint)
}
