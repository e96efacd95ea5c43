// Package service has the "drover service" commands. Each subcommand has a file of its own.
package service

import (
	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/cli/command"
)

// NewCommand returns the command group.
func NewCommand() *cobra.Command {
	return command.NewGroup("service", "Develop and deploy services in any language",
		newNewCommand(),
		newCheckCommand(),
		newRunCommand(),
		newTestCommand(),
		newListCommand(),
		newStatsCommand(),
		newSwapCommand(),
		newShadowCommand(),
		newPromoteCommand(),
		newRollbackCommand(),
	)
}
