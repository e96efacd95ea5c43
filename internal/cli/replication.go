package cli

import (
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
)

func newReplicationCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "replication",
		Short: "Show the replication status of each type and node",
		Long: `Show the replication status of each type with embedded persistence, and of each node that stores one.

UNDER-REPLICATED shards have fewer in-sync replicas than standby + 1. Shards with a LOWER MINIMUM do
not enforce the type's min_replicas yet, because they have not had enough replicas since it was
raised. BLOCKED shards reject writes until they have their minimum of in-sync replicas again.`,
	}
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		v, err := client.Get(cmd.Context(), c, spec.Replication)
		if err != nil {
			return err
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), v)
		}
		for _, node := range v.Silent {
			v.Warnings = append(v.Warnings,
				fmt.Sprintf("node %s did not reply: it is unreachable, or has just left", node))
		}
		return errors.Join(printReplication(cmd.OutOrStdout(), v), tellWarnings(cmd, v.Warnings))
	})
}

func printReplication(w io.Writer, v spec.ReplicationView) error {
	if len(v.Types) == 0 {
		_, err := fmt.Fprintln(w, "no type has embedded persistence")
		return err
	}
	err := command.Table(w, func(row func(...string)) {
		row("TYPE", "STANDBY", "MIN_REPLICAS", "SHARDS", "UNDER-REPLICATED", "LOWER MINIMUM", "BLOCKED")
		for _, t := range v.Types {
			row(string(t.Type), strconv.Itoa(t.Standby), strconv.Itoa(t.MinReplicas), strconv.Itoa(t.Shards),
				strconv.Itoa(t.UnderReplicated), strconv.Itoa(t.BelowMinReplicas), strconv.Itoa(t.Blocked))
		}
	})
	fmt.Fprintln(w)
	return errors.Join(err, command.Table(w, func(row func(...string)) {
		row("NODE", "STANDBYS", "CATCHING UP", "CORRUPT", "LAST SCRUB", "DISK FAULT")
		for _, n := range v.Nodes {
			row(string(n.Node), strconv.Itoa(n.Standbys), strconv.Itoa(n.Recovering), strconv.Itoa(n.Corrupt),
				scrubText(n.Scrub), command.OrDash(n.Fault))
		}
	}))
}

func scrubText(s spec.ScrubView) string {
	switch {
	case s.Running:
		return fmt.Sprintf("running: %d of %d", s.Checked, s.Total)
	case s.Finished != nil:
		return *s.Finished
	}
	return "-"
}
