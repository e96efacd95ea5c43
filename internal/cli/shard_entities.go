package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/sharding"
)

func newShardEntitiesCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "entities TYPE SHARD",
		Short: "List the entities that a shard has in memory",
		Long: `Print the IDs of up to 10,000 entities that a shard has in memory, one per line. Their total goes to
standard error. An ID that a shell or a terminal would misread is printed percent-encoded; pass it
to other commands with --escaped. For stored entities, use drover entity list.`,
		Example: "  drover shard entities counter 42\n  drover shard entities order --entity ada:17",
		Args:    command.Wants("TYPE", "SHARD"),
	}
	acceptEntity(cmd)
	command.CompleteArgs(cmd, -1, command.CompleteTypes, command.CompleteShards)
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		shard, _, err := shardArg(cmd, c, args)
		if err != nil {
			return err
		}
		request := spec.ShardRequest{Type: sharding.TypeName(args[0]), Shard: shard.number}
		v, err := client.Call(cmd.Context(), c, spec.ShardEntities, request)
		if err != nil {
			return err
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), v)
		}
		err = printIDs(cmd.OutOrStdout(), spec.EntityListView{IDs: v.IDs, EscapedIDs: v.EscapedIDs})
		where := v.State
		if v.Node != "" {
			where = fmt.Sprintf("on %s, %s", v.Node, v.State)
		}
		summary := fmt.Sprintf("%s %d (%s): %d in memory", v.Type, v.Shard, where, v.Entities)
		fmt.Fprintln(cmd.ErrOrStderr(), "drover:", client.Printable(summary))
		if v.Truncated {
			v.Warnings = append(v.Warnings, fmt.Sprintf("only the first %d are listed", len(v.IDs)+len(v.EscapedIDs)))
		}
		for _, warning := range v.Warnings {
			fmt.Fprintln(cmd.ErrOrStderr(), "drover: warning:", client.Printable(warning))
		}
		return err
	})
}
