package service

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/sharding"
)

func newStatsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "stats TYPE",
		Short: "Show the rate, errors and latency of each command of a service",
		Long: `Show the rate, errors and latency of each command, alarm and answer of a service.
Those with failed turns come first, and then the busiest.
The figures cover the last minute of the active code, on all hosts.

A turn's latency is the duration of its call to the service. Under load, turns share calls, so a slow
command also raises the latency of others.`,
		Example: "  drover service stats cart",
		Args:    command.Wants("TYPE"),
	}
	command.CompleteArgs(cmd, 1, command.CompleteTypes)
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		request := spec.TypeRequest{Type: sharding.TypeName(args[0])}
		v, err := client.Call(cmd.Context(), c, spec.ServiceCommands, request)
		if err != nil {
			return err
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), v)
		}
		return writeStats(cmd.OutOrStdout(), v)
	})
}

func writeStats(w io.Writer, v spec.ServiceCommandsView) error {
	var notes []string
	for _, node := range v.Unmeasured {
		notes = append(notes, fmt.Sprintf("node %s is not included: it did not reply", node))
	}
	if len(v.Commands) == 0 {
		return writeLines(w, append(notes, "no host reports a turn in the last minute"))
	}
	err := command.Table(w, func(row func(...string)) {
		row("COMMAND", "TURNS/S", "TURNS", "FAILED", "REFUSED", "BAD", "UNAVAILABLE", "P50", "P99")
		for _, c := range v.Commands {
			row(c.Command, fmt.Sprintf("%.2f", c.Rate), fmt.Sprint(c.Turns), fmt.Sprint(c.Failed),
				fmt.Sprint(c.Refused), fmt.Sprint(c.Bad), fmt.Sprint(c.Unavailable),
				latencyText(c.Timed, c.P50Seconds), latencyText(c.Timed, c.P99Seconds))
		}
	})
	if err != nil {
		return err
	}
	return writeLines(w, notes)
}

func latencyText(timed uint64, bound *float64) string {
	switch {
	case timed == 0:
		return "-"
	case bound == nil:
		return ">5s"
	}
	return "≤" + time.Duration(*bound*float64(time.Second)).Round(time.Microsecond).String()
}
