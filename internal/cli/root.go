package cli

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/cli/dev"
	"github.com/droverhq/drover/internal/cli/service"
	"github.com/droverhq/drover/internal/cli/strategy"
	"github.com/droverhq/drover/internal/cli/worker"
)

// newRootCommand builds the whole command tree. A new command group is one line here and a file of its own.
func newRootCommand() *cobra.Command {
	root := command.NewGroup("drover", "Run sharded stateful services, placed by WebAssembly strategies",
		newRunCommand(),
		dev.NewCommand(),
		newConfigCommand(),
		newTLSCommand(),
		newReadyCommand(),
		newClusterCommand(),
		newShardCommand(),
		newEntityCommand(),
		newIndexCommand(),
		newFeedCommand(),
		newRouterCommand(),
		service.NewCommand(),
		strategy.NewCommand(),
		worker.NewCommand(),
		newVersionCommand(),
	)
	root.Long = root.Short + `.

Start a node:      drover run --config node.toml
Ask an entity:     drover entity ask counter user-42 '{"add":2}'
Try a strategy:    drover strategy run builtin:leastshard --op rebalance --input snapshot.json

Commands that connect to a cluster accept --address (or DROVER_ADDRESS), --token (or DROVER_TOKEN)
and, for HTTPS, --ca-file (or DROVER_CA_FILE).

Exit codes: 0 success, 1 failure, 2 usage or configuration error. Some strategy commands also use 3
and 4; see their help.`
	root.Version = versionText()
	root.SetVersionTemplate("{{.Version}}")
	return root
}

// run executes one command line and returns the exit code of the process.
func run(args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	return command.Execute(newRootCommand(), args, stdin, stdout, stderr)
}
