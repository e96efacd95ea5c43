package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/service/module"
	"github.com/droverhq/drover/internal/service/remote"
	"github.com/droverhq/drover/internal/service/scenario"
)

// checkResult is the JSON of service check.
type checkResult struct {
	OK       bool     `json:"ok"`
	Name     string   `json:"name"`
	Release  string   `json:"release"`
	Version  int      `json:"version"`
	Reads    []string `json:"reads"`
	Problems []string `json:"problems"`
	Warnings []string `json:"warnings"`
}

func newCheckCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check TARGET",
		Short: "Check whether a node could use a service",
		Long: `Check a service without a node, and show its description. A module must pass admission. The service
must answer an unknown command, alarm and answer with "bad". With --secret-file, it must also refuse
an unsigned call. None of the service's own commands run.

` + targetHelp + `

Exit codes: 0 passed, 1 a check failed, 2 usage error, 3 module rejected.`,
		Example: "  drover service check http://127.0.0.1:9000/\n  drover service check cart.wasm",
		Args:    command.Wants("TARGET"),
	}
	flags, asJSON := addTargetFlags(cmd), command.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return flags.use(cmd, args[0], func(ctx context.Context, t *targets) error {
			res := checkService(ctx, t)
			return printResult(cmd, *asJSON, res, res.text(), res.OK)
		})
	}
	return cmd
}

// printResult prints a result as JSON or as text, and sets the exit code.
func printResult(cmd *cobra.Command, asJSON bool, result any, text string, ok bool) (err error) {
	if asJSON {
		err = command.WriteJSON(cmd.OutOrStdout(), result)
	} else {
		err = command.WriteText(cmd.OutOrStdout(), text)
	}
	if err == nil && !ok {
		return command.ExitWith(command.ExitFailure)
	}
	return err
}

func checkService(ctx context.Context, t *targets) *checkResult {
	s := t.services[t.main]
	d := s.Description
	res := &checkResult{Name: d.Name, Release: d.Release, Version: d.Version, Reads: d.Reads, Problems: []string{},
		Warnings: []string{}}
	const unknown = "drover-check-unknown"
	for _, probe := range []struct {
		what string
		turn contract.Turn
	}{
		{"command", contract.Turn{Command: unknown}},
		{"alarm", contract.Turn{Alarm: unknown}},
		{"answer", contract.Turn{Answer: unknown, Message: []byte(`{"value":null}`)}},
	} {
		probe.turn.Now = scenario.DefaultStart.UnixMilli()
		entity := &contract.Entity{ID: "check", Epoch: 1, Next: 1, Turns: []contract.Turn{probe.turn}}
		result, err := s.Turns(ctx, t.main, entity, new(collection.Memory).Store())
		if err != nil {
			res.Problems = append(res.Problems, fmt.Sprintf("an unknown %s: %v", probe.what, err))
		} else if o := &result.Turns[0]; o.Bad == nil {
			res.Problems = append(res.Problems,
				fmt.Sprintf(`an unknown %s must be answered with "bad", and got %s`, probe.what, scenario.Summary(o)))
		}
	}
	switch code := s.Code.(type) {
	case *module.Module:
		for _, f := range code.Warnings() {
			res.Warnings = append(res.Warnings, f.Message+": "+f.Fix)
		}
	case *endpoint:
		if err := code.refusesUnsigned(ctx); err != nil {
			res.Problems = append(res.Problems, err.Error())
		}
	}
	res.OK = len(res.Problems) == 0
	return res
}

// refusesUnsigned returns an error if there are secrets, and the service answers a call without a signature.
func (e *endpoint) refusesUnsigned(ctx context.Context) error {
	if e.secrets == nil {
		return nil
	}
	// The URL has passed the same checks with the user's own flags.
	client, err := remote.New(remote.Config{URL: e.url, CA: e.ca, Insecure: true})
	if err != nil {
		return err
	}
	unsigned := &endpoint{targets: e.targets, client: client}
	defer unsigned.close()
	if _, err := scenario.Describe(ctx, unsigned, e.main); err != nil {
		return nil
	}
	return errors.New("it answers an unsigned call: start it with DROVER_SECRET_FILE")
}

func (r *checkResult) text() string {
	var b strings.Builder
	fmt.Fprintf(&b, "name:     %s\nrelease:  %s\nversion:  %d\nreads:    %s\n", r.Name,
		cmp.Or(r.Release, "- (unnamed; the libraries then use a hash of the code)"),
		r.Version, command.OrDash(strings.Join(r.Reads, ", ")))
	for _, w := range r.Warnings {
		fmt.Fprintf(&b, "warning:  %s\n", w)
	}
	for _, p := range r.Problems {
		fmt.Fprintf(&b, "problem:  %s\n", p)
	}
	if r.OK {
		b.WriteString("ok\n")
	}
	return b.String()
}
