package cli

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cli/command"
)

func newReleaseCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "release",
		Short: "Release the work that a restore has held",
		Long: `Release the workers, effects, alarms, feeds and scheduled backups that a restore has held.
All overdue work starts at once, and this cannot be undone. Do not release a drill: stop its nodes instead.
The command prints where backups go. To see that first, run "drover cluster backups".`,
	}
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		if err := client.Do(cmd.Context(), c, spec.Release, spec.None{}); err != nil {
			return err
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), map[string]bool{"ok": true})
		}
		return command.WriteText(cmd.OutOrStdout(),
			"workers, effects, alarms, feeds and scheduled backups are running\n"+backupDestinations(cmd.Context(), c))
	})
}

// backupDestinations says where scheduled backups go. A failure is only reported, since the release has taken effect.
func backupDestinations(ctx context.Context, c *client.Client) string {
	v, err := client.Call(ctx, c, spec.Backups, spec.BackupsRequest{})
	if err != nil {
		return "the location of backups is unknown (" + err.Error() + "): run drover cluster backups\n"
	}
	var text strings.Builder
	if v.To != "" {
		text.WriteString("backups go to " + v.To + "\n")
	}
	for _, s := range v.TypeSchedules {
		text.WriteString("backups of " + strings.Join(s.Types, ", ") + " go to " + s.To + "\n")
	}
	return text.String()
}
