package cli

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/cli/command"
)

func newErasureCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "erasure",
		Short: "Show whether purged data has left the disks",
		Long: `Show whether purged data has left the files of every node. After a purge, each replica rewrites the
shard's files by itself. The exit code is 1 until all have finished. The command also has the nodes
erase what moves and splits have left behind.`,
		Example: "  drover cluster erasure --wait 10m",
	}
	asJSON := command.JSONFlag(cmd)
	timeout := cmd.Flags().Duration("wait", 0, "wait up to this `time` for the erasure to finish")
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		if *timeout < 0 {
			return command.UsageOf(cmd)("--wait is below 0")
		}
		for deadline := time.Now().Add(*timeout); ; {
			v, err := client.Get(cmd.Context(), c, spec.Erasure)
			if err != nil {
				return err
			}
			if v.Done || !time.Now().Before(deadline) {
				return tellErasure(cmd, v, *asJSON)
			}
			if err := wait.For(cmd.Context(), min(time.Second, time.Until(deadline))); err != nil {
				return err
			}
		}
	})
}

func tellErasure(cmd *cobra.Command, v spec.ErasureView, asJSON bool) (err error) {
	if asJSON {
		err = command.WriteJSON(cmd.OutOrStdout(), v)
	} else {
		err = errors.Join(command.Table(cmd.OutOrStdout(), func(row func(...string)) {
			row("NODE", "ERASURE")
			for _, n := range v.Nodes {
				row(string(n.Node), erasureText(n))
			}
		}), tellWarnings(cmd, v.Warnings))
	}
	if err != nil || v.Done {
		return err
	}
	return command.WithHint(errors.New("purged data may still be on some disks"),
		"wait with --wait 10m, unless a line above names another step")
}

func erasureText(n spec.NodeErasureView) string {
	if n.Done {
		return "done"
	}
	text := "pending"
	if n.Shards > 0 {
		text += fmt.Sprintf(" for %s since %s", command.Counted(n.Shards, "shard"), n.Since)
	}
	if n.Why != "" {
		text += ": " + n.Why
	}
	return text
}
