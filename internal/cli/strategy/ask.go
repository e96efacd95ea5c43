package strategy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/pluginapi"
)

// What run, profile and bench have in common: each asks a strategy something, and tells how that ended.

// callFlags say how a strategy is called.
type callFlags struct {
	engine string
	repeat int
	limits func() (host.Limits, error)
	budget time.Duration
}

// check gives the engine and the limits of a call.
func (f *callFlags) check(cmd *cobra.Command) (e host.Engine, l host.Limits, err error) {
	usage := command.UsageOf(cmd)
	if l, err = f.limits(); err != nil {
		return e, l, err
	}
	l.Budget = f.budget
	if e, err = host.ParseEngine(f.engine); err != nil {
		return e, l, usage("--engine: %w", err)
	}
	switch {
	case f.repeat < 1:
		err = usage("--repeat %d: at least 1", f.repeat)
	case f.budget <= 0:
		err = usage("--budget %s: must be positive", f.budget)
	}
	return e, l, err
}

// judged is how a strategy ended; the first keys of what a command prints for machines.
type judged struct {
	Verdict host.Verdict `json:"verdict"`
	Error   *string      `json:"error"`
	Rule    *string      `json:"rule"`
	// expensive names the functions that have used most of the fuel of a call that has run out of it.
	expensive []string
}

// head writes what comes first for people: the verdict, and whose it is.
func (j *judged) head(line func(key, format string, args ...any), name string, d host.Digest) {
	line("verdict", "%s", j.Verdict)
	if j.Error != nil {
		line("error", "%s", *j.Error)
	}
	if len(j.expensive) > 0 {
		line("used by", "%s", printable(strings.Join(j.expensive, ", ")))
	}
	if fix := j.Verdict.Fix(); fix != "" && !(j.Error != nil && host.OwnWords(*j.Error)) {
		line("fix", "%s", strings.ReplaceAll(fix, "`", "'"))
	}
	line("strategy", "%s, %s", name, d)
}

// refused takes a refused module for a result. Any other error is none.
func (j *judged) refused(err error) bool {
	if !errors.Is(err, host.ErrRefused) {
		return false
	}
	text, rule := err.Error(), string(host.RuleOf(err))
	j.Verdict, j.Error, j.Rule = host.VerdictRefused, &text, &rule
	return true
}

// exit gives the exit code of the verdict.
func (j *judged) exit() error {
	switch j.Verdict {
	case host.VerdictOK:
		return nil
	case host.VerdictRefused:
		return command.ExitWith(exitRefused)
	}
	return command.ExitWith(exitVerdict)
}

// answer is what a command tells.
type answer interface {
	print(w io.Writer, name string) error // for people
	exit() error
}

// tell prints an answer, and ends with its exit code.
func tell(cmd *cobra.Command, asJSON bool, a answer, name string) error {
	err := error(nil)
	if asJSON {
		err = command.WriteJSON(cmd.OutOrStdout(), a)
	} else {
		err = a.print(cmd.OutOrStdout(), name)
	}
	if err != nil {
		return err
	}
	return a.exit()
}

// A call that has run out of fuel names so many functions, if a profile takes no longer than that.
const namedFunctions, explainBudget = 3, 30 * time.Second

// explainFuel repeats a call that has run out of fuel, to name the functions that used most of it. The verdict stands
// if that fails, so it then names none.
func (j *judged) explainFuel(ctx context.Context, wasm []byte, limits host.Limits, input []byte) {
	if j.Verdict != host.VerdictFuel {
		return
	}
	in, err := pluginapi.DecodeInput(input)
	if err != nil {
		return
	}
	limits.Budget = explainBudget
	call, samples, err := host.Profile(ctx, wasm, limits, in.Op, &in.Snapshot, in.Shards)
	if err != nil || call.Record.Fuel == nil {
		return
	}
	all := sumFunctions(samples)
	for _, f := range all[:min(len(all), namedFunctions)] {
		if percent := 100 * f.Flat / max(*call.Record.Fuel, 1); percent > 0 {
			j.expensive = append(j.expensive, fmt.Sprintf("%s (%d %%)", f.Name, percent))
		}
	}
}
