// Package dev is "drover dev": a cluster on loopback that follows the edits of a project.
//
// One goroutine builds and deploys (session.go). Nodes and the project's programs are child processes, each in a
// process group of its own, so that Ctrl-C reaches only this one, which stops them in order. It changes the cluster by
// running drover's own commands, so their checks and messages apply.
package dev

import (
	"errors"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/cli/command"
)

// options are the command's flags.
type options struct {
	config, data string
	set          []string
	nodes, port  int
	build, start string
	also         []string
	worker       string
	workerCount  int
	nodesOnly    bool
}

const maxNodes = 9

// NewCommand returns the command dev.
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dev [FILE]",
		Short: "Run a project on local nodes, and deploy each edit",
		Long: `Start nodes on loopback from FILE (default node.toml), and the project's service or workers. After
each edit, build the service or the strategy again and swap it in, restart the workers, and apply the
indexes and feeds of FILE. If a build fails, its output is shown, and the old code keeps serving.
The list of a named type follows the file TYPE.jsonl beside FILE, if there is one.

A generated project needs no flags. Each node keeps its data and its whole log in data-NAME. Ctrl-C
stops everything; a second one does not wait for the nodes to shut down.`,
		Example: "  drover dev\n  drover dev --nodes 3\n  drover dev --start 'node server.js' --also 'npm run web'",
		Args:    command.Wants("[FILE]"),
	}
	var o options
	flags := cmd.Flags()
	flags.StringVar(&o.config, "config", "node.toml", "configuration `file` of all nodes")
	flags.StringArrayVar(&o.set, "set", nil, "override a setting of all nodes with `key=value`; repeatable")
	flags.IntVar(&o.nodes, "nodes", 1, "`number` of nodes, up to 9")
	flags.IntVar(&o.port, "port", 8080, "HTTP `port` of the first node; the other ports follow from it")
	flags.StringVar(&o.data, "data", ".", "`directory` for the nodes' data directories")
	flags.StringVar(&o.build, "build", "",
		"shell `command` that writes the .wasm files (default: make, or npm run build)")
	flags.StringVar(&o.start, "start", "", "shell `command` that runs the service (default: that of its language)")
	flags.StringArrayVar(&o.also, "also", nil,
		"shell `command` to run once the cluster is up, and restart after edits; repeatable")
	flags.StringVar(&o.worker, "worker", "", "shell `command` that runs a worker (default: that of its language)")
	flags.IntVar(&o.workerCount, "workers", 3, "`number` of workers, up to 100")
	flags.BoolVar(&o.nodesOnly, "nodes-only", false, "neither build nor start the project, and ignore edits")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := o.check(cmd, args); err != nil {
			return err
		}
		if len(o.also) == 0 && !o.nodesOnly && filepath.Dir(o.config) == "." {
			o.also = webCommands(".")
		}
		s, err := newSession(o, &console{status: cmd.OutOrStdout(), log: cmd.ErrOrStderr()})
		if err != nil {
			return err
		}
		stopping, forced, release := command.OnSignals(cmd.Context())
		defer release()
		defer s.stop(forced)
		if err := s.run(stopping); stopping.Err() == nil {
			return err
		}
		return nil
	}
	return cmd
}

func (o *options) check(cmd *cobra.Command, args []string) error {
	usage := command.UsageOf(cmd)
	lowest, highest := portsOf(o.port, 0).gossip, portsOf(o.port, o.nodes).transport
	switch {
	case len(args) > 0 && cmd.Flags().Changed("config"):
		return command.UsageError(errors.New("both FILE and --config are given"), "name one file")
	case o.nodes < 1 || o.nodes > maxNodes:
		return usage("--nodes is %d: want 1 to %d", o.nodes, maxNodes)
	case lowest < 1 || highest > 65535:
		return usage("--port %d needs the ports %d to %d: choose one such as 9000", o.port, lowest, highest)
	case o.workerCount < 1 || o.workerCount > maxWorkers:
		return usage("--workers is %d: want 1 to %d", o.workerCount, maxWorkers)
	case o.nodesOnly && o.build+o.start+o.worker != "":
		return usage("--nodes-only excludes --build, --start and --worker")
	case len(args) > 0:
		o.config = args[0]
	}
	return nil
}
