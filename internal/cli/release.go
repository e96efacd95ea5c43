package cli

import (
	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
)

func newReleaseCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "release",
		Short: "Release the work that a restore has held",
		Long: `Release the effects, alarms, feeds and scheduled backups that "drover cluster restore --hold" has held.
All overdue work starts at once, and this cannot be undone. Do not release a drill: stop its nodes instead.`,
	}
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		if err := client.Do(cmd.Context(), c, spec.Release, spec.None{}); err != nil {
			return err
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), map[string]bool{"ok": true})
		}
		return command.WriteText(cmd.OutOrStdout(), "effects, alarms, feeds and scheduled backups are running\n")
	})
}
