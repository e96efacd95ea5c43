package cli

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func newShardMoveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "move TYPE SHARD NODE",
		Short: "Move a shard to a node, overriding the strategy",
		Long: `Move a shard to a node, overriding the strategy. The shard keeps serving requests while its state is
copied. The strategy may move it again later unless you pin it.

The command returns as soon as the move is recorded. With --wait, it returns when the move has
finished.`,
		Example: "  drover shard move counter 42 b --wait",
		Args:    command.Wants("TYPE", "SHARD", "NODE"),
	}
	acceptEntity(cmd, "NODE")
	wait := cmd.Flags().Bool("wait", false, "wait for the move to finish, and show progress on a terminal")
	return placingCommand(cmd, func(cmd *cobra.Command, c *client.Client, shard shardRef, node string) (string, error) {
		there, err := shard.move(cmd.Context(), c, sharding.NodeID(node))
		switch {
		case err != nil:
			return "", err
		case there != nil:
			return fmt.Sprintf("%s is already on %s", shard, node), nil
		case !*wait:
			return fmt.Sprintf("%s moves to %s", shard, node), nil
		}
		v, err := waitMoved(cmd.Context(), c, command.ProgressOf(cmd.ErrOrStderr()), shard)
		if err != nil {
			return "", command.WithHint(err,
				"the move continues without this command: drover cluster migrations shows it")
		}
		if string(v.Node) != node || v.State != protocol.Homed.String() {
			return "", notMoved(v, node)
		}
		return fmt.Sprintf("%s is on %s", shard, node), nil
	})
}

// waitMoved tells where a shard is once it moves no more.
func waitMoved(ctx context.Context, c *client.Client, show *command.Progress, shard shardRef) (
	spec.ExplainView, error,
) {
	defer show.End()
	for {
		v, err := shard.explain(ctx, c)
		if err != nil || v.State != protocol.Moving.String() {
			return v, err
		}
		all, _ := client.Get(ctx, c, spec.Migrations) // only the bar needs them
		for _, m := range all.Migrations {
			if m.Type == v.Type && m.Shard == shard.number && m.Purpose == spec.PurposeMove {
				t := transferOf(m)
				show.Draw(t.line(t.bytes, t.total, m.Phase))
			}
		}
		if wait.For(ctx, movePoll) != nil {
			return v, ctx.Err()
		}
	}
}

func notMoved(v spec.ExplainView, to string) error {
	where := "is on " + string(v.Node)
	switch {
	case v.Node == "":
		where = "has no owner"
	case v.State == protocol.Waiting.String():
		where = "waits for " + string(v.Node)
	}
	why := cmp.Or(v.Reason, causeTexts[v.Cause], "the cause is "+string(v.Cause))
	hint := "drover shard explain says more"
	if v.Name == "" {
		hint = fmt.Sprintf("drover shard explain %s says more", refOf(v))
	}
	return command.WithHint(fmt.Errorf("%s has not moved to %s, and %s: %s", refOf(v), to, where, why), hint)
}

func newShardAbortCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "abort TYPE SHARD",
		Short: "Abort a shard migration",
		Long: `Abort a migration while the shard's state is still being copied. The shard stays on its current
owner. A migration cannot be aborted once the handoff has started. A strategy or a drain may start
it again.`,
		Example: "  drover shard abort counter 42",
		Args:    command.Wants("TYPE", "SHARD"),
	}
	return placingCommand(cmd, func(cmd *cobra.Command, c *client.Client, shard shardRef, _ string) (string, error) {
		v, err := shard.explain(cmd.Context(), c)
		if err != nil {
			return "", err
		}
		if v.State != protocol.Moving.String() {
			return "", command.WithHint(fmt.Errorf("%s is %s: it has no move to abort", shard, stateText(v.State)),
				"drover cluster migrations shows which shards move")
		}
		_, err = shard.move(cmd.Context(), c, v.Node)
		return client.Printable(fmt.Sprintf("%s stays on %s", shard, v.Node)), err
	})
}
