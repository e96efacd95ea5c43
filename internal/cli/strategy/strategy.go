// Package strategy implements the "drover strategy" commands: the offline tools for strategy authors, and the commands
// that change the strategies of a running cluster. Tests that run whole command lines are in package cli.
package strategy

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/base/wasmstrip"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/encoding/snapshotfile"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies"
)

// Exit codes of strategy check, describe and run, beside the common ones.
const (
	exitRefused = 3 // the module was not admitted
	exitVerdict = 4 // a call ended in another verdict than ok
)

// builtinPrefix marks a strategy that the program carries.
const builtinPrefix = "builtin:"

// NewCommand returns the "strategy" command group.
func NewCommand() *cobra.Command {
	group := command.NewSectionedGroup("strategy", "Develop, test and deploy placement strategies",
		command.NewSection("Write and test a strategy",
			newStrategyNewCommand(),
			newStrategyVendorCommand(),
			newStrategyLinkCommand(),
			newStrategyTestCommand(),
			newStrategySimulateCommand(),
			newStrategyCompareCommand(),
		),
		command.NewSection("Deploy it on a cluster",
			newStrategyListCommand(),
			newStrategyShadowCommand(),
			newStrategyPromoteCommand(),
			newStrategySwapCommand(),
			newStrategyRollbackCommand(),
		),
		command.NewSection("Examine a module",
			newStrategyCheckCommand(),
			newStrategyDescribeCommand(),
			newStrategyRunCommand(),
			newStrategyBenchCommand(),
			newStrategyProfileCommand(),
		),
		command.NewSection("Examine recorded decisions",
			newStrategyReplayCommand(),
			newStrategyBacktestCommand(),
		),
		command.NewSection("Sign modules",
			newStrategyKeygenCommand(),
			newStrategySignCommand(),
		),
	)
	for _, cmd := range group.Commands() {
		if cmd.ValidArgsFunction == nil && cmd.Args != nil { // those of one module
			command.CompleteArgs(cmd, 0, completeBuiltins)
		}
	}
	return group
}

// oneStrategy is the argument rule of commands about one module.
func oneStrategy(cmd *cobra.Command, args []string) error {
	if len(args) == 1 {
		return nil
	}
	return fmt.Errorf("want one strategy, a .wasm file or %sNAME, got %d arguments", builtinPrefix, len(args))
}

// readModule returns the bytes of a .wasm file or of a built-in strategy.
func readModule(arg string) ([]byte, error) {
	if name, ok := strings.CutPrefix(arg, builtinPrefix); ok {
		wasm, _, ok := strategies.Builtin(name)
		if !ok {
			return nil, command.UsageError(fmt.Errorf("no built-in strategy %q", name), "there are "+
				strings.Join(strategies.Names(), ", "))
		}
		return wasm, nil
	}
	// More than a strategy may have, so that what is told of a larger one is its own size and digest.
	const most = 256 << 20
	wasm, err := readFile(arg, most+1)
	if err == nil && len(wasm) > most {
		return nil, command.WithHint(fmt.Errorf("%s is larger than %d MiB", arg, most>>20),
			fmt.Sprintf("a strategy has at most %d MiB", host.MaxModuleBytes>>20))
	}
	if err == nil {
		return wasmstrip.Fit(wasm, host.MaxModuleBytes), nil
	}
	hint := fmt.Sprintf("name a .wasm file, or a built-in strategy: %s%s", builtinPrefix,
		strings.Join(strategies.Names(), ", "+builtinPrefix))
	if _, _, known := strategies.Builtin(arg); known && errors.Is(err, fs.ErrNotExist) {
		hint = fmt.Sprintf("the built-in strategy is %s%s", builtinPrefix, arg)
	}
	if built, _ := filepath.Glob(filepath.Join(arg, "*.wasm")); errors.Is(err, syscall.EISDIR) && len(built) > 0 {
		hint = "name the .wasm file in it: " + built[0]
	}
	return nil, command.WithHint(err, hint)
}

// readFile reads a file, or standard input for "-" in callers that pass it on, up to a size that is surely too large.
func readFile(path string, most int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return command.ReadUpTo(f, path, most)
}

// CacheDir is where machine code is kept between runs, so that a module of standard Go costs its half a second once.
// Without a home directory nothing is kept.
func CacheDir() string {
	dir, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(dir, "drover")
}

// WithRuntime runs f with a runtime of its own and closes it. A cache that cannot be had, or is not safe to use, costs
// time and is told.
func WithRuntime(ctx context.Context, engine host.Engine, f func(*host.Runtime) error) error {
	if ctx == nil {
		ctx = context.Background()
	}
	rt, err := host.NewRuntime(ctx, host.Options{Engine: engine, CacheDir: CacheDir()})
	if err != nil {
		trouble := client.Printable(err.Error())
		if rt, err = host.NewRuntime(ctx, host.Options{Engine: engine}); err != nil {
			return err
		}
		fmt.Fprintf(os.Stderr, "drover: warning: %s: each run recompiles\n", trouble)
	}
	return errors.Join(f(rt), rt.Close(ctx))
}

func newStrategyCheckCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check FILE|builtin:NAME",
		Short: "Check whether a node would accept a module",
		Long: `Check whether a node would accept a module. The command runs the same checks as a node that loads
it, including the warm-up call. Each finding names a rule from docs/strategies/sandbox.md and
suggests a fix.

--pin and --signing-key also enforce what digest and signing_keys enforce in a [[type]]. The
signature is read from FILE.sig.

Exit codes: 0 module accepted, 3 module rejected.`,
		Args: oneStrategy,
	}
	settings := cmd.Flags().String("strategy-config", "",
		"strategy configuration as a `JSON` object, like [type.config]")
	limits, trusted := limitFlags(cmd), trustFlags(cmd)
	asJSON := command.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		most, err := limits()
		if err != nil {
			return err
		}
		policy, err := trusted()
		if err != nil {
			return err
		}
		wasm, err := readModule(args[0])
		if err != nil {
			return err
		}
		encoded, err := strategyConfig(*settings)
		if err != nil {
			return err
		}
		return WithRuntime(cmd.Context(), host.Compiler, func(rt *host.Runtime) error {
			rep, err := rt.Check(cmd.Context(), wasm, most, encoded)
			if err == nil {
				err = judge(policy, args[0], wasm, &rep)
			}
			if err != nil {
				return err
			}
			out := cmd.OutOrStdout()
			if *asJSON {
				err = command.WriteJSON(out, rep)
			} else {
				err = printReport(out, args[0], rep)
			}
			if err == nil && !rep.OK {
				return command.ExitWith(exitRefused)
			}
			return err
		})
	}
	return cmd
}

// limitFlags adds --fuel and --memory, which a type has in node.toml and a module is admitted under.
func limitFlags(cmd *cobra.Command) func() (host.Limits, error) {
	fuel := cmd.Flags().Int64("fuel", 0, "fuel limit per call (default: grows with the nodes and shards)")
	memory := cmd.Flags().String("memory", (host.DefaultMemoryPages * host.PageBytes * config.Bytes(1)).String(),
		"memory limit, as a `size`")
	return func() (host.Limits, error) {
		help := fmt.Sprintf("run '%s --help'", cmd.CommandPath())
		if *fuel < 0 || *fuel > host.MaxFuel {
			err := fmt.Errorf("--fuel %d: between 1 and %d, or 0 for the default", *fuel, int64(host.MaxFuel))
			return host.Limits{}, command.UsageError(err, help)
		}
		size, err := config.ParseBytes(*memory)
		if err == nil && (size < host.PageBytes || size > host.MaxMemoryPages*host.PageBytes ||
			size%host.PageBytes != 0) {
			err = errors.New("want a multiple of 64KiB, at most 64MiB")
		}
		if err != nil {
			return host.Limits{}, command.UsageError(fmt.Errorf("--memory %q: %w", *memory, err), help)
		}
		return host.Limits{Fuel: *fuel, MemoryPages: uint32(size / host.PageBytes)}, nil
	}
}

// strategyConfig encodes a configuration from the command line; none is nil.
func strategyConfig(text string) (pluginapi.Config, error) {
	if text == "" {
		return nil, nil
	}
	c, err := snapshotfile.ParseConfig([]byte(text))
	if err != nil {
		return nil, command.UsageError(fmt.Errorf("--strategy-config: %w", err), `write it as '{"threshold":2}'`)
	}
	return c, nil
}

func printReport(w io.Writer, name string, rep host.Report) error {
	var b strings.Builder
	if rep.OK {
		fmt.Fprintf(&b, "%s: admitted (contract %d, %s)\n", name, rep.ABI, rep.Digest)
	} else { // of which contract it is, if of any, nobody has found out
		fmt.Fprintf(&b, "%s: refused (%s)\n", name, rep.Digest)
	}
	for _, f := range rep.Findings {
		fmt.Fprintf(&b, "  %s: %s\n", f.Severity, f)
		if f.Fix != "" {
			fmt.Fprintf(&b, "    fix: %s\n", f.Fix)
		}
	}
	return command.WriteText(w, b.String())
}

// description is what describe prints for machines.
type description struct {
	Name    string                  `json:"name"`
	Version string                  `json:"version"`
	Summary string                  `json:"summary"`
	Config  map[string]describedKey `json:"config"`
	Digest  host.Digest             `json:"digest"`
	ABI     int                     `json:"abi"`
}

type describedKey struct {
	Type    string `json:"type"`
	Default any    `json:"default"`
	Help    string `json:"help"`
}

func newStrategyDescribeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "describe FILE|builtin:NAME",
		Short: "Show a strategy's name, version and configuration keys",
		Args:  oneStrategy,
	}
	limits := limitFlags(cmd)
	asJSON := command.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		most, err := limits()
		if err != nil {
			return err
		}
		wasm, err := readModule(args[0])
		if err != nil {
			return err
		}
		return WithRuntime(cmd.Context(), host.Compiler, func(rt *host.Runtime) error {
			d, err := describeModule(cmd.Context(), rt, wasm, most)
			if re, ok := errors.AsType[*host.RefusedError](err); ok {
				rep := host.Report{Digest: host.DigestOf(wasm), ABI: host.ABI, Findings: re.Findings}
				if err := printReport(cmd.ErrOrStderr(), args[0], rep); err != nil {
					return err
				}
				return command.ExitWith(exitRefused)
			} else if err != nil {
				err = fmt.Errorf("%s: %w", args[0], err)
				if errors.Is(err, host.ErrNoDescription) {
					err = command.WithHint(err,
						"export drover_describe, or give the strategy a Describe; this is optional")
				}
				return err
			}
			if *asJSON {
				return command.WriteJSON(cmd.OutOrStdout(), describe(d, host.DigestOf(wasm)))
			}
			return printDescription(cmd.OutOrStdout(), d, host.DigestOf(wasm))
		})
	}
	return cmd
}

// describeModule admits a module and asks it what it is. One that refuses the empty configuration is asked before it
// is configured.
func describeModule(ctx context.Context, rt *host.Runtime, wasm []byte, limits host.Limits) (pluginapi.Description,
	error) {
	s, err := rt.Load(ctx, wasm, limits, nil)
	if err == nil {
		d, err := s.Describe(ctx)
		return d, errors.Join(err, s.Close(ctx))
	}
	if host.RuleOf(err) != host.RuleConfigure {
		return pluginapi.Description{}, err
	}
	m, merr := rt.Compile(ctx, wasm, limits)
	if merr != nil {
		return pluginapi.Description{}, merr
	}
	d, derr := m.Describe(ctx)
	if derr = errors.Join(derr, m.Close(ctx)); derr != nil {
		return pluginapi.Description{}, err
	}
	return d, nil
}

func describe(d pluginapi.Description, digest host.Digest) description {
	out := description{Name: d.Name, Version: d.Version, Summary: d.Summary, Config: map[string]describedKey{},
		Digest: digest, ABI: host.ABI}
	for _, k := range d.Config {
		out.Config[k.Key] = describedKey{k.Type, jsonValue(k.Default), k.Help}
	}
	return out
}

// jsonValue returns a default as JSON can hold it: NaN and the infinities as text.
func jsonValue(v any) any {
	switch v := v.(type) {
	case float64:
		if math.IsNaN(v) || math.IsInf(v, 0) {
			return strconv.FormatFloat(v, 'g', -1, 64)
		}
	case []any:
		out := make([]any, len(v))
		for i := range v {
			out[i] = jsonValue(v[i])
		}
		return out
	case map[string]any:
		out := make(map[string]any, len(v))
		for key := range v {
			out[key] = jsonValue(v[key])
		}
		return out
	}
	return v
}

// defaultText returns a default for people, as JSON, which leaves no control character as it is.
func defaultText(v any) string {
	b, err := json.Marshal(jsonValue(v))
	if err != nil {
		return strconv.Quote(fmt.Sprint(v))
	}
	return string(b)
}

func printDescription(w io.Writer, d pluginapi.Description, digest host.Digest) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s\n", d.Name, d.Version)
	if d.Summary != "" {
		fmt.Fprintf(&b, "%s\n", d.Summary)
	}
	fmt.Fprintf(&b, "contract %d, %s\n", host.ABI, digest)
	if len(d.Config) == 0 {
		b.WriteString("\nNo configuration.\n")
	} else {
		b.WriteString("\nConfiguration ([type.config] in node.toml):\n")
	}
	for _, k := range d.Config {
		fmt.Fprintf(&b, "  %s (%s", k.Key, k.Type)
		if k.Default != nil {
			fmt.Fprintf(&b, ", default %s", defaultText(k.Default))
		}
		b.WriteString(")")
		if k.Help != "" {
			fmt.Fprintf(&b, ": %s", k.Help)
		}
		b.WriteString("\n")
	}
	return command.WriteText(w, b.String())
}

// completeBuiltins lists the strategies that this program carries.
func completeBuiltins(context.Context, *client.Client, []string) (out []string) {
	for _, name := range strategies.Names() {
		out = append(out, builtinPrefix+name)
	}
	return out
}
