package worker

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/endpoint"
	"github.com/droverhq/drover/internal/base/keyrule"
	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/worker/route"
	"github.com/droverhq/drover/sharding"
)

func newRouteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "route TYPE --listen ADDRESS --key RULE",
		Short: "Pass HTTP requests and WebSockets to the worker that serves their key",
		Long: `Follow the shard map of a worker type, and pass each request to the address of the worker that serves
its key. For a type with named shards, the key is the name. A request waits while its shard has no
server. It is repeated only if no server has run it: after a 421, or if it could not be sent.

RULE is path:/PREFIX/{key}, query:NAME, header:NAME or host, or several with commas between them.

SIGTERM or Ctrl-C lets the open requests finish. A second signal ends them at once.`,
		Example: "  drover worker route cache --listen 127.0.0.1:8000 --key 'path:/k/{key}'",
		Args:    command.Wants("TYPE"),
	}
	var c route.Config
	flags := cmd.Flags()
	readNodes := command.AddNodeFlags(cmd)
	listen := flags.String("listen", "", "`host:port` for clients")
	key := flags.String("key", "", "`rule` that finds a request's key")
	status := flags.String("status-listen", "", "`host:port` for /readyz and /metrics (default none)")
	flags.DurationVar(&c.WaitTimeout, "wait-timeout", 30*time.Second, "`time` that a request waits for a server")
	flags.DurationVar(&c.IdleTimeout, "idle-timeout", 5*time.Minute, "`time` that a request or WebSocket may be silent")
	flags.DurationVar(&c.ShutdownDelay, "shutdown-delay", 7*time.Second,
		"`time` to go on after a signal, if /readyz is being checked")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		usage := command.UsageOf(cmd)
		nodes, err := readNodes()
		switch {
		case err != nil:
			return err
		case *listen == "" || *key == "":
			return usage("--listen and --key are required")
		case min(c.WaitTimeout, c.IdleTimeout) < time.Second || max(c.WaitTimeout, c.IdleTimeout) > 24*time.Hour:
			return usage("--wait-timeout and --idle-timeout must be 1s to 24h")
		case c.ShutdownDelay < 0:
			return usage("--shutdown-delay is negative: want 0s or more")
		}
		c.Key, err = keyrule.Parse(*key)
		if err != nil {
			return usage("--key: %v", err)
		}
		log := logging.NewQueue(slog.NewTextHandler(cmd.ErrOrStderr(), nil)) // a full pipe must delay no map
		defer log.Flush(time.Second)
		c.Type, c.Logger = sharding.TypeName(args[0]), slog.New(log)
		c.Nodes, err = endpoint.New(endpoint.Config{
			Addresses: nodes.Addresses, CAFile: nodes.CAFile, TokenFunc: nodes.FollowToken(c.Logger),
		})
		if err != nil {
			return usage("%v", err)
		}
		return serveRoutes(cmd.Context(), c, *listen, *status)
	}
	return cmd
}

func serveRoutes(ctx context.Context, c route.Config, listen, statusListen string) error {
	leave, abort, release := command.OnSignals(context.WithoutCancel(ctx))
	defer release()
	clients, err := net.Listen("tcp", listen)
	if err != nil {
		return fmt.Errorf("--listen: %w; name a free host:port", err)
	}
	defer clients.Close()
	var status net.Listener
	if statusListen != "" {
		status, err = net.Listen("tcp", statusListen)
		if err != nil {
			return fmt.Errorf("--status-listen: %w; name a free host:port", err)
		}
	}
	c.Logger.Info("router started", "type", c.Type, "listen", clients.Addr().String())
	return route.New(c).Run(leave, abort, clients, status)
}
