package strategy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/host/harness/scenario"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/simulator/search"
	"github.com/droverhq/drover/pluginapi"
)

// testResult is what strategy test prints for machines.
type testResult struct {
	Strategy  string             `json:"strategy"`
	Digest    host.Digest        `json:"digest"`
	Passed    int                `json:"passed"`
	Failed    int                `json:"failed"`
	Scenarios []*scenario.Result `json:"scenarios"`
	// Faults are what --conformance found; null without it.
	Faults []conformanceFault `json:"faults"`
	// Findings are those of the search; null without it.
	Findings []searchFinding `json:"findings"`
	// Goal says what the search has seen of the strategy's goal.
	Goal string `json:"goal,omitempty"`
	// Size is left out without the search.
	Size *search.Size `json:"size,omitempty"`

	verbose, strict bool
	allowed         []string // says which findings the search has ignored, and where
}

// conformanceFault is a demand on every strategy that this one does not meet.
type conformanceFault struct {
	Check lab.Check `json:"check"`
	Text  string    `json:"text"`
}

func newStrategyTestCommand() *cobra.Command {
	f := callFlags{repeat: 1}
	verbose, conformance, config := false, false, ""
	cmd := &cobra.Command{
		Use:   "test FILE|builtin:NAME [SCENARIOS...]",
		Short: "Test a strategy against scenarios and generated histories",
		Long: `Test a strategy against scenario files. A scenario describes, in TOML, a cluster, the events that
happen to it and the expected decisions. See docs/strategies/scenarios.md.

SCENARIOS are files, glob patterns or directories, which are searched recursively for .toml files.
The default is the "scenarios" directory next to FILE.

--conformance also runs the checks that every strategy must pass. Decisions must be valid and
identical across runs and both engines, even for clusters without nodes, shards or candidates.
Rebalancing must converge. It then searches generated histories of joins, crashes and load for harm,
such as endless moves or an unused node. Each finding is shrunk, explained and saved as a scenario.
Findings are warnings, unless you pass --strict. It also says up to which size of cluster the module
fits its limits. See docs/strategies/search.md.

Without scenarios, or with any flag of the search, --conformance is implied.

Exit codes: 0 all passed, 1 a test failed, 2 usage error or invalid scenario, 3 module rejected.`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return oneStrategy(cmd, args)
			}
			return nil
		},
	}
	completeStrategyAndFiles(cmd)
	flags := cmd.Flags()
	flags.BoolVarP(&verbose, "verbose", "v", false, "also list the scenarios that passed")
	flags.BoolVar(&conformance, "conformance", false,
		"also run the conformance checks and the search")
	flags.StringVar(&config, "strategy-config", "",
		"strategy configuration for --conformance, as a `JSON` object; scenarios use their own")
	flags.StringVar(&f.engine, "engine", host.Compiler.String(), "WebAssembly engine: compiler or interpreter")
	f.limits = limitFlags(cmd)
	flags.DurationVar(&f.budget, "budget", lab.Patience,
		"time limit per call; generous by default, so that machine load does not affect the result")
	var searching searchFlags
	searching.add(cmd)
	asJSON := command.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		engine, limits, err := f.check(cmd)
		if err != nil {
			return err
		}
		wasm, err := readModule(args[0])
		if err != nil {
			return err
		}
		encoded, err := strategyConfig(config)
		if err := cmp.Or(err, searching.check(cmd, args[0], wasm)); err != nil {
			return err
		}
		scenarios, err := loadScenarios(args[0], args[1:])
		if err != nil {
			return err
		}
		conformance := conformance || len(scenarios) == 0 || searching.given(cmd)
		if encoded != nil && !conformance {
			return command.UsageOf(cmd)("--strategy-config is for --conformance: a scenario has its own config")
		}
		searching.Config, searching.Scenarios = encoded, scenarios
		s, err := labStrategy(cmd, args[0], wasm, engine, limits)
		if err != nil {
			return err
		}
		res := &testResult{Strategy: args[0], Digest: host.DigestOf(wasm), verbose: verbose}
		err = res.run(cmd.Context(), s, scenarios)
		if err == nil && conformance {
			err = res.conform(cmd.Context(), s, encoded)
		}
		if err == nil && conformance && searching.Histories > 0 {
			err = res.search(cmd, s, &searching)
		}
		if err := errors.Join(err, s.Close(context.WithoutCancel(cmd.Context()))); err != nil {
			return err
		}
		return tell(cmd, *asJSON, res, args[0])
	}
	return cmd
}

// completeStrategyAndFiles completes a strategy, and files behind it.
func completeStrategyAndFiles(cmd *cobra.Command) {
	command.CompleteArgs(cmd, 0, completeBuiltins)
	first := cmd.ValidArgsFunction
	cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, begun string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveDefault // files
		}
		return first(cmd, args, begun)
	}
}

// labStrategy compiles a module for questions by package lab. One that is refused is reported, and ends the command.
func labStrategy(cmd *cobra.Command, name string, wasm []byte, engine host.Engine, limits host.Limits) (*lab.Strategy,
	error) {
	s, err := compileForLab(cmd, name, wasm, engine, limits)
	if refused, ok := errors.AsType[*host.RefusedError](err); ok {
		rep := host.Report{Digest: host.DigestOf(wasm), ABI: host.ABI, Findings: refused.Findings}
		if err := printReport(cmd.ErrOrStderr(), name, rep); err != nil {
			return nil, err
		}
		return nil, command.ExitWith(exitRefused)
	}
	return s, err
}

// compileForLab is labStrategy for a command to which a refused module is a result.
func compileForLab(cmd *cobra.Command, name string, wasm []byte, engine host.Engine, limits host.Limits) (*lab.Strategy,
	error) {
	ctx := cmd.Context()
	open := func(cache string) (*lab.Strategy, error) {
		s := lab.Module(name, wasm, limits).By(host.Options{Engine: engine, CacheDir: cache})
		err := s.Compile(ctx)
		if err == nil {
			return s, nil
		}
		return nil, errors.Join(err, s.Close(context.WithoutCancel(ctx)))
	}
	s, err := open(CacheDir())
	if err != nil && !errors.Is(err, host.ErrRefused) && ctx.Err() == nil {
		trouble := client.Printable(err.Error())
		if s, err = open(""); err == nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "drover: warning: %s: each run recompiles\n", trouble)
		}
	}
	return s, err
}

// loadScenarios reads the files that the paths name, or those beside the strategy, and says everything that is wrong
// with them.
func loadScenarios(strategy string, paths []string) ([]*scenario.Scenario, error) {
	if len(paths) == 0 {
		beside := filepath.Join(filepath.Dir(strategy), "scenarios")
		if info, err := os.Stat(beside); strings.HasPrefix(strategy, builtinPrefix) || err != nil || !info.IsDir() {
			return nil, nil
		}
		paths = []string{beside}
	}
	files, err := scenarioFiles(paths)
	if err != nil {
		return nil, command.WithHint(err, hintScenarios)
	}
	var all []*scenario.Scenario
	var wrong scenario.Errors
	for _, file := range files {
		scenarios, err := scenario.Load(file)
		if bad, ok := errors.AsType[scenario.Errors](err); ok {
			wrong = append(wrong, bad...)
		} else if err != nil {
			return nil, command.WithHint(err, hintScenarios)
		}
		all = append(all, scenarios...)
	}
	if len(wrong) > 0 {
		return nil, command.UsageError(wrong, "docs/strategies/scenarios.md has every key")
	}
	return all, nil
}

const hintScenarios = "name files, directories or patterns; docs/strategies/scenarios.md says how to write them"

// scenarioFiles returns the files that paths name: files, directories and patterns, each file once.
func scenarioFiles(paths []string) ([]string, error) {
	var files []string
	for _, path := range paths {
		named := []string{path}
		info, err := os.Stat(path)
		if errors.Is(err, fs.ErrNotExist) && strings.ContainsAny(path, "*?[") {
			if named, err = filepath.Glob(path); err == nil && len(named) == 0 {
				err = errors.New("no such file")
			}
			if err != nil {
				return nil, command.UsageError(fmt.Errorf("%s: %w", path, err), "")
			}
		} else if err != nil {
			return nil, err
		} else if info.IsDir() {
			if named, err = tomlBelow(path); err != nil {
				return nil, err
			}
			if len(named) == 0 {
				return nil, command.UsageError(fmt.Errorf("%s: there is no .toml file in this directory", path), "")
			}
		}
		for _, file := range named {
			if !slices.Contains(files, file) {
				files = append(files, file)
			}
		}
	}
	return files, nil
}

func tomlBelow(dir string) ([]string, error) {
	var files []string
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && filepath.Ext(path) == ".toml" {
			files = append(files, path)
		}
		return err
	})
	return files, err
}

func (r *testResult) run(ctx context.Context, s *lab.Strategy, scenarios []*scenario.Scenario) error {
	r.Scenarios = []*scenario.Result{}
	for _, one := range scenarios {
		res, err := one.Run(ctx, s)
		if err != nil {
			return err
		}
		if r.Scenarios = append(r.Scenarios, res); res.OK {
			r.Passed++
		} else {
			r.Failed++
		}
	}
	return nil
}

// conform asks what every strategy has to pass, and counts each fault as a failure, none as one that passed.
func (r *testResult) conform(ctx context.Context, s *lab.Strategy, config pluginapi.Config) error {
	clusters := lab.Corners()
	for i, c := range clusters {
		snap, err := c.Snapshot()
		if err != nil {
			return err
		}
		snap.Config = config
		clusters[i] = lab.FromSnapshot(snap)
	}
	faults, err := s.Conform(ctx, clusters...)
	r.Faults = []conformanceFault{}
	for _, f := range faults {
		r.Faults = append(r.Faults, conformanceFault{f.Check, f.Error()})
		r.Failed++
	}
	if len(faults) == 0 {
		r.Passed++
	}
	return err
}

func (r *testResult) print(w io.Writer, _ string) error {
	var b strings.Builder
	refused := map[string]bool{} // a module is refused for one reason, whatever it is to be asked
	for _, s := range r.Scenarios {
		if s.OK && r.verbose {
			fmt.Fprintf(&b, "ok    %s: %s\n", s.File, s.Name)
		} else if !s.OK {
			fmt.Fprintf(&b, "FAIL  %s: %s\n", s.File, s.Name)
		}
		for _, f := range s.Failures {
			if f.Fault != nil && f.Fault.Check == lab.CheckAdmitted {
				if refused[f.Fault.What] {
					b.WriteString("the module is refused as above\n")
					continue
				}
				refused[f.Fault.What] = true
			}
			fmt.Fprintf(&b, "\n%s\n", strings.TrimRight(f.Text, "\n"))
		}
		if !s.OK {
			b.WriteByte('\n')
		}
	}
	if r.Faults != nil && len(r.Faults) == 0 && r.verbose {
		b.WriteString("ok    conformance\n")
	}
	for _, f := range r.Faults {
		fmt.Fprintf(&b, "FAIL  conformance: %s\n\n%s\n", f.Check, f.Text)
	}
	r.printFindings(&b)
	fmt.Fprintf(&b, "%d passed, %d failed\n", r.Passed, r.Failed)
	return command.WriteText(w, b.String())
}

func (r *testResult) exit() error {
	if r.Failed > 0 {
		return command.ExitWith(command.ExitFailure)
	}
	return nil
}
