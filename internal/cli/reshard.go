package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const reshardPollEvery = 250 * time.Millisecond

func newReshardCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "reshard TYPE",
		Short: "Double the number of shards of a type while it serves requests",
		Long: `Split every shard of a type in two, and repeat that until the type has --shards shards. The strategy
then spreads the new shards. Requests are served throughout; those for the entities that change their
shard wait for a moment. Shards cannot be merged again.

A worker type needs --shards, from 1 to 100,000. All its shards stop first, and the new ones start once
the last has stopped. Until then, a reshard to the present number cancels it.

The command returns once the reshard has begun, unless --wait is given. Without --shards, each run
after the end of a reshard begins another one; use --status --wait to go on waiting. node.toml can
keep the old number.`,
		Example: `  drover cluster reshard cart --shards 64 --dry-run
  drover cluster reshard cart --shards 64 --wait 10m
  drover cluster reshard cart --status`,
		Args: command.Wants("TYPE"),
	}
	command.CompleteArgs(cmd, -1, command.CompleteTypes)
	var r spec.ReshardRequest
	flags := cmd.Flags()
	flags.Uint32Var(&r.Shards, "shards", 0, "the `NUMBER` of shards to reach (default: twice the present one)")
	flags.BoolVar(&r.DryRun, "dry-run", false, "show the bytes to rewrite and the disk space needed; change nothing")
	flags.BoolVar(&r.Confirm, "confirm", false, "accept that entities without durable state restart")
	wait := flags.Duration("wait", 0, "wait up to `DURATION` for the reshard to finish")
	pause := flags.Bool("pause", false, "begin no further split")
	resume := flags.Bool("resume", false, "continue a paused reshard; never begins a new one")
	status := flags.Bool("status", false, "show the progress; change nothing")
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		r.Type = sharding.TypeName(args[0])
		if err := checkReshardFlags(cmd, r, *wait); err != nil {
			return err
		}
		var v spec.ReshardView
		var err error
		switch target := (spec.ReshardTarget{Type: r.Type}); {
		case *pause:
			v, err = client.Call(cmd.Context(), c, spec.PauseReshard, target)
		case *status || *resume:
			v, err = client.Call(cmd.Context(), c, spec.ReshardStatus, target)
			if r.Shards = v.Goal; err == nil && *resume && v.State == spec.ReshardPaused {
				v, err = client.Call(cmd.Context(), c, spec.Reshard, r)
			}
		default:
			v, err = client.Call(cmd.Context(), c, spec.Reshard, r)
		}
		if err == nil && *wait > 0 {
			v, err = awaitReshard(cmd, c, v, *wait)
		}
		switch {
		case err != nil:
			return err
		case *asJSON:
			err = command.WriteJSON(cmd.OutOrStdout(), v)
		case r.DryRun:
			err = printReshardCost(cmd.OutOrStdout(), v)
		default:
			return printReshard(cmd.OutOrStdout(), v, *status)
		}
		if err == nil && r.DryRun {
			return checkDiskSpace(v.Cost)
		}
		return err
	})
}

func checkReshardFlags(cmd *cobra.Command, r spec.ReshardRequest, wait time.Duration) error {
	const hint = "see drover cluster reshard --help"
	for _, pair := range [...][2]string{
		{"pause", "shards"}, {"pause", "dry-run"}, {"pause", "status"}, {"pause", "wait"},
		{"status", "shards"}, {"status", "dry-run"}, {"dry-run", "wait"},
		{"resume", "shards"}, {"resume", "dry-run"}, {"resume", "pause"}, {"resume", "status"},
	} {
		if cmd.Flags().Changed(pair[0]) && cmd.Flags().Changed(pair[1]) {
			return command.UsageError(fmt.Errorf("--%s and --%s exclude each other", pair[0], pair[1]), hint)
		}
	}
	switch {
	case r.Shards == 0 && cmd.Flags().Changed("shards"):
		return command.UsageError(errors.New("--shards must be positive"), "name the new number of shards")
	case wait < 0:
		return command.UsageError(errors.New("--wait must not be negative"), hint)
	}
	return nil
}

// awaitReshard polls through errors, since the reshard goes on while there is no leader or the node restarts.
func awaitReshard(
	cmd *cobra.Command, c *client.Client, v spec.ReshardView, limit time.Duration,
) (spec.ReshardView, error) {
	ctx, cancel := context.WithTimeout(cmd.Context(), limit)
	defer cancel()
	var shown string
	var failure error
	for v.State == spec.ReshardRunning {
		line := describeReshard(v)
		state := line
		if v.Workers { // its number of owned shards differs at every poll
			state = fmt.Sprint(v.Goal)
		}
		if state != shown {
			shown = state
			fmt.Fprintln(cmd.ErrOrStderr(), client.Printable(line))
		}
		select {
		case <-ctx.Done():
			err := fmt.Errorf("the reshard has not finished after %s: %s", limit, line)
			if failure != nil {
				err = fmt.Errorf("%w; the last request for its state failed: %v", err, failure) //nolint:errorlint
			}
			return v, command.WithHint(err,
				fmt.Sprintf("it continues; follow it with drover cluster reshard %s --status", v.Type))
		case <-time.After(reshardPollEvery):
		}
		now, err := client.Call(ctx, c, spec.ReshardStatus, spec.ReshardTarget{Type: v.Type})
		if err == nil {
			now.Cost = v.Cost
			v, failure = now, nil
		} else if ctx.Err() == nil {
			failure = err
		}
	}
	if v.State == spec.ReshardPaused {
		return v, errors.New(describeReshard(v))
	}
	return v, nil
}

func describeReshard(v spec.ReshardView) string {
	progress := fmt.Sprintf("%d shards: %d of %d splits are finished", v.Goal, v.Finished, v.Splits)
	switch {
	case v.State == spec.ReshardIdle:
		return fmt.Sprintf("%s has %s", v.Type, command.Counted(int(v.Shards), "shard"))
	case v.Workers:
		return fmt.Sprintf("%s is being resharded to %s: all its shards stop first, and %d of %d still have an owner",
			v.Type, command.Counted(int(v.Goal), "shard"), v.Owned, v.Shards)
	case v.State == spec.ReshardPaused:
		return fmt.Sprintf("the reshard of %s is paused on its way to %s; to continue, run drover cluster reshard "+
			"%[1]s --resume", v.Type, progress)
	case v.Obstacle != "":
		progress += "; " + v.Obstacle
	}
	return fmt.Sprintf("%s is being resharded to %s", v.Type, progress)
}

func printReshard(w io.Writer, v spec.ReshardView, details bool) error {
	text := client.Printable(describeReshard(v)) + "\n"
	if v.Advice != "" && details {
		text += client.Printable(v.Advice) + "\n"
	}
	if err := command.WriteText(w, text); err != nil || !details || len(v.Active) == 0 {
		return err
	}
	fmt.Fprintln(w)
	return command.Table(w, func(row func(...string)) {
		row("SHARD", "NEW SHARD", "NODE", "STATE")
		for _, s := range v.Active {
			row(fmt.Sprint(s.Parent), fmt.Sprint(s.Child), command.OrDash(string(s.Node)), s.State)
		}
	})
}

func printReshardCost(w io.Writer, v spec.ReshardView) error {
	what := fmt.Sprintf("resharding %s from %d", v.Type, v.Shards)
	if v.Workers && v.Cost.Goal != v.Shards {
		return command.WriteText(w, fmt.Sprintf("%s to %s would stop all its shards first; nothing was changed\n", what,
			command.Counted(int(v.Cost.Goal), "shard")))
	}
	if v.State != spec.ReshardIdle { // v.Shards includes those that are still to be filled
		what = fmt.Sprintf("finishing the reshard of %s", v.Type)
	}
	fmt.Fprintf(w, "%s to %d shards would rewrite about %s; nothing was changed\n",
		client.Printable(what), v.Cost.Goal, command.ByteSize(v.Cost.Bytes))
	if len(v.Cost.Disks) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	return command.Table(w, func(row func(...string)) {
		row("NODE", "DISK NEEDED", "AVAILABLE")
		for _, d := range v.Cost.Disks {
			row(string(d.Node), command.ByteSize(d.Needed), command.ByteSize(d.Available))
		}
	})
}

func checkDiskSpace(cost *spec.ReshardCost) error {
	if i := slices.IndexFunc(cost.Disks, func(d spec.DiskNeedView) bool { return d.Needed > d.Available }); i >= 0 {
		return command.WithHint(fmt.Errorf("node %s has too little disk space", cost.Disks[i].Node),
			"free some space, or add a node")
	}
	return nil
}

// drawShardsAndReshard follows the shards of a type with the progress of its reshard, or the advice to begin one. It
// leaves that out if the leader does not answer.
func drawShardsAndReshard(cmd *cobra.Command, c *client.Client, shards spec.ShardsView) error {
	v, err := client.Call(cmd.Context(), c, spec.ReshardStatus, spec.ReshardTarget{Type: shards.Type})
	text, unsplit := v.Advice, 0
	if err == nil && v.State != spec.ReshardIdle {
		text, unsplit = describeReshard(v), countUnsplit(shards, v)
	}
	goal := goalOf(cmd.Context(), c, shards.Type)
	if err := drawShards(cmd.OutOrStdout(), shards, unsplit, goal); err != nil || text == "" {
		return err
	}
	return command.WriteText(cmd.OutOrStdout(), "\n"+client.Printable(text)+"\n")
}

// countUnsplit returns how many children have no owner because their split has not begun. A child that has switched
// may lack one too, and then no parent serves it.
func countUnsplit(shards spec.ShardsView, v spec.ReshardView) int {
	if v.Workers {
		return 0
	}
	ownerless := int(shards.NumShards / 2)
	for _, s := range shards.Shards {
		if uint32(s.Shard) >= shards.NumShards/2 {
			ownerless--
		}
	}
	pending := int(v.Splits-v.Finished) - int(v.Goal-v.Shards) // without those of later doublings
	for _, s := range v.Active {
		if s.State != protocol.SplitCleaned.String() { // those count as finished
			pending--
		}
	}
	return min(ownerless, pending)
}
