package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/base/buildinfo"
	"github.com/droverhq/drover/internal/cli/command"
)

func newVersionCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "version",
		Short: "Print version information",
	}
	asJSON := command.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), buildinfo.Get())
		}
		_, err := fmt.Fprint(cmd.OutOrStdout(), versionText())
		return err
	}
	return cmd
}

// versionText is the line about this binary for people: "drover version" and "drover --version" print it.
func versionText() string {
	info := buildinfo.Get()
	about := info.Go + ", " + info.Platform
	if info.Revision != "" { // "go install" of a release records none
		about = info.Revision + ", " + about
	}
	return fmt.Sprintf("drover %s (%s)\n", info.Version, about)
}
