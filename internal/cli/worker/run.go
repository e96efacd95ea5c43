// Package worker has the commands "drover worker".
package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/worker/supervisor"
	"github.com/droverhq/drover/internal/worker/wrapper"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/worker"
)

// exitReplaced lets a service manager tell that a restart would only displace the newer process.
const exitReplaced = 3

// NewCommand returns the group worker.
func NewCommand() *cobra.Command {
	supervise := &cobra.Command{
		Use: "supervise", Short: "Run the programs of a drover worker run", Hidden: true,
		RunE: func(*cobra.Command, []string) error { return supervisor.Serve() },
	}
	return command.NewGroup("worker", "Create and run processes that own shards of a worker type",
		newNewCommand(), newRunCommand(), newRouteCommand(), supervise)
}

func newRunCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run TYPE [flags] -- PROGRAM [ARG...]",
		Short: "Run a program for each shard that the cluster gives this worker",
		Long: `Join a worker type, and run PROGRAM once for each shard, with DROVER_SHARD, DROVER_SHARDS and
DROVER_EPOCH in its environment. It gets SIGTERM when its shard must stop. It and its children end
before the lease does, even if this command is paused or killed. A named shard's name and JSON data
are in DROVER_NAME and DROVER_DATA.

With --hook, PROGRAM instead runs after each change, and reads a line "SHARD EPOCH" for each shard,
or "NAME<TAB>EPOCH<TAB>DATA" if the type is named. It is run with no line before the lease ends.

SIGTERM or Ctrl-C hands off the shards. A second signal stops them at once. The exit code is 3 if a
newer process has taken the worker's name.`,
		Example: "  drover worker run poller -- ./poll.sh\n  drover worker run scraper --hook -- ./reconfigure.sh",
		Args:    wantsProgram,
	}
	var c wrapper.Config
	var tags []string
	flags := cmd.Flags()
	readNodes := command.AddNodeFlags(cmd)
	flags.StringVar(&c.Worker.Name, "name", "", "`name` of this worker (default $DROVER_WORKER, or the host's name)")
	flags.BoolVar(&c.Hook, "hook", false, "give PROGRAM the whole set of shards, once for each change")
	flags.StringVar(&c.Health, "health", "", "shell `command` that succeeds while the worker is healthy")
	flags.StringVar(&c.Load, "load", "", "shell `command` that prints lines \"SHARD METRIC VALUE\"")
	flags.StringVar(&c.Prepare, "prepare", "",
		"shell `command` that loads a shard while its previous owner still works")
	flags.StringVar(&c.Worker.Address, "advertise", "", "`address` at which clients reach this worker")
	flags.StringVar(&c.Worker.Zone, "zone", "", "`zone` of this worker")
	flags.StringArrayVar(&tags, "tag", nil, "a tag of this worker, as `key=value`; repeatable")
	flags.Uint64Var(&c.Worker.Capacity, "capacity", 100, "`weight` of this worker")
	flags.BoolVar(&c.Worker.Keep, "keep", false, "go on working while no node answers; gives up exclusivity")
	flags.DurationVar(&c.Worker.Linger, "linger", 0, "work on for this `time` after a handoff; gives up exclusivity")
	flags.DurationVar(&c.Worker.LeaveTimeout, "leave-timeout", 0,
		"`time` for handoffs after a signal (default 20s, or 6m with --prepare)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		usage := command.UsageOf(cmd)
		c.Worker.Type, c.Program = sharding.TypeName(args[0]), args[1:]
		nodes, err := readNodes()
		if err != nil {
			return err
		}
		c.Worker.Addresses, c.Worker.Token, c.Worker.CAFile = nodes.Addresses, nodes.Token, nodes.CAFile
		if c.Worker.Tags, err = parseTags(tags); err != nil {
			return usage("%v", err)
		}
		if c.Worker.Capacity == 0 {
			return usage("--capacity is 0: want at least 1")
		}
		if c.Hook && c.Prepare != "" {
			return usage("a hook cannot prepare shards: leave out --hook or --prepare")
		}
		host, _ := os.Hostname() // an empty name is refused below
		c.Worker.Name = cmp.Or(c.Worker.Name, os.Getenv("DROVER_WORKER"), host)
		if _, err := worker.New(c.Worker); err != nil {
			return usage("%v", strings.TrimPrefix(err.Error(), "worker: "))
		}
		if c.Program[0], err = exec.LookPath(c.Program[0]); err != nil {
			return command.UsageError(err, "name an executable file, such as ./poll.sh, or write: -- sh -c 'COMMAND'")
		}
		return run(cmd, c, nodes)
	}
	return cmd
}

func wantsProgram(cmd *cobra.Command, args []string) error {
	if cmd.ArgsLenAtDash() == 1 && len(args) > 1 {
		return nil
	}
	return command.UsageError(errors.New("want a type, then --, and then a program"), "usage: "+cmd.UseLine())
}

func parseTags(pairs []string) (map[string]string, error) {
	tags := map[string]string{}
	for _, pair := range pairs {
		key, value, ok := strings.Cut(pair, "=")
		if _, repeated := tags[key]; !ok || repeated {
			return nil, fmt.Errorf("--tag %q: want key=value, and each key once", pair)
		}
		tags[key] = value
	}
	return tags, nil
}

func run(cmd *cobra.Command, c wrapper.Config, nodes command.Nodes) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	log := logging.NewQueue(slog.NewTextHandler(cmd.ErrOrStderr(), nil)) // a full pipe must delay no renewal
	defer log.Flush(time.Second)
	c.Supervisor, c.Worker.Logger = []string{self, "worker", "supervise"}, slog.New(log)
	c.Worker.Token, c.Worker.TokenFunc = "", nodes.FollowToken(c.Worker.Logger)
	leave, abort, release := command.OnSignals(context.WithoutCancel(cmd.Context()))
	defer release()
	err = wrapper.Run(leave, abort, c)
	if errors.Is(err, worker.ErrReplaced) {
		c.Worker.Logger.Error(err.Error())
		return command.ExitWith(exitReplaced)
	}
	return err
}
