package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/cli/strategy"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/service/launch"
	"github.com/droverhq/drover/internal/service/module"
	"github.com/droverhq/drover/internal/service/remote"
	"github.com/droverhq/drover/internal/service/scenario"
)

// This file opens the code that check, run and test work on.

const (
	execPrefix   = "exec:"
	startTimeout = 2 * time.Minute // the command may compile first
	exitRejected = 3
)

const targetHelp = `TARGET is the URL of a running service, a .wasm file, or exec:COMMAND, which starts the service
with PORT=0 and stops it afterwards. COMMAND is split at spaces, without a shell.`

// targetFlags say how the code is reached.
type targetFlags struct {
	typ, secretFile, ca, memory string
	with                        []string
	insecure                    bool
	fuel                        int64
	timeout                     time.Duration
}

func addTargetFlags(cmd *cobra.Command) *targetFlags {
	f, flags := &targetFlags{}, cmd.Flags()
	flags.StringVar(&f.typ, "type", "", "`name` of the entity type (default: the name that the service describes)")
	flags.StringVar(&f.secretFile, "secret-file", "", "sign calls with the secrets in this `file`")
	flags.StringVar(&f.ca, "ca", "", "PEM `file` of the CAs that verify an https service")
	flags.BoolVar(&f.insecure, "insecure", false, "allow plain HTTP and unsigned calls beyond loopback")
	flags.Int64Var(&f.fuel, "fuel", module.DefaultFuel, "fuel limit per call of a module")
	flags.StringVar(&f.memory, "memory", config.Bytes(module.DefaultMemory).String(),
		"memory limit of a module, as a `size`")
	flags.DurationVar(&f.timeout, "timeout", 30*time.Second, "time limit per call")
	return f
}

func (f *targetFlags) addWith(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&f.with, "with", nil,
		"`TYPE=TARGET`: another service, which receives Sends and tells (repeatable)")
}

func (f *targetFlags) limits(cmd *cobra.Command) (module.Limits, error) {
	memory, err := config.ParseBytes(f.memory)
	switch usage := command.UsageOf(cmd); {
	case err != nil || memory < host.PageBytes || memory > host.MaxMemoryPages*host.PageBytes:
		return module.Limits{}, usage("--memory %q: want a size from 64KiB to 64MiB", f.memory)
	case f.fuel < 1 || f.fuel > host.MaxFuel:
		return module.Limits{}, usage("--fuel %d: want 1 to %d", f.fuel, int64(host.MaxFuel))
	case f.timeout <= 0:
		return module.Limits{}, usage("--timeout %s: want a positive duration", f.timeout)
	}
	return module.Limits{Fuel: f.fuel, Budget: f.timeout, Memory: int64(memory)}, nil
}

// targets are the open services of one command.
type targets struct {
	*targetFlags
	main     string // the type of TARGET
	services map[string]*scenario.Service

	limits    module.Limits
	secrets   func() [][]byte
	output    io.Writer // for what the services print
	processes []*endpoint
	closers   []func()
}

// use opens TARGET and those of --with, calls do, and closes them, also after a signal.
func (f *targetFlags) use(cmd *cobra.Command, target string, do func(context.Context, *targets) error) (err error) {
	t := &targets{targetFlags: f, services: map[string]*scenario.Service{}, output: &syncWriter{w: cmd.ErrOrStderr()}}
	if t.limits, err = f.limits(cmd); err != nil {
		return err
	}
	if t.secrets, err = remote.SecretFile(nil, "", f.secretFile); err != nil {
		return command.UsageError(err, "--secret-file names a file with one secret on each line")
	}
	ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	pipes := make(chan os.Signal, 1) // a closed stdout must not end the program before the processes that it started
	signal.Notify(pipes, syscall.SIGPIPE)
	defer signal.Stop(pipes)
	defer func() {
		for _, closer := range slices.Backward(t.closers) {
			closer()
		}
	}()
	if t.main, err = t.open(ctx, f.typ, target); err != nil {
		return err
	}
	for _, with := range f.with {
		typ, other, _ := strings.Cut(with, "=")
		if typ == "" || other == "" || t.services[typ] != nil {
			return command.UsageOf(cmd)("--with %q: want TYPE=TARGET, and each type once", with)
		}
		if _, err := t.open(ctx, typ, other); err != nil {
			return err
		}
	}
	return do(ctx, t)
}

// open adds a service, and returns its type.
func (t *targets) open(ctx context.Context, typ, target string) (_ string, err error) {
	s := &scenario.Service{}
	if line, ok := strings.CutPrefix(target, execPrefix); ok {
		s.Code, err = t.openProcess(ctx, strings.Fields(line))
	} else if strings.Contains(target, "://") {
		e := &endpoint{targets: t}
		s.Code, err = e, e.connect(target)
		t.closers = append(t.closers, e.close)
	} else {
		s.Code, err = t.openModule(ctx, target)
		s.Module = true
	}
	if err != nil {
		return "", err
	}
	if s.Description, err = scenario.Describe(ctx, s.Code, cmp.Or(typ, "unnamed")); err != nil {
		return "", command.WithHint(fmt.Errorf("the service gives no description: %w", err),
			"check that it runs, and pass --secret-file if it has secrets; docs/services/protocol.md has the protocol")
	}
	typ = cmp.Or(typ, s.Description.Name)
	t.services[typ] = s
	return typ, nil
}

func (t *targets) openModule(ctx context.Context, path string) (contract.Code, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, command.WithHint(err, "name a .wasm file, a URL such as http://127.0.0.1:9000/, or exec:COMMAND")
	}
	defer file.Close()
	wasm, err := command.ReadUpTo(file, path, module.MaxSize+1)
	if err != nil {
		return nil, err
	}
	options := host.Options{CacheDir: strategy.CacheDir(), Logger: slog.New(slog.NewTextHandler(t.output, nil))}
	runtime, err := host.NewRuntime(ctx, options)
	if err != nil {
		fmt.Fprintf(t.output, "drover: warning: %v: each run recompiles\n", err)
		options.CacheDir = ""
		if runtime, err = host.NewRuntime(ctx, options); err != nil {
			return nil, err
		}
	}
	t.closers = append(t.closers, func() { _ = runtime.Close(context.WithoutCancel(ctx)) })
	code, err := module.Open(ctx, runtime, wasm, t.limits)
	if refused, ok := errors.AsType[*host.RefusedError](err); ok {
		text := fmt.Sprintf("drover: %s is rejected\n", path)
		for _, f := range refused.Findings {
			text += fmt.Sprintf("  %s [%s]\n  hint: %s\n", f.Message, f.Rule, f.Fix)
		}
		return nil, cmp.Or(command.WriteText(t.output, text), command.ExitWith(exitRejected))
	} else if err != nil {
		return nil, err
	}
	t.closers = append(t.closers, func() { _ = code.Close() })
	return code, nil
}

func (t *targets) openProcess(ctx context.Context, words []string) (contract.Code, error) {
	if len(words) == 0 {
		return nil, command.UsageError(errors.New("exec: has no command"), "for example 'exec:npm start'")
	}
	e := &endpoint{targets: t, command: words}
	t.processes, t.closers = append(t.processes, e), append(t.closers, e.close)
	return e, e.restart(ctx)
}

// endpoint is a service over HTTP, with its process if the command has started it.
type endpoint struct {
	*targets
	command []string
	process *launch.Process
	client  *remote.Client
	url     string
}

func (e *endpoint) connect(url string) (err error) {
	e.url = url
	e.client, err = remote.New(remote.Config{URL: url, Secrets: e.secrets, CA: e.ca, Insecure: e.insecure})
	if err != nil {
		return command.UsageError(err, "the flags --secret-file, --ca and --insecure stand for the keys of node.toml")
	}
	return nil
}

// restart kills the process, if there is one, and starts it.
func (e *endpoint) restart(ctx context.Context) (err error) {
	e.close()
	c := launch.Config{Command: e.command, Output: e.output}
	if e.secretFile != "" {
		c.Env = []string{"DROVER_SECRET_FILE=" + e.secretFile}
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if e.process, err = launch.Start(ctx, c); err != nil {
		return command.WithHint(err, "check that the command starts the service, or give the URL of a running one")
	}
	return e.connect(e.process.URL)
}

func (e *endpoint) close() {
	if e.client != nil {
		_ = e.client.Close()
	}
	if e.process != nil {
		e.process.Stop()
	}
	e.client, e.process = nil, nil
}

// Call implements contract.Code.
func (e *endpoint) Call(ctx context.Context, request []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	return e.client.Call(ctx, request)
}

// syncWriter lets several services write to one stream.
type syncWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (s *syncWriter) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.w.Write(b)
}
