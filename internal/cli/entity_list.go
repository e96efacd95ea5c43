package cli

import (
	"bufio"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/entity/listing"
	"github.com/droverhq/drover/sharding"
)

func newEntityListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list TYPE",
		Short: "List the durable entities that have a state",
		Long: `Print the ids of a type's entities that have a state, one per line, ordered by shard and id. No
entity is loaded. An id that a shell or a terminal would misread is printed percent-encoded. --prefix and
the other commands accept that form; in scripts, add --escaped.`,
		Example: `  drover entity list counter --prefix user-`,
		Args:    command.Wants("TYPE"),
	}
	command.CompleteArgs(cmd, -1, command.CompleteTypes)
	prefix := cmd.Flags().String("prefix", "", "list only the ids that begin with this `text`")
	cmd.Flags().Bool(escapedFlag, false,
		"treat the prefix as percent-encoded, as ids are printed; by default only if that matches an entity")
	after := cmd.Flags().String("after", "", "continue at this `cursor`, which an earlier run has printed")
	limit := cmd.Flags().Int("limit", 0, "stop after `n` ids; 0 lists all")
	partial := cmd.Flags().Bool("partial", false, "skip unavailable shards with a warning, instead of failing")
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		if *limit < 0 {
			return command.UsageError(fmt.Errorf("--limit is %d: want 0 or more", *limit), "leave it out to list all")
		}
		request := spec.ListRequest{Type: sharding.TypeName(args[0]), Prefix: *prefix, Partial: *partial}
		decoded, err := idPrefix(cmd, c, request)
		if err != nil {
			return err
		}
		all := spec.EntityListView{IDs: []string{}, Next: *after}
		for listed := 0; ; {
			size := listing.MaxLimit
			if *limit > 0 {
				size = min(size, *limit-listed)
			}
			request.Prefix, request.After, request.Limit = decoded, all.Next, size
			page, err := client.Call(cmd.Context(), c, spec.ListEntities, request)
			if err != nil {
				return err
			}
			all.Next, all.Skipped = page.Next, append(all.Skipped, page.Skipped...)
			if *asJSON {
				all.IDs, all.EscapedIDs = append(all.IDs, page.IDs...), append(all.EscapedIDs, page.EscapedIDs...)
			} else if err := printIDs(cmd.OutOrStdout(), page); err != nil {
				return err
			}
			if listed += len(page.IDs) + len(page.EscapedIDs); page.Next == "" || *limit > 0 && listed >= *limit {
				break
			}
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), all)
		}
		warnOfSkipped(cmd.ErrOrStderr(), all.Skipped)
		if all.Next != "" {
			fmt.Fprintf(cmd.ErrOrStderr(), "drover: for more, add --after %s\n", client.Printable(all.Next))
		}
		return nil
	})
}

func printIDs(to io.Writer, page spec.EntityListView) error {
	out := bufio.NewWriter(to)
	for _, id := range page.IDs {
		fmt.Fprintln(out, spec.NameOf("", id).Shown())
	}
	for _, id := range page.EscapedIDs {
		fmt.Fprintln(out, client.Printable(id))
	}
	return out.Flush()
}

func warnOfSkipped(to io.Writer, shards []sharding.ShardID) {
	const shown = 20
	if len(shards) == 0 {
		return
	}
	list := strings.Trim(fmt.Sprint(shards[:min(len(shards), shown)]), "[]")
	if len(shards) > shown {
		list += " …"
	}
	fmt.Fprintf(to, "drover: warning: skipped %s: %s\n", command.Counted(len(shards), "unavailable shard"), list)
}
