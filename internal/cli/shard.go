package cli

import (
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/client"
	"github.com/droverhq/drover/internal/httpapi"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

func newShardCommand() *cobra.Command {
	return newGroup("shard", "Look at one shard and place it by hand",
		newShardExplainCommand(),
		newShardMoveCommand(),
		newShardAbortCommand(),
		newShardPinCommand(),
		newShardUnpinCommand(),
		newShardRecoverCommand(),
	)
}

// shardNumber reads SHARD.
func shardNumber(arg string) (sharding.ShardID, error) {
	n, err := strconv.ParseUint(arg, 10, 32)
	if err != nil {
		return 0, usageError(fmt.Errorf("%q is no shard: want its number, from 0", arg),
			"drover cluster shards --list shows them")
	}
	return sharding.ShardID(n), nil
}

func newShardExplainCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "explain TYPE SHARD",
		Short:   "Say why a shard is where it is",
		Example: "  drover shard explain counter 42",
		Args:    wants("TYPE", "SHARD"),
	}
	completeArgs(cmd, -1, completeTypes, completeShards)
	asJSON := jsonFlag(cmd)
	return clusterCommand(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		shard, err := shardNumber(args[1])
		if err != nil {
			return err
		}
		v, err := c.Explain(cmd.Context(), args[0], shard)
		if err != nil {
			return err
		}
		if *asJSON {
			return writeJSON(cmd.OutOrStdout(), v)
		}
		return printExplanation(cmd.OutOrStdout(), v)
	})
}

// causeTexts say what a cause means, where its name does not.
var causeTexts = map[protocol.Cause]string{
	protocol.CauseContact:    "somebody sent to it, and it had no home",
	protocol.CauseEager:      "all shards are placed at the start",
	protocol.CauseMembership: "its home had gone",
	protocol.CauseStopped:    "its node stopped it",
	protocol.CauseLapsed:     "the lease of its home ran out",
	protocol.CauseSuperseded: "its node was started anew",
	protocol.CauseTimeout:    "the handoff took too long",
	protocol.CauseStore:      "its state is there",
	protocol.CauseStandby:    "its home had gone",
	protocol.CauseAborted:    "it has stayed",
}

func printExplanation(w io.Writer, v httpapi.ExplainView) error {
	where := "on " + string(v.Node) + ", " + v.State
	switch {
	case v.Node == "":
		where = "without a home (" + v.State + ")"
	case v.State == protocol.Waiting.String():
		where = "waiting for node " + string(v.Node) + ", which has its state: start it again; " +
			"if it runs, its log says why (below cluster version 3, end its drain)"
	}
	fmt.Fprintln(w, client.Printable(fmt.Sprintf("%s %d: %s, epoch %d", v.Type, v.Shard, where, v.Epoch)))
	return table(w, func(row func(...string)) {
		decided, pass := short(v.Digest), ""
		switch {
		case decided == "" && v.Cause != "":
			decided = "the host itself"
		case v.Strategy != "" && v.Strategy != v.Digest:
			decided = fmt.Sprintf("%s (%s)", v.Strategy, decided)
		}
		cause := string(v.Cause)
		if text := causeTexts[v.Cause]; text != "" {
			cause += ": " + text
		}
		if v.Pass != 0 {
			pass = strconv.FormatUint(v.Pass, 10)
		}
		for _, line := range [][2]string{
			{"standby", string(v.Standby)}, {"pinned to", string(v.Pinned)}, {"cause", cause}, {"reason", v.Reason},
			{"decided by", decided}, {"verdict", v.Verdict}, {"pass", pass}, {"record", short(v.Record)},
		} {
			if line[1] != "" {
				row("  "+line[0], line[1])
			}
		}
	})
}

func newShardPinCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "pin TYPE SHARD NODE",
		Short:   "Keep a shard on a node, whatever the strategy thinks",
		Example: "  drover shard pin counter 42 b",
		Args:    wants("TYPE", "SHARD", "NODE"),
	}
	return placingCommand(cmd, func(cmd *cobra.Command, c *client.Client, typ string, shard sharding.ShardID,
		node string) (string, error) {
		return fmt.Sprintf("%s %d is pinned to %s", typ, shard, node), c.PinShard(cmd.Context(), typ, shard, node)
	})
}

func newShardUnpinCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "unpin TYPE SHARD",
		Short: "Lift the pin of a shard: the strategy places it again",
		Args:  wants("TYPE", "SHARD"),
	}
	return placingCommand(cmd, func(cmd *cobra.Command, c *client.Client, typ string, shard sharding.ShardID,
		_ string) (string, error) {
		return fmt.Sprintf("%s %d is pinned no more", typ, shard), c.PinShard(cmd.Context(), typ, shard, "")
	})
}

func newShardRecoverCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "recover TYPE SHARD",
		Short: "Give up for lost the state that a shard waits for",
		Long: `Give up for lost the state that a shard waits for. That gives up the whole disk.
Each shard that waited for it goes on with the best there is: a standby that is away too, for which it waits then; an
old state of that disk or an outdated copy, on a node that runs, without what was written since; or nothing. So start
all nodes that you can first.
Do this only if the right disk will never be back: a node that brings it later is refused, with what it has.`,
		Example: "  drover shard recover counter 42 --accept-data-loss",
		Args:    wants("TYPE", "SHARD"),
	}
	accept := cmd.Flags().Bool("accept-data-loss", false, "the disk is lost for good")
	return placingCommand(cmd, func(cmd *cobra.Command, c *client.Client, typ string, shard sharding.ShardID,
		_ string) (string, error) {
		v, err := c.Explain(cmd.Context(), typ, shard)
		if err != nil {
			return "", err
		}
		if v.State != protocol.Waiting.String() {
			return "", usageError(fmt.Errorf("%s %d is %s: it waits for no state", typ, shard, v.State),
				"drover cluster shards --list shows which shards wait")
		}
		if !*accept {
			return "", usageError(fmt.Errorf("this gives up for lost all state that node %s has on its disk", v.Node),
				"start the node again; if its disk is lost for good, add --accept-data-loss")
		}
		return fmt.Sprintf("what is missing of the state of node %s is given up for lost: its shards go on "+
				"without it", v.Node),
			c.RecoverShard(cmd.Context(), typ, shard)
	})
}

// placingCommand makes a command of TYPE, SHARD and perhaps NODE.
func placingCommand(cmd *cobra.Command, place func(cmd *cobra.Command, c *client.Client, typ string,
	shard sharding.ShardID, node string) (string, error)) *cobra.Command {
	completeArgs(cmd, -1, completeTypes, completeShards, completeNodes)
	asJSON := jsonFlag(cmd)
	return clusterCommand(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		shard, err := shardNumber(args[1])
		if err != nil {
			return err
		}
		node := ""
		if len(args) > 2 {
			if node = args[2]; node == "" { // over HTTP that would lift the pin
				return usageError(fmt.Errorf("NODE is empty"), "drover cluster members lists the nodes")
			}
		}
		text, err := place(cmd, c, args[0], shard, node)
		if err != nil {
			return err
		}
		return done(cmd, *asJSON, text)
	})
}
