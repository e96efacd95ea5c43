package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/sharding"
)

func newEntriesCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "entries TYPE ID COLLECTION",
		Short: "Show the entries of an entity's collection",
		Long: `Show one page of a collection, in key order. --json has the whole values. drover entity inspect lists
an entity's collections, and drover entity export writes all entries. Requires the admin token.`,
		Example: "  drover entity entries board b1 cards --prefix 2026-",
		Args:    command.Wants("TYPE", "ID", "COLLECTION"),
	}
	var r spec.EntriesRequest
	cmd.Flags().StringVar(&r.Prefix, "prefix", "", "only keys that begin with this")
	cmd.Flags().StringVar(&r.After, "after", "", "only keys after this one")
	cmd.Flags().IntVar(&r.Limit, "limit", 100, "entries to show, up to 1000")
	flags := addEntityFlags(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		e, err := flags.parse(cmd, c, args[:2])
		if err != nil {
			return err
		}
		r.Type, r.ID, r.Collection = sharding.TypeName(e.typ), e.id, args[2]
		v, err := client.Call(e.cmd.Context(), e.client, spec.Entries, r)
		if err != nil {
			return err
		}
		return e.print(v, entriesLines(v, r.Collection)...)
	})
}

func entriesLines(v spec.EntriesView, collection string) []string {
	if len(v.Entries) == 0 {
		return []string{
			fmt.Sprintf("%s %s has no such entries in %s", v.Type, v.Shown(), collection),
			"next: to list its collections: " + commandFor("inspect", v.EntityName),
		}
	}
	var table strings.Builder
	_ = command.Table(&table, func(row func(...string)) { // a strings.Builder does not fail
		row("KEY", "VALUE")
		for _, e := range v.Entries {
			row(textCell(e.Key, 512), textCell(string(e.Value), 100))
		}
	})
	lines := strings.Split(strings.TrimSuffix(table.String(), "\n"), "\n")
	if v.Next != "" {
		lines = append(lines, "next: for more entries, pass the last key as --after")
	}
	return lines
}

// entryCount returns a number of entries in words.
func entryCount(n int) string {
	if n == 1 {
		return "1 entry"
	}
	return fmt.Sprint(n, " entries")
}
