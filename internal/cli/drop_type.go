package cli

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/sharding"
)

const dropPollEvery = 250 * time.Millisecond

func newDropTypeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "drop-type TYPE",
		Short: "Delete a removed type and all its state",
		Long: `Delete a type with the state of all its entities, its strategy, pins, settings and service code. This
cannot be undone, and backups do not include removed types. The name can then be used for a new type.

Remove the type from the node.toml of every node and restart those nodes first. Without --confirm the
command says what it would delete and changes nothing.

Each node frees its disk in the background; a node that is down does so when it returns. Rows in
PostgreSQL are deleted by the nodes that have postgres.url, and the command waits for that.`,
		Example: "  drover cluster drop-type cart --confirm",
		Args:    command.Wants("TYPE"),
	}
	command.CompleteArgs(cmd, -1, command.CompleteTypes)
	confirm := cmd.Flags().Bool("confirm", false, "confirm that the state of the type is to be deleted")
	timeout := cmd.Flags().Duration("timeout", time.Minute, "how long to wait for the deletion in PostgreSQL")
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		v, err := client.Call(cmd.Context(), c, spec.DropType, spec.DropRequest{
			Type: sharding.TypeName(args[0]), Confirm: *confirm,
		})
		if err == nil {
			v.State, err = awaitDrop(cmd.Context(), c, v, *timeout)
		}
		switch {
		case err != nil:
			return err
		case v.State == spec.DropRemoved:
			warnOfParkedSends(cmd, c, v.Type)
			return command.UsageError(fmt.Errorf("this would delete %s; nothing was changed", describeDrop(v)),
				"add --confirm to delete it for good")
		case v.State == spec.DropDeleting:
			return command.WithHint(fmt.Errorf("type %s is dropped, but its rows are still in PostgreSQL", v.Type),
				"nodes with postgres.url keep deleting them, and log any failure; if no node has that key, set it "+
					"on one and restart it; run this command again to wait")
		case *asJSON:
			return command.WriteJSON(cmd.OutOrStdout(), v)
		}
		return command.WriteText(cmd.OutOrStdout(), fmt.Sprintf("type %s is dropped; its name is free\n"+
			"a new type of that name would receive parked Sends to this one: drover entity stuck lists them\n", v.Type))
	})
}

// awaitDrop returns the state of a drop once it is no longer deleting, or after the timeout.
func awaitDrop(ctx context.Context, c *client.Client, v spec.DropView, timeout time.Duration) (string, error) {
	for deadline := time.Now().Add(timeout); v.State == spec.DropDeleting && time.Now().Before(deadline); {
		select {
		case <-ctx.Done():
			return "", ctx.Err()
		case <-time.After(dropPollEvery):
		}
		now, err := client.Call(ctx, c, spec.DropType, spec.DropRequest{Type: v.Type})
		if err != nil {
			return "", command.WithHint(fmt.Errorf("type %s was dropped, but the wait for its rows failed: %w",
				v.Type, err), "drover cluster members shows a warning until they are deleted")
		}
		v.State = now.State
	}
	return v.State, nil
}

func describeDrop(v spec.DropView) string {
	what := fmt.Sprintf("type %s (%s)", v.Type, command.Counted(int(v.Shards), "shard"))
	switch v.Persistence {
	case string(config.PersistPostgres):
		return what + ", its settings and its rows in PostgreSQL"
	case string(config.PersistEmbedded): // v.Nodes lacks those whose replicas are out of sync
		return what + ", its settings and its state on the disk of every node"
	}
	return what + " and its settings"
}
