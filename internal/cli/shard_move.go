package cli

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/client"
	"github.com/droverhq/drover/internal/httpapi"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

func newShardMoveCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "move TYPE SHARD NODE",
		Short: "Hand a shard to a node, whatever the strategy thinks",
		Long: `Hand a shard to a node, whatever the strategy thinks. Its state is copied there while it goes on serving.
The command returns once the move is recorded, or with --wait once it has ended. The strategy may move the shard again
later, unless it is pinned.`,
		Example: "  drover shard move counter 42 b --wait",
		Args:    wants("TYPE", "SHARD", "NODE"),
	}
	wait := cmd.Flags().Bool("wait", false, "wait for the end of the move, and show its progress on a terminal")
	return placingCommand(cmd, func(cmd *cobra.Command, c *client.Client, typ string, shard sharding.ShardID,
		node string) (string, error) {
		moves, err := c.MoveShard(cmd.Context(), typ, shard, node)
		switch {
		case err != nil:
			return "", err
		case !moves:
			return fmt.Sprintf("%s %d is on %s already", typ, shard, node), nil
		case !*wait:
			return fmt.Sprintf("%s %d moves to %s", typ, shard, node), nil
		}
		v, err := waitMoved(cmd.Context(), c, progressOf(cmd.ErrOrStderr()), typ, shard)
		if err != nil {
			return "", withHint(err, "the move goes on without this command: drover cluster migrations shows it")
		}
		if string(v.Node) != node || v.State != protocol.Homed.String() {
			return "", notMoved(v, node)
		}
		return fmt.Sprintf("%s %d is on %s", typ, shard, node), nil
	})
}

// waitMoved tells where a shard is once it moves no more.
func waitMoved(ctx context.Context, c *client.Client, show *progress, typ string, shard sharding.ShardID) (
	httpapi.ExplainView, error,
) {
	defer show.end()
	for {
		v, err := c.Explain(ctx, typ, shard)
		if err != nil || v.State != protocol.Moving.String() {
			return v, err
		}
		all, _ := c.Migrations(ctx) // only the bar needs them, and an older release has none
		for _, m := range all.Migrations {
			if m.Type == v.Type && m.Shard == shard && m.Purpose == httpapi.PurposeMove {
				t := transferOf(m)
				show.draw(t.line(t.bytes, t.total, m.Phase))
			}
		}
		if !rested(ctx, movePoll) {
			return v, ctx.Err()
		}
	}
}

func notMoved(v httpapi.ExplainView, to string) error {
	where := "is on " + string(v.Node)
	switch {
	case v.Node == "":
		where = "has no home"
	case v.State == protocol.Waiting.String():
		where = "waits for " + string(v.Node)
	}
	why := cmp.Or(v.Reason, causeTexts[v.Cause], "the cause is "+string(v.Cause))
	return withHint(fmt.Errorf("%s %d has not moved to %s, and %s: %s", v.Type, v.Shard, to, where, why),
		fmt.Sprintf("drover shard explain %s %d says more", v.Type, v.Shard))
}

func newShardAbortCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "abort TYPE SHARD",
		Short: "End the move of a shard, which stays where it is",
		Long: `End the move of a shard while its state is being copied. The shard stays where it is. Once the switch has
begun it is too late. A strategy or a drain may begin the move again.`,
		Example: "  drover shard abort counter 42",
		Args:    wants("TYPE", "SHARD"),
	}
	return placingCommand(cmd, func(cmd *cobra.Command, c *client.Client, typ string, shard sharding.ShardID,
		_ string) (string, error) {
		v, err := c.Explain(cmd.Context(), typ, shard)
		if err != nil {
			return "", err
		}
		if v.State != protocol.Moving.String() {
			return "", withHint(fmt.Errorf("%s %d is %s: it has no move to abort", typ, shard, v.State),
				"drover cluster migrations shows which shards move")
		}
		_, err = c.MoveShard(cmd.Context(), typ, shard, string(v.Node))
		return client.Printable(fmt.Sprintf("%s %d stays on %s", typ, shard, v.Node)), err
	})
}
