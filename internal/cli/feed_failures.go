package cli

import (
	"errors"
	"fmt"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/sharding"
)

// onFeedFailures completes a command that selects changes which a feed has set aside.
func onFeedFailures(
	cmd *cobra.Command, run func(c *client.Client, r spec.RetryFeedRequest, asJSON bool) error,
) *cobra.Command {
	cmd.Args = command.Wants("TYPE", "FEED", "[ID]")
	command.CompleteArgs(cmd, -1, command.CompleteTypes)
	prefix := cmd.Flags().String("prefix", "", "only the entities whose ids begin with this `text`")
	escaped := cmd.Flags().Bool(escapedFlag, false, "ID is percent-encoded, as drover feed failures prints it")
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) (err error) {
		r := spec.RetryFeedRequest{Type: sharding.TypeName(args[0]), Feed: args[1], Prefix: *prefix}
		if len(args) > 2 {
			r.Entity = args[2]
		}
		if *escaped {
			r.Entity, err = url.PathUnescape(r.Entity)
		}
		switch {
		case err != nil:
			return command.UsageOf(cmd)("ID is not percent-encoded")
		case len(args) > 2 && r.Entity == "", cmd.Flags().Changed("prefix") && r.Prefix == "":
			return command.UsageOf(cmd)("ID or --prefix is empty: leave it out to select all changes")
		}
		return run(c, r, *asJSON)
	})
}

func newFeedFailuresCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "failures TYPE FEED [ID]",
		Short: "List the changes that a feed has set aside",
		Long: `List the states and entries whose changes the receiver keeps refusing, each with its error. They do not
hold back other changes, and the feed retries them in the background.`,
	}
	after := cmd.Flags().String("after", "", "continue at this `cursor`, which an earlier run has printed")
	limit := cmd.Flags().Int("limit", 100, "print at most `n` changes, up to 1000")
	return onFeedFailures(cmd, func(c *client.Client, r spec.RetryFeedRequest, asJSON bool) error {
		v, err := client.Call(cmd.Context(), c, spec.FeedFailures, spec.FeedFailuresRequest{
			Type: r.Type, Feed: r.Feed, Entity: r.Entity, Prefix: r.Prefix, After: *after, Limit: *limit,
		})
		if err != nil {
			return err
		} else if asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), v)
		}
		err = command.Table(cmd.OutOrStdout(), func(row func(...string)) {
			row("ID", "COLLECTION", "KEY", "SINCE", "ERROR")
			for _, f := range v.Changes {
				row(f.Shown(), command.OrDash(f.Collection), command.OrDash(client.Printable(f.Key)), f.Since,
					client.Printable(f.Error))
			}
		})
		if v.Next != "" {
			fmt.Fprintf(cmd.ErrOrStderr(), "drover: for more, add --after=%s\n", client.Printable(v.Next))
		}
		return err
	})
}

func newFeedRetryCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "retry TYPE FEED [ID]",
		Short: "Deliver the changes that a feed has set aside now",
		Long: `Queue the changes that drover feed failures lists, with their present values. Use it after you have
repaired the receiver. Those that fail again stay in the list, with their new errors.`,
	}
	return onFeedFailures(cmd, func(c *client.Client, r spec.RetryFeedRequest, asJSON bool) error {
		v, err := client.Call(cmd.Context(), c, spec.RetryFeed, r)
		if err != nil {
			return err
		}
		return tellFeedChanges(cmd, "queued", v, asJSON)
	})
}

func newFeedSkipCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "skip TYPE FEED [ID]",
		Short: "Drop the changes that a feed has set aside",
		Long: `Drop the changes that drover feed failures lists, with their log entries. The receiver keeps what it
has of each state or entry, even of a purged one, until that changes again.`,
	}
	accept := cmd.Flags().Bool("accept-data-loss", false, "confirm that the receiver will not get the changes")
	return onFeedFailures(cmd, func(c *client.Client, r spec.RetryFeedRequest, asJSON bool) error {
		if !*accept {
			return command.UsageError(errors.New("the receiver will not get the changes that this skips"),
				"check them with drover feed failures, then add --accept-data-loss")
		}
		v, err := client.Call(cmd.Context(), c, spec.SkipFeed, spec.SkipFeedRequest{
			Type: r.Type, Feed: r.Feed, Entity: r.Entity, Prefix: r.Prefix, AcceptDataLoss: true,
		})
		if err != nil {
			return err
		}
		return tellFeedChanges(cmd, "skipped", v, asJSON)
	})
}

func tellFeedChanges(cmd *cobra.Command, verb string, v spec.FeedChangesView, asJSON bool) error {
	if asJSON {
		return command.WriteJSON(cmd.OutOrStdout(), v)
	}
	_, err := fmt.Fprintln(cmd.OutOrStdout(), verb, command.Counted(v.Count, "change"))
	return err
}
