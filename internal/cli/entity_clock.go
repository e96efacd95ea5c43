package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

func newResetClockCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "reset-clock TYPE [ID] --alarms shift|keep",
		Short: "Set the time of durable entities back after a wrong clock",
		Long: `An entity's time never goes back, so one that has seen a clock in the future stays there. Set it
back to the cluster's time, for one entity or, with --all, for a whole type. Entities that are less
than a minute ahead stay as they are. Requires the admin token.

An entity does not know whether an alarm after its time was computed from that time. With
--alarms shift, those alarms move back by as much as the entity's time. With --alarms keep, they
keep their dates, and cannot be shifted later. The command lists the alarms of each entity it resets.`,
		Example: `  drover entity reset-clock order --all --alarms shift --dry-run
  drover entity reset-clock order 17 --alarms keep`,
		Args: command.Wants("TYPE", "[ID]"),
	}
	flags := addEntityFlags(cmd)
	all := cmd.Flags().Bool("all", false, "reset every entity of the type")
	alarms := cmd.Flags().String("alarms", "", "the `POLICY` for alarms after an entity's time: shift or keep")
	dryRun := cmd.Flags().Bool("dry-run", false, "show the result, and change nothing")
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		if *all == (len(args) == 2) {
			return command.UsageError(errors.New("want either an ID or --all"), "name one entity, or add --all")
		}
		if policy := keeper.AlarmPolicy(*alarms); policy != keeper.ShiftAlarms && policy != keeper.KeepAlarms {
			return command.UsageError(fmt.Errorf("--alarms is %q: want shift or keep", *alarms),
				"--alarms shift --dry-run shows the alarms, and changes nothing")
		}
		typ := sharding.TypeName(args[0])
		page := func(after string) (spec.ClockResetsView, error) {
			return client.Call(cmd.Context(), c, spec.ResetClocks,
				spec.ResetClocksRequest{Type: typ, Alarms: *alarms, DryRun: *dryRun, After: after})
		}
		if !*all {
			e, err := flags.parse(cmd, c, args)
			if err != nil {
				return err
			}
			page = func(string) (spec.ClockResetsView, error) {
				return client.Call(cmd.Context(), c, spec.ResetClock,
					spec.ResetClockRequest{Type: typ, ID: e.id, Alarms: *alarms, DryRun: *dryRun})
			}
		}
		return printClockResets(entityCall{cmd: cmd, asJSON: *flags.asJSON}, *dryRun, page)
	})
}

// printClockResets follows the pages, and prints each as it arrives.
func printClockResets(out entityCall, dryRun bool, page func(after string) (spec.ClockResetsView, error)) error {
	var reset, unchanged, failed int
	hint := "run the command again: it leaves those unchanged that were"
	for after := ""; ; {
		v, err := page(after)
		if err != nil {
			return err
		}
		var lines []string
		for _, e := range v.Entities {
			lines = append(lines, clockResetLines(e)...)
			if reason.OfOperation(reason.Named(e.Reason), e.Error) == reason.OlderRelease {
				hint = olderOwnerHint
			}
			if e.Error != "" {
				failed++
			} else {
				reset++
			}
		}
		unchanged, after = unchanged+v.Unchanged, v.Next
		if after == "" {
			total := fmt.Sprintf("%d reset, %d unchanged, %d failed", reset, unchanged, failed)
			if dryRun {
				total += " (dry run: nothing was changed)"
			}
			lines = append(lines, total)
		}
		if out.asJSON || len(lines) > 0 {
			err = out.print(v, strings.Join(lines, "\n"))
		}
		switch {
		case err != nil:
			return err
		case after == "" && failed > 0:
			return command.WithHint(fmt.Errorf("entities that may not have been reset: %d", failed), hint)
		case after == "":
			return nil
		}
	}
}

func clockResetLines(e spec.ClockResetView) []string {
	if e.Error != "" {
		return []string{e.Shown() + ": failed: " + client.Printable(e.Error)}
	}
	lines := []string{fmt.Sprintf("%s: time set back from %s to %s", e.Shown(), e.From, e.To)}
	for _, a := range e.Alarms {
		what := "kept at " + a.From
		if a.To != a.From {
			what = "moved from " + a.From + " to " + a.To
		}
		lines = append(lines, "  alarm "+client.Printable(a.Name)+" "+what)
	}
	return lines
}
