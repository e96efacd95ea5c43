package cli

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/machine"
	"github.com/droverhq/drover/node"
)

func newRunCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run [FILE]",
		Short: "Run a node",
		Long: `Run a node until SIGTERM or SIGINT. It then drains: its shards are handed off to other nodes, bounded by shutdown_timeout. A
second signal ends it at once. If it votes on the cluster's log another coordinator takes its vote, where one is there to
spare; else it keeps it for when it is back, and 'drover cluster leave' takes it out.
SIGHUP reads the configuration again: changes to the strategies of types, their configurations and limits are proposed to the cluster, as is a
change of a strategy's .wasm by itself; other keys need a restart, which the log says. A configuration that is wrong changes nothing.

FILE is short for --config FILE.

  drover run --config node.toml
  drover run --config node.toml --set name=b --set data_dir=data-b --set gossip.bind=127.0.0.1:8946 \
    --set transport.bind=127.0.0.1:8947 --set http.address=127.0.0.1:8081 --set 'gossip.join=["127.0.0.1:7946"]'`,
	}
	flags := addConfigFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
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
		log := newLogger(cmd.ErrOrStderr(), cfg.Log)
		for _, w := range cfg.Warnings() {
			log.Warn(w)
		}
		machine.FollowLimit(log)
		n, err := node.New(cfg, node.Options{Logger: log})
		if err != nil {
			return usageError(err, "see docs/config.md")
		}
		ctx := untilSignal(cmd.Context(), log)
		go notifySystemd(ctx, log, n.Waiting)
		go reloadOn(ctx, hangups, log, n, func() (*config.Config, error) { return flags.reload(args) })
		return runError(n.Run(ctx))
	}
	return cmd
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
			log.Error("SIGHUP: the configuration is wrong, and everything stays as it is", "error", err, "hint",
				"mend it and send SIGHUP again; drover config check says the same")
		}
	}
}

// untilSignal gives a context that ends with the first SIGTERM or SIGINT; the second ends the process.
func untilSignal(parent context.Context, log *slog.Logger) context.Context {
	ctx, cancel := context.WithCancel(parent)
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT)
	go func() {
		<-signals
		cancel()
		<-signals
		log.Warn("ended at once by a second signal: what was not handed off is taken over once its lease has lapsed")
		os.Exit(exitFailure)
	}()
	return ctx
}

// runError gives the exit code and the next step for what ended a node.
func runError(err error) error {
	if err == nil {
		return nil
	}
	if node.IsConfig(err) {
		return usageError(err, hintOf(err))
	}
	if hint := hintOf(err); hint != "" {
		return withHint(err, hint)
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
