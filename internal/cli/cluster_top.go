package cli

import (
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/cli/top"
)

func newTopCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "top",
		Short: "Show a live view of nodes, shards and message rates",
		Long: `Show a live view of node load, the busiest shards and recent events. If the output is not a
terminal, print the view once.

%FAIR is a node's rate or bytes as a percentage of its fair share, by its capacity or the strategy's goal.
A "!" marks a hot node. Sorting by bytes lists the largest shards instead of the busiest.
Rates are averages over about 5 seconds. With the admin token, the busiest entities are listed too.

QUEUE counts the messages that wait on a node. A type whose messages wait or are refused gets a row
with its backlog, mean wait and refusals. With the admin token, OUTLIER names the entities with the
largest backlog, the longest turn and the largest size.

Each worker type gets a summary, and rows for a few unhealthy or overdue workers and for the busiest.
Its hottest shards are listed for each metric, with their part of the type's load.

Keys:
  N, S, E, R, B, P, M   sort nodes by name, shards, entities, rate, bytes, CPU or memory
  I                     reverse the sort order
  arrows                scroll
  space                 pause or resume updates
  q, Ctrl-C             quit`,
	}
	asJSON := command.JSONFlag(cmd)
	once := cmd.Flags().Bool("once", false, "print the view once and exit")
	every := cmd.Flags().Duration("interval", time.Second, "`time` between updates")
	orders := strings.Join(top.Orders(), ", ")
	order := cmd.Flags().String("sort", "name", "sort the nodes by this `column`: "+orders)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		if !slices.Contains(top.Orders(), *order) {
			return command.UsageOf(cmd)("--sort %q: want one of %s", *order, orders)
		}
		if *every < 100*time.Millisecond {
			return command.UsageOf(cmd)("--interval %s: want 100ms or more", *every)
		}
		sample, err := top.Take(cmd.Context(), c, top.Sample{})
		if err != nil {
			return err
		}

		view := top.View{Order: *order}
		terminal, live := top.TerminalOf(cmd.InOrStdin(), command.Unescaped(cmd.OutOrStdout()))
		switch {
		case *asJSON:
			sample.Nodes = view.Sorted(sample.Nodes)
			return command.WriteJSON(cmd.OutOrStdout(), sample)
		case *once || !live:
			return command.WriteText(cmd.OutOrStdout(), strings.Join(view.Draw(sample), "\n")+"\n")
		}
		view.Colour = os.Getenv("NO_COLOR") == ""
		return terminal.Show(cmd.Context(), c, view, sample, *every)
	})
}
