package cli

import (
	"cmp"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/cli/top"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func newShardCommand() *cobra.Command {
	return command.NewGroup("shard", "Inspect or place a shard, or edit the shards of a named type",
		newShardExplainCommand(),
		newShardEntitiesCommand(),
		newShardMoveCommand(),
		newShardAbortCommand(),
		newShardPinCommand(),
		newShardUnpinCommand(),
		newShardRecoverCommand(),
		newShardListCommand(),
		newShardPutCommand(),
		newShardDeleteCommand(),
		newShardPauseCommand(),
		newShardResumeCommand(),
		newShardSyncCommand(),
	)
}

// shardNumber reads SHARD.
func shardNumber(arg string) (sharding.ShardID, error) {
	n, err := strconv.ParseUint(arg, 10, 32)
	if err != nil {
		return 0, command.UsageError(fmt.Errorf("%q is not a shard: want its number, from 0", arg),
			"drover cluster shards --list shows them")
	}
	return sharding.ShardID(n), nil
}

const entityFlag = "entity"

// acceptEntity lets --entity stand for the argument SHARD. rest names the arguments behind that.
func acceptEntity(cmd *cobra.Command, rest ...string) {
	cmd.Flags().String(entityFlag, "", "the shard of the entity with this `ID`, instead of SHARD")
	addEscapedFlag(cmd)
	withShard, withEntity := cmd.Args, command.Wants(append([]string{"TYPE"}, rest...)...)
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed(entityFlag) {
			return withEntity(cmd, args)
		}
		return withShard(cmd, args)
	}
}

// shardArg returns the shard that the arguments TYPE SHARD or --entity name, and the arguments behind it.
func shardArg(cmd *cobra.Command, c *client.Client, args []string) (shard shardRef, rest []string, err error) {
	if !cmd.Flags().Changed(entityFlag) {
		shard, err = parseShard(cmd.Context(), c, args[0], args[1])
		return shard, args[2:], err
	}
	id, _ := cmd.Flags().GetString(entityFlag)
	if id, err = entityID(cmd, c, args[0], id); err != nil {
		return shard, nil, err
	}
	if err := sharding.CheckEntityID(id); err != nil {
		return shard, nil, command.UsageError(fmt.Errorf("--entity: %w", err), "drover entity list shows the IDs")
	}
	request := spec.LocateRequest{Type: sharding.TypeName(args[0]), Entity: id}
	v, err := client.Call(cmd.Context(), c, spec.Locate, request)
	return shardRef{typ: request.Type, number: v.Shard}, args[1:], err
}

func newShardExplainCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "explain TYPE SHARD",
		Short: "Explain why a shard is on its current node or worker",
		Example: "  drover shard explain counter 42\n  drover shard explain order --entity ada:17\n" +
			"  drover shard explain camera gate-3",
		Args: command.Wants("TYPE", "SHARD"),
	}
	acceptEntity(cmd)
	command.CompleteArgs(cmd, -1, command.CompleteTypes, command.CompleteShards)
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		shard, _, err := shardArg(cmd, c, args)
		if err != nil {
			return err
		}
		v, err := shard.explain(cmd.Context(), c)
		if err != nil {
			return err
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), v)
		}
		return printExplanation(cmd.OutOrStdout(), v, isWorkerType(cmd.Context(), c, v.Type))
	})
}

// causeTexts say what a cause means, where its name does not.
var causeTexts = map[protocol.Cause]string{
	protocol.CauseContact:    "it received a message and had no owner",
	protocol.CauseEager:      "all shards are placed at the start",
	protocol.CauseMembership: "its owner was gone",
	protocol.CauseStopped:    "its node stopped it",
	protocol.CauseLapsed:     "its owner's lease expired",
	protocol.CauseSuperseded: "its node restarted",
	protocol.CauseTimeout:    "the handoff took too long",
	protocol.CauseStore:      "its state is there",
	protocol.CauseStandby:    "its owner was gone",
	protocol.CauseHealth:     "its owner was unhealthy",
	protocol.CauseFailover:   "its owner failed",
	protocol.CausePrefer:     "the type prefers this node",
	protocol.CauseColocate:   "it follows its leading shard",
	protocol.CauseOperator:   "an operator moved or pinned it",
	protocol.CauseFailed:     "it failed on its worker",
	protocol.CausePut:        "an operator put or resumed its name",
	protocol.CauseEdited:     "an operator put or paused its name",
	protocol.CauseRoom:       "a shard that fewer workers may run needed its place",
	protocol.CauseAborted:    "its migration was aborted",
}

// describeCause returns the cause with its meaning. The source and the reason are empty if they would repeat it.
func describeCause(v spec.ExplainView, owner string) (cause, source, reason string) {
	cause, text := string(v.Cause), strings.Replace(causeTexts[v.Cause], "node", owner, 1)
	if v.Source != cause && v.Source != "fencing" { // that only means that it has lost its owner, as the cause says
		source = v.Source
	}
	if v.Reason != text {
		reason = v.Reason
	}
	if text != "" {
		cause += ": " + text
	}
	return cause, source, reason
}

// stateText returns the state of a shard in the manual's words.
func stateText(state string) string {
	if state == protocol.Homed.String() {
		return "allocated"
	}
	return state
}

func printExplanation(w io.Writer, v spec.ExplainView, ofWorkers bool) error {
	v.State = cmp.Or(v.Status, stateText(v.State))
	owner, where := "node", fmt.Sprintf("on %s, %s", v.Node, v.State)
	if ofWorkers {
		owner, where = "worker", fmt.Sprintf("on worker %s, %s", v.Node, v.State)
	}
	switch {
	case v.Node == "":
		where = "without an owner (" + v.State + ")"
	case v.State == spec.NameStarting:
		where += " (nobody serves it yet)"
	case v.MissingRole != "":
		where = fmt.Sprintf("not served: node %s has its state, but lacks the role %[2]s; add %[2]s to its roles, "+
			"and drain it before you remove the role again", v.Node, v.MissingRole)
	case v.Unhosted:
		where = "not served: node " + string(v.Node) + " has its state, but no longer hosts the type; add the type " +
			"to its node.toml again, or delete a removed type with drover cluster drop-type"
	case v.State == protocol.Waiting.String():
		where = "waiting for node " + string(v.Node) + ", which has its state: start it again; " +
			"if it runs, its log says why"
	}
	fmt.Fprintln(w, client.Printable(fmt.Sprintf("%s: %s, epoch %d", refOf(v), where, v.Epoch)))
	return command.Table(w, func(row func(...string)) {
		decided, index := command.ShortDigest(v.Digest), ""
		switch {
		case decided == "" && v.Cause != "":
			decided = "Drover itself"
		case v.Strategy != "" && v.Strategy != v.Digest:
			decided = fmt.Sprintf("%s (%s)", v.Strategy, decided)
		}
		cause, source, reason := describeCause(v, owner)
		if v.Pass != 0 {
			index = strconv.FormatUint(v.Pass, 10)
		}
		least, follows, failure := "", "", ""
		if v.FailedOn != "" {
			failure = fmt.Sprintf("on worker %s: %s", v.FailedOn, v.Failure)
		}
		if v.Follows != nil {
			follows = fmt.Sprintf("%s %d", v.Follows.Type, v.Follows.Shard)
		}
		if v.MinReplicas > 1 {
			least = command.Counted(v.MinReplicas, "replica")
		}
		for _, line := range [][2]string{
			{"require", v.Require}, {"standby", joinNodes(v.Standbys)}, {"minimum", least},
			{"pinned to", string(v.Pinned)}, {"cause", cause}, {"source", source}, {"reason", reason},
			{"decided by", decided}, {"verdict", v.Verdict}, {"log index", index},
			{"record", command.ShortDigest(v.Record)}, {"last plan", v.LastRebalance}, {"deferred", v.Deferred},
			{"blocked", v.Blocked}, {"violation", v.Violation}, {"follows", follows}, {"apart", v.Apart},
			{"delay", v.Delay}, {"last failure", failure}, {"load", top.ShardLoad(v.Metrics, v.Measured, v.Load)},
			{"worker's load", top.WorkerLoad(v.WorkerLoad)}, {"worker's limits", top.HardLimits(v.WorkerLimits)},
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
		Short:   "Pin a shard to a node, overriding the strategy",
		Example: "  drover shard pin counter 42 b\n  drover shard pin customer --entity ada b",
		Args:    command.Wants("TYPE", "SHARD", "NODE"),
	}
	acceptEntity(cmd, "NODE")
	return placingCommand(cmd, func(cmd *cobra.Command, c *client.Client, shard shardRef, node string) (string, error) {
		return fmt.Sprintf("%s is pinned to %s", shard, node), shard.pin(cmd.Context(), c, sharding.NodeID(node))
	})
}

func newShardUnpinCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "unpin TYPE SHARD",
		Short: "Unpin a shard so that the strategy can move it again",
		Args:  command.Wants("TYPE", "SHARD"),
	}
	acceptEntity(cmd)
	return placingCommand(cmd, func(cmd *cobra.Command, c *client.Client, shard shardRef, _ string) (string, error) {
		return fmt.Sprintf("%s is no longer pinned", shard), shard.pin(cmd.Context(), c, "")
	})
}

func newShardRecoverCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "recover TYPE SHARD",
		Short: "Declare the volume that a shard is waiting for lost",
		Long: `Declare the volume that a shard is waiting for permanently lost. This affects every shard on that
volume. Each of them continues from the best source available:

  1. A standby that is also offline. The shard then waits for that standby.
  2. Its parent, if a split has just switched. Later writes are lost.
  3. An older state of the volume, or an out-of-sync replica, on a running node. Later writes are lost.
  4. Empty state.

Start as many nodes as you can first. Run this command only if the volume will never return: a node
that later starts with it is rejected, and its data is not used.`,
		Example: "  drover shard recover counter 42 --accept-data-loss",
		Args:    command.Wants("TYPE", "SHARD"),
	}
	accept := cmd.Flags().Bool("accept-data-loss", false, "confirm that the volume is permanently lost")
	return placingCommand(cmd, func(cmd *cobra.Command, c *client.Client, shard shardRef, _ string) (string, error) {
		v, err := shard.explain(cmd.Context(), c)
		if err != nil {
			return "", err
		}
		if v.State != protocol.Waiting.String() {
			return "", command.UsageError(fmt.Errorf("%s is %s: it needs no recovery", shard, stateText(v.State)),
				"drover cluster shards --list shows which shards wait")
		}
		if !*accept {
			return "", command.UsageError(
				fmt.Errorf("this declares all state on the disk of node %s lost", v.Node),
				"start the node again; if its disk is permanently lost, add --accept-data-loss")
		}
		return fmt.Sprintf("the missing state of node %s is declared lost: its shards continue "+
				"without it", v.Node),
			client.Do(cmd.Context(), c, spec.RecoverShard, spec.RecoverRequest{
				Type: shard.typ, Shard: shard.number, AcceptDataLoss: true,
			})
	})
}

// placingCommand makes a command of TYPE, SHARD and perhaps NODE.
func placingCommand(
	cmd *cobra.Command, place func(cmd *cobra.Command, c *client.Client, shard shardRef, node string) (string, error),
) *cobra.Command {
	command.CompleteArgs(cmd, -1, command.CompleteTypes, command.CompleteShards, command.CompleteNodes)
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		shard, rest, err := shardArg(cmd, c, args)
		if err != nil {
			return err
		}
		node := ""
		if len(rest) > 0 {
			if node = rest[0]; node == "" { // over HTTP that would lift the pin
				return command.UsageError(fmt.Errorf("NODE is empty"), "drover cluster members lists the nodes")
			}
		}
		text, err := place(cmd, c, shard, node)
		if err != nil {
			return err
		}
		return done(cmd, *asJSON, text)
	})
}
