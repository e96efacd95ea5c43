package service

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/service/scenario"
)

const (
	defaultScenarios = "scenarios"
	maxScenarioFile  = 16 << 20
	scenariosHint    = "docs/services/testing.md describes scenario files"
	impureHint       = "A turn may depend only on its state, message and context. Look for variables that outlive a " +
		"turn, the real clock, and random numbers."
	batchHint = "Each turn must see the state that the one before has left, as if it had been stored as JSON and " +
		"read back. Look for changes that are not undone, and for data that entities share."
)

// testResult is the JSON of service test.
type testResult struct {
	Passed    int               `json:"passed"`
	Failed    int               `json:"failed"`
	Passes    []string          `json:"passes"` // the ways in which the turns were run
	Scenarios []*scenarioResult `json:"scenarios"`
}

type scenarioResult struct {
	File    string `json:"file"`
	Name    string `json:"name"`
	OK      bool   `json:"ok"`
	Turns   int    `json:"turns"`
	Pass    string `json:"pass"` // the one that has failed
	Failure string `json:"failure"`

	records []*scenario.Record
}

func newTestCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "test TARGET [SCENARIOS...]",
		Short: "Test a service against scenario files",
		Long: `Test a service against scenario files, without a node and on a simulated clock. A scenario lists
commands and the expected replies, states and follow-up work. See docs/services/testing.md.

Each turn first runs in a call of its own. It is then repeated, sent in a batch and, with exec:, sent
after a restart of the service. The test fails if an outcome differs.

SCENARIOS are files, or directories that are searched for .toml files. The default is ./scenarios.

` + targetHelp + `

Exit codes: 0 all passed, 1 a test failed, 2 usage error or invalid scenario, 3 module rejected.`,
		Example: "  drover service test 'exec:npm start'\n  drover service test cart.wasm scenarios/expiry.toml",
		Args: func(cmd *cobra.Command, args []string) error {
			return command.Wants("TARGET")(cmd, args[:min(len(args), 1)])
		},
	}
	flags, asJSON := addTargetFlags(cmd), command.JSONFlag(cmd)
	flags.addWith(cmd)
	verbose := cmd.Flags().BoolP("verbose", "v", false, "also list the scenarios that passed")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		scenarios, err := loadScenarios(args[1:])
		if err != nil {
			return command.UsageError(err, scenariosHint)
		}
		return flags.use(cmd, args[0], func(ctx context.Context, t *targets) error {
			res, err := testService(ctx, t, scenarios)
			if err != nil {
				return err
			}
			return printResult(cmd, *asJSON, res, res.text(*verbose), res.Failed == 0)
		})
	}
	return cmd
}

func loadScenarios(paths []string) (all []*scenario.Scenario, err error) {
	if len(paths) == 0 {
		paths = []string{defaultScenarios}
	}
	for _, root := range paths {
		before := len(all)
		if info, err := os.Stat(root); err == nil && info.IsDir() {
			root = filepath.Clean(root) + string(filepath.Separator) // so that a link to a directory is followed
		}
		err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || path != root && (filepath.Ext(path) != ".toml" || d.Name()[0] == '.') {
				return err
			}
			found, err := loadScenarioFile(path)
			all = append(all, found...)
			return err
		})
		if err != nil {
			return nil, err
		}
		if len(all) == before {
			return nil, fmt.Errorf("%s has no .toml files", root)
		}
	}
	return all, nil
}

func loadScenarioFile(path string) ([]*scenario.Scenario, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	text, err := command.ReadUpTo(file, path, maxScenarioFile+1)
	if err != nil {
		return nil, err
	}
	if len(text) > maxScenarioFile {
		return nil, fmt.Errorf("%s is larger than %d MiB", path, maxScenarioFile>>20)
	}
	return scenario.Parse(path, string(text))
}

type replayFunc func(context.Context, map[string]*scenario.Service, []*scenario.Record) error

func testService(ctx context.Context, t *targets, scenarios []*scenario.Scenario) (*testResult, error) {
	res := &testResult{Passes: []string{"singly"}}
	for _, s := range scenarios {
		records, err := s.Play(ctx, t.services, t.main)
		r := &scenarioResult{File: s.File, Name: s.Name, OK: true, Turns: len(records), records: records}
		r.note("singly", err, "")
		res.Scenarios = append(res.Scenarios, r)
	}
	replay := func(pass, hint string, do replayFunc) {
		res.Passes = append(res.Passes, pass)
		for _, r := range res.Scenarios {
			if r.OK {
				r.note(pass, do(ctx, t.services, r.records), hint)
			}
		}
	}
	if !t.services[t.main].Module {
		awaitNextSecond(ctx)
	}
	replay("repeated", impureHint, scenario.Repeat)
	replay("in batches", batchHint, scenario.Batch)
	for _, p := range t.processes {
		if err := p.restart(ctx); err != nil {
			return nil, err
		}
	}
	if len(t.processes) > 0 {
		replay("after a restart", impureHint, scenario.Repeat)
	}
	for _, r := range res.Scenarios {
		if r.OK {
			res.Passed++
		}
	}
	res.Failed = len(scenarios) - res.Passed
	return res, ctx.Err()
}

// awaitNextSecond lets the real clock change even for a service that reads it in whole seconds.
func awaitNextSecond(ctx context.Context) {
	select {
	case <-time.After(time.Until(time.Now().Truncate(time.Second).Add(time.Second))):
	case <-ctx.Done():
	}
}

func (r *scenarioResult) note(pass string, err error, hint string) {
	if err == nil {
		return
	}
	r.OK, r.Pass, r.Failure = false, pass, err.Error()
	if _, differs := errors.AsType[*scenario.DifferenceError](err); differs {
		r.Failure = fmt.Sprintf("%s: %s: %v\n%s", r.File, pass, err, hint)
	}
}

func (r *testResult) text(verbose bool) string {
	var b strings.Builder
	for _, s := range r.Scenarios {
		if !s.OK {
			fmt.Fprintf(&b, "FAIL %s\n  %s\n", s.Name, strings.ReplaceAll(s.Failure, "\n", "\n  "))
		} else if verbose {
			fmt.Fprintf(&b, "ok   %s (%s)\n", s.Name, command.Counted(s.Turns, "turn"))
		}
	}
	fmt.Fprintf(&b, "%d passed, %d failed (%s)\n", r.Passed, r.Failed, strings.Join(r.Passes, ", "))
	return b.String()
}
