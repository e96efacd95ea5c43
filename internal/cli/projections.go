package cli

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/sharding"
)

func newIndexCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status TYPE",
		Short: "Show the indexes of a type, their builds and their sizes",
		Long: `Show each index of a type, in how many shards it is built, and its number of rows. It also says why an
index cannot finish, or has no rows. Define an index in node.toml, or with drover cluster set.`,
		Args: command.Wants("TYPE"),
	}
	command.CompleteArgs(cmd, -1, command.CompleteTypes)
	asJSON := command.JSONFlag(cmd)
	status := command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		request := spec.IndexesRequest{Type: sharding.TypeName(args[0]), Count: true}
		v, err := client.Call(cmd.Context(), c, spec.Indexes, request)
		if err != nil {
			return err
		} else if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), v)
		}
		return tellIndexes(cmd, v)
	})
	return command.NewGroup("index", "Inspect the indexes of a type", status)
}

func tellIndexes(cmd *cobra.Command, v spec.IndexesView) error {
	var warnings []string
	err := command.Table(cmd.OutOrStdout(), func(row func(...string)) {
		row("INDEX", "SHARDS BUILT", "ROWS", "DEFINITION")
		for _, x := range v.Indexes {
			rows := "-"
			if x.Rows != nil {
				rows = strconv.Itoa(*x.Rows)
			}
			row(x.Name, fmt.Sprintf("%d/%d", x.Built, x.Shards), rows, x.Definition)
			if x.Error != "" {
				warnings = append(warnings, "index "+x.Name+": "+x.Error)
			}
		}
	})
	return errors.Join(err, tellWarnings(cmd, warnings))
}

func newFeedCommand() *cobra.Command {
	return command.NewGroup("feed", "Inspect and repair the feeds of a type",
		newFeedStatusCommand(), newFeedFailuresCommand(), newFeedRetryCommand(), newFeedSkipCommand(),
		newResyncCommand())
}

func newFeedStatusCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status TYPE",
		Short: "Show how far the feeds of a type have delivered",
		Long: `Show each feed of a type, its pending and failing changes, and the time before which all changes were
delivered. A + means that more changes may be pending. Stamps below the first one are from before the
feed's start or last resync. Define a feed in node.toml, or with drover cluster set.`,
		Args: command.Wants("TYPE"),
	}
	command.CompleteArgs(cmd, -1, command.CompleteTypes)
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		v, err := client.Call(cmd.Context(), c, spec.Feeds, spec.FeedsRequest{Type: sharding.TypeName(args[0])})
		if err != nil {
			return err
		} else if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), v)
		}
		return tellFeeds(cmd, args[0], v)
	})
}

func tellFeeds(cmd *cobra.Command, typ string, v spec.FeedsView) error {
	var warnings []string
	err := command.Table(cmd.OutOrStdout(), func(row func(...string)) {
		row("FEED", "SHARDS", "PENDING", "FAILING", "DELIVERED UP TO", "FIRST STAMP", "DEFINITION")
		for _, f := range v.Feeds {
			pending := strconv.Itoa(f.Pending)
			if f.DeliveredUpTo == "" {
				pending += "+"
			}
			row(f.Name, fmt.Sprintf("%d/%d", f.Built, f.Shards), pending, strconv.Itoa(f.Failing),
				command.OrDash(f.DeliveredUpTo), f.FirstStamp, f.Definition)
			if f.Error != "" {
				warnings = append(warnings, "feed "+f.Name+": "+f.Error)
			}
			if f.Failing > 0 {
				warnings = append(warnings, "to list the failing changes, run drover feed failures "+typ+" "+f.Name)
			}
		}
	})
	return errors.Join(err, tellWarnings(cmd, warnings))
}

func newResyncCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "resync TYPE FEED",
		Short: "Deliver all entities of a type again",
		Long: `Deliver all states and entries of a type again, with greater stamps. Use it after the receiver or the
cluster has lost data. Once drover feed status shows nothing pending, whatever the receiver has with a
stamp below the first one no longer exists.`,
		Args: command.Wants("TYPE", "FEED"),
	}
	command.CompleteArgs(cmd, -1, command.CompleteTypes)
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		request := spec.ResyncRequest{Type: sharding.TypeName(args[0]), Feed: args[1]}
		if err := client.Do(cmd.Context(), c, spec.ResyncFeed, request); err != nil {
			return err
		}
		return done(cmd, *asJSON, "feed "+args[1]+" delivers all entities again: see drover feed status "+args[0])
	})
}

// purgeNotes says where copies of purged data may remain, including the receivers of feeds that are behind.
func purgeNotes(cmd *cobra.Command, c *client.Client, t sharding.TypeName) []string {
	notes := []string{purgeNote}
	v, _ := client.Call(cmd.Context(), c, spec.Feeds, spec.FeedsRequest{Type: t}) // the purge itself has succeeded
	for _, f := range v.Feeds {
		if !f.CaughtUp() {
			notes = append(notes, fmt.Sprintf("feed %s has undelivered changes: see drover feed status %s", f.Name, t))
		}
	}
	return notes
}
