package cli

import (
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/client"
	"github.com/droverhq/drover/internal/top"
)

func newTopCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "top",
		Short: "Show nodes, shards and rates live",
		Long: `Show the nodes with their load, the busiest shards and the latest events, until q or Ctrl-C.
The keys N, S, E, R, P and M sort the nodes by name, shards, entities, rate, processor and memory. I inverts the order.
The arrows scroll, and the space bar holds the picture. Without a terminal the command prints one picture.`,
	}
	asJSON := jsonFlag(cmd)
	once := cmd.Flags().Bool("once", false, "print one picture, and end")
	every := cmd.Flags().Duration("interval", time.Second, "`time` between two pictures")
	orders := strings.Join(top.Orders(), ", ")
	order := cmd.Flags().String("sort", "name", "sort the nodes by this `column`: "+orders)
	return clusterCommand(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		if !slices.Contains(top.Orders(), *order) {
			return usageOf(cmd)("--sort %q: want one of %s", *order, orders)
		}
		if *every < 100*time.Millisecond {
			return usageOf(cmd)("--interval %s: want 100ms or more", *every)
		}
		sample, err := top.Take(cmd.Context(), c, top.Sample{})
		if err != nil {
			return err
		}

		view := top.View{Order: *order}
		terminal, live := top.TerminalOf(cmd.InOrStdin(), unescaped(cmd.OutOrStdout()))
		switch {
		case *asJSON:
			sample.Nodes = view.Sorted(sample.Nodes)
			return writeJSON(cmd.OutOrStdout(), sample)
		case *once || !live:
			return writeText(cmd.OutOrStdout(), strings.Join(view.Draw(sample), "\n")+"\n")
		}
		view.Colour = os.Getenv("NO_COLOR") == ""
		return terminal.Show(cmd.Context(), c, view, sample, *every)
	})
}
