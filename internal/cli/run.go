package cli

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/base/logging"
	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/node"
)

func newRunCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run [FILE]",
		Short: "Run a node",
		Long: `Run a node. FILE is shorthand for --config FILE.

SIGTERM or SIGINT shuts the node down gracefully: it hands off its shards to other nodes, within
shutdown_timeout. A second signal stops it immediately. If the node is a voter, a spare coordinator
node replaces it. If there is none, it remains a voter while it is down; use "drover cluster leave"
or leave_on_shutdown to remove it from the cluster. After SIGTERM, a node behind a load balancer
keeps forwarding requests for shutdown_delay.

SIGHUP reloads the configuration. Changes to a type's strategy, strategy configuration or limits are
proposed to the cluster. A change to a strategy's .wasm file is proposed automatically. Tags, HTTP
tokens and gossip keys apply at once. Changes to other keys require a restart, and the node logs them.
An invalid configuration is ignored.

  drover run --config node.toml
  drover run --config node.toml --set name=b --set data_dir=data-b --set gossip.bind=127.0.0.1:8946 \
    --set transport.bind=127.0.0.1:8947 --set http.address=127.0.0.1:8081 --set 'gossip.join=["127.0.0.1:7946"]'`,
	}
	flags := addConfigFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		abortOnCrash()
		hangups := make(chan os.Signal, 1) // first: a service manager may send one as soon as the process is there
		signal.Notify(hangups, syscall.SIGHUP)
		defer signal.Stop(hangups)
		// A write to a pipe whose reader is gone would end the process at once. Ctrl-C ends "drover run 2>&1 | tee
		// log" as a whole, tee first: the node drains all the same.
		signal.Ignore(syscall.SIGPIPE)
		cfg, err := flags.load(args)
		if err != nil {
			return err
		}
		handler := newLogger(cmd.ErrOrStderr(), cfg.Log).Handler()
		if f, ok := command.Unescaped(cmd.ErrOrStderr()).(*os.File); ok { // so that audit records can be synced
			handler = logging.FileHandler{Handler: handler, File: f}
		}
		logs := logging.NewQueue(handler)
		log := slog.New(logs)
		defer func() { limitExit(logs, cmd.ErrOrStderr(), err) }()
		for _, w := range cfg.Warnings() {
			log.Warn(w)
		}
		sys.ReserveCode()
		sys.FollowLimit(log)
		n, err := node.New(cfg, node.Options{Logger: log})
		if err != nil {
			return command.UsageError(err, "see docs/reference/config.md")
		}
		ctx := untilSignal(cmd.Context(), logs)
		go notifySystemd(ctx, log, n.Waiting, cfg.ShutdownTimeout)
		go reloadOn(ctx, hangups, log, n, func() (*config.Config, error) { return flags.reload(args) })
		return runError(n.Run(ctx))
	}
	return cmd
}

// exitLogTimeout is how long an exit waits for standard error.
const exitLogTimeout = time.Second

// limitExit flushes the log. If err is set, it also ends the process should printing it block on a full pipe, so that
// a service manager can restart the node.
func limitExit(logs *logging.Queue, stderr io.Writer, err error) {
	logs.Flush(exitLogTimeout)
	if err != nil && command.Unescaped(stderr) == os.Stderr {
		time.AfterFunc(exitLogTimeout, func() { os.Exit(command.ExitCode(err)) })
	}
}

// reloadOn gives a node its configuration again at each SIGHUP, which would end the process otherwise. One that is
// wrong changes nothing.
func reloadOn(ctx context.Context, hangups <-chan os.Signal, log *slog.Logger, n *node.Node,
	load func() (*config.Config, error)) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-hangups:
		}
		cfg, err := load()
		if err == nil {
			for _, w := range cfg.Warnings() {
				log.Warn(w)
			}
			err = n.Reload(cfg)
		}
		if err != nil {
			log.Error("SIGHUP: the configuration is invalid, and nothing was changed", "error", err, "hint",
				"fix it and send SIGHUP again; drover config check finds invalid keys")
		}
	}
}

// untilSignal gives a context that ends with the first SIGTERM or SIGINT; the second ends the process.
func untilSignal(parent context.Context, logs *logging.Queue) context.Context {
	ctx, cancel := context.WithCancelCause(parent)
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	go func() {
		var cause error
		if first := <-signals; first == syscall.SIGINT {
			cause = sys.ErrInterrupted
		}
		cancel(cause)
		<-signals
		slog.New(logs).Warn("a second signal forced an exit: remaining shards fail over once the lease has expired")
		logs.Flush(exitLogTimeout)
		os.Exit(command.ExitFailure)
	}()
	return ctx
}

// runError gives the exit code and the next step for what ended a node.
func runError(err error) error {
	if err == nil {
		return nil
	}
	if node.IsConfig(err) {
		return command.UsageError(err, hintOf(err))
	}
	if hint := hintOf(err); hint != "" {
		return command.WithHint(err, hint)
	}
	return err
}

// hintOf asks an error for its next step.
func hintOf(err error) string {
	var h interface{ Hint() string }
	if errors.As(err, &h) {
		return h.Hint()
	}
	return ""
}

func newLogger(w io.Writer, c config.Log) *slog.Logger {
	o := &slog.HandlerOptions{Level: c.Level.Level()}
	if c.Format == config.FormatJSON {
		return slog.New(slog.NewJSONHandler(w, o))
	}
	return slog.New(slog.NewTextHandler(w, o))
}
