package strategy

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/strategy/modules"
)

func newStrategyListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List a cluster's strategies with their fuel use and failures",
	}
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		v, err := client.Get(cmd.Context(), c, spec.Strategies)
		if err != nil {
			return err
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), v)
		}
		return listStrategies(cmd.OutOrStdout(), v.Strategies)
	})
}

func listStrategies(w io.Writer, list []spec.StrategyView) error {
	err := command.Table(w, func(row func(...string)) {
		row("TYPE", "STRATEGY", "STATE", "CALLS", "FAILURES", "FUEL LAST", "P99", "LIMIT", "TIME LAST", "P99", "DIGEST",
			"SOURCE")
		for _, s := range list {
			row(string(s.Type), nameOf(s), s.State.String(), fmt.Sprint(s.Calls), fmt.Sprint(s.Failures),
				units(s.Fuel.Last), units(s.Fuel.P99), units(&s.Fuel.Limit), micros(s.Time.Last), micros(s.Time.P99),
				command.ShortDigest(s.Digest), command.OrDash(command.ShortDigest(s.Source)))
		}
	})
	for _, s := range list {
		if f := s.LastFailure; f != nil && err == nil {
			of := cmp.Or(f.Source, f.Digest)
			_, err = fmt.Fprintf(w, "%s: the last failure, of %s: %s\n", client.Printable(string(s.Type)),
				client.Printable(command.OrDash(command.ShortDigest(of))), failureText(*f))
		}
		if len(s.Config) > 0 && err == nil {
			_, err = fmt.Fprintf(w, "%s: its configuration is %s\n", client.Printable(string(s.Type)),
				client.Printable(string(s.Config)))
		}
		if s.Shadow != nil && err == nil {
			_, err = fmt.Fprintf(w, "%s: the shadow %s: %s; drover strategy shadow %s\n",
				client.Printable(string(s.Type)), whatOfShadow(s.Shadow), verdictOfShadow(s.Shadow),
				client.Printable(string(s.Type)))
		}
		if s.Previous != nil && err == nil {
			_, err = fmt.Fprintf(w, "%s: a rollback goes back to %s\n", client.Printable(string(s.Type)),
				previousText(s))
		}
		for _, line := range append(driftLines(s.Source, s.Drift), findingLines(s)...) {
			if err == nil {
				_, err = fmt.Fprintf(w, "%s: %s\n", client.Printable(string(s.Type)), line)
			}
		}
	}
	return err
}

// findingLines says how far the goal is, what is wrong with the strategy, and why changed files were rejected.
func findingLines(s spec.StrategyView) (lines []string) {
	if s.Goal != nil {
		lines = append(lines, client.Printable("goal: "+s.Goal.Summary))
	}
	for _, f := range s.Findings {
		lines = append(lines, client.Printable("finding "+f.Name+": "+f.Detail))
	}
	nodes := map[string][]string{} // by reason
	for _, r := range s.Rejected {
		nodes[r.Reason] = append(nodes[r.Reason], string(r.Node))
	}
	for _, reason := range slices.Sorted(maps.Keys(nodes)) {
		lines = append(lines, client.Printable(
			fmt.Sprintf("the changed file on %s was rejected: %s", strings.Join(nodes[reason], ", "), reason)))
	}
	return lines
}

// driftLines names the nodes whose files say something else than what is in force; those that say the same in one
// line. active is the source of the strategy in force.
func driftLines(active string, drift []spec.DriftView) (lines []string) {
	for i, d := range drift {
		same := func(o spec.DriftView) bool {
			return o.Source == d.Source && o.Digest == d.Digest && slices.Equal(o.Differs, d.Differs)
		}
		if slices.ContainsFunc(drift[:i], same) {
			continue
		}
		var nodes []string
		for _, o := range drift[i:] {
			if same(o) {
				nodes = append(nodes, string(o.Node))
			}
		}
		text, which := "the file of node %s names %s, %s (%s): it differs in %s", "another strategy"
		if len(nodes) > 1 {
			text = "the files of nodes %s name %s, %s (%s): they differ in %s"
		}
		switch {
		case d.Source != active:
		case !slices.Contains(d.Differs, "module"):
			which = "other settings for the active strategy"
		case strings.HasPrefix(active, builtinPrefix):
			which = "another release's module of the active strategy"
		default:
			which = "another build of the active strategy"
		}
		lines = append(lines, client.Printable(fmt.Sprintf(text, strings.Join(nodes, ", "), which,
			command.OrDash(command.ShortDigest(d.Source)), command.ShortDigest(d.Digest),
			strings.Join(d.Differs, ", "))))
	}
	return lines
}

// units shortens a number of fuel units to some three digits.
func units(n *uint64) string {
	if n == nil {
		return "-"
	}
	for _, u := range []struct {
		size uint64
		name string
	}{{1e9, "G"}, {1e6, "M"}, {1e3, "k"}} {
		if *n >= u.size {
			v := float64(*n) / float64(u.size)
			digits := 0
			if v < 99.95 {
				digits = 1
			}
			return strings.TrimSuffix(strconv.FormatFloat(v, 'f', digits, 64), ".0") + u.name
		}
	}
	return strconv.FormatUint(*n, 10)
}

func micros(n *uint64) string {
	if n == nil {
		return "-"
	}
	return (time.Duration(*n) * time.Microsecond).String()
}

func newStrategySwapCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "swap TYPE [FILE|builtin:NAME|sha256:HEX]",
		Short: "Replace a type's strategy without a restart",
		Long: `Replace a type's strategy with a module file, a built-in strategy, or a module that the cluster
already has. If FILE.sig exists, the signature is uploaded too. If the new strategy is rejected, the
current one stays active.

The configuration and limits are unchanged unless you set them. Omit the strategy to change only
those.

The strategy is first rehearsed on a copy of the cluster's state. Its findings refuse the swap,
unless the type has on_finding = "warn". A swap that takes shards out of the active policy's Require
or hard limits names them, and needs --force.

The swap is recorded before the coordinator has loaded the module. With --wait, the command returns
after the strategy's first decision, or once it is active and has nothing to decide, for example
because the type has no names or rebalancing is paused. It also succeeds if, at the timeout, the
strategy is active but has not been called. It exits with code 1 if a call fails, the cluster
reverts to the previous strategy, or the module is not ready in time.`,
		Example: "  drover strategy swap counter builtin:rendezvous\n  drover strategy swap counter mine.wasm " +
			"--strategy-config '{\"threshold\":2}' --budget 50ms",
		Args: command.Wants("TYPE", "[STRATEGY]"),
	}
	command.CompleteArgs(cmd, 1, command.CompleteTypes, completeBuiltins)
	change := addChangeFlags(cmd)
	wait, force := waitFlag(cmd), forceFlag(cmd)
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, args []string) error {
		if err := checkWait(cmd, *wait); err != nil {
			return err
		}
		body, source, err := change.body(args[1:])
		if err != nil {
			return err
		}
		if source == "" && !change.given {
			return command.UsageError(
				fmt.Errorf("no strategy or setting was given for %s", args[0]),
				"drover strategy swap "+args[0]+" builtin:rendezvous")
		}
		body.Force = *force
		v, err := c.Swap(cmd.Context(), args[0], sourceParam(source), false, body)
		if err != nil {
			return err
		}
		warn(cmd, v.Warnings)
		if *wait > 0 {
			if v.StrategyView, err = waitWorked(cmd.Context(), c, v.StrategyView, *wait); err != nil {
				return err
			}
		}
		if *asJSON {
			return command.WriteJSON(cmd.OutOrStdout(), v)
		}
		_, err = fmt.Fprintln(cmd.OutOrStdout(), swapped(v.StrategyView))
		return err
	})
}

// changeFlags are what can be changed about a strategy.
type changeFlags struct {
	cmd         *cobra.Command
	config      *string
	fuel        *uint64
	budget      *string
	memory      *string
	maxFailures *uint32
	moves       *uint32
	given       bool // any of them; body sees it
}

func addChangeFlags(cmd *cobra.Command) *changeFlags {
	f := cmd.Flags()
	return &changeFlags{
		cmd:         cmd,
		config:      f.String("strategy-config", "", "strategy configuration as a `JSON` object, like [type.config]"),
		fuel:        f.Uint64("fuel", 0, "fuel limit per call; 0 grows with the nodes and shards"),
		budget:      f.String("budget", "", "`time` limit per call, such as 100ms"),
		memory:      f.String("memory", "", "memory limit, as a `size` such as 32MiB"),
		maxFailures: f.Uint32("max-failures", 0, "consecutive failures before a recent change is rolled back"),
		moves: f.Uint32("moves-per-pass", 0,
			"maximum number of shards moving at once; 0 adapts the rate to the cost of the moves"),
	}
}

// body makes the request's, with the strategy that the first argument names, if there is one, and gives that
// strategy's source, which is of no use to the node where it is a digest: see sourceParam.
func (c *changeFlags) body(args []string) (body spec.SwapBody, source string, err error) {
	var limits spec.SwapLimits
	for name, set := range map[string]func(){
		"fuel": func() { limits.Fuel = c.fuel }, "budget": func() { limits.Budget = c.budget },
		"memory":         func() { limits.Memory = c.memory },
		"max-failures":   func() { limits.MaxFailures = c.maxFailures },
		"moves-per-pass": func() { limits.MovesPerPass = c.moves },
	} {
		if c.cmd.Flags().Changed(name) {
			set()
			body.Limits = &limits
		}
	}
	if c.cmd.Flags().Changed("strategy-config") {
		if _, err := strategyConfig(*c.config); err != nil {
			return body, "", err
		}
		body.Config = json.RawMessage(*c.config)
	}
	c.given = body.Config != nil || body.Limits != nil
	if len(args) > 0 {
		source, err = takeStrategy(&body, args[0])
	}
	return body, source, err
}

func sourceParam(source string) string {
	if strings.HasPrefix(source, command.DigestPrefix) {
		return ""
	}
	return source
}

// waitFlag is that of the commands that activate a strategy.
func waitFlag(cmd *cobra.Command) *time.Duration {
	return cmd.Flags().Duration("wait", 0, "wait up to this `time` for the strategy's first decision")
}

func forceFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("force", false,
		"activate the strategy despite its findings, or if shards leave a Require or a hard limit")
}

func checkWait(cmd *cobra.Command, wait time.Duration) error {
	if wait < 0 {
		return command.UsageError(errors.New("--wait needs a time above 0"), cmd.CommandPath()+" … --wait 1m")
	}
	return nil
}

// warn tells what is odd about a strategy that was not refused.
func warn(cmd *cobra.Command, warnings []problem.Finding) {
	for _, f := range warnings {
		fmt.Fprintf(cmd.ErrOrStderr(), "drover: warning: %s\n", client.Printable(f.Rule+": "+f.Message))
		if f.Fix != "" {
			fmt.Fprintf(cmd.ErrOrStderr(), "drover:   fix: %s\n", client.Printable(f.Fix))
		}
	}
}

// nameOf is what a strategy calls itself, or where it is from until that is known.
func nameOf(v spec.StrategyView) string {
	return command.OrDash(cmp.Or(v.Name, command.ShortDigest(v.Source)))
}

// whatOf names a strategy on a terminal.
func whatOf(v spec.StrategyView) string {
	return client.Printable(fmt.Sprintf("%s (%s)", nameOf(v), command.ShortDigest(v.Digest)))
}

// swapped says how a swap stands.
func swapped(v spec.StrategyView) string {
	typ, what := client.Printable(string(v.Type)), whatOf(v)
	switch {
	case v.State == spec.StrategyPreparing && !v.Worked: // a built-in decides while its module compiles
		return fmt.Sprintf("%s: %s is recorded and is being prepared; drover strategy list shows when it is active",
			typ, what)
	case v.State == spec.StrategyMissing:
		return fmt.Sprintf("%s: %s is recorded, and its module is currently unavailable; drover strategy list shows "+
			"when it is active", typ, what)
	case v.State == spec.StrategyReverted:
		return fmt.Sprintf("%s runs %s again: the requested strategy failed", typ, what)
	case !v.Worked && v.LastFailure != nil:
		return fmt.Sprintf("%s runs %s, whose last call failed: %s", typ, what, failureText(*v.LastFailure))
	case !v.Worked:
		return fmt.Sprintf("%s runs %s, which has not decided anything yet", typ, what)
	}
	return fmt.Sprintf("%s runs %s", typ, what)
}

// swapPoll is how often a waiting swap looks.
const swapPoll = 200 * time.Millisecond

// askAgain puts the question that a strategy failed on to it once more.
const askAgain = "drover strategy run FILE --input DATA_DIR --record failed, with the leader's data_dir"

// waitWorked returns once the strategy that was asked for has given a decision or has nothing to decide, or the time is
// up and nobody has asked it. Any other end is an error.
func waitWorked(ctx context.Context, c *client.Client, asked spec.StrategyView,
	limit time.Duration) (spec.StrategyView, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for v := asked; ; {
		replaced := v.Digest != asked.Digest || v.State == spec.StrategyReverted
		f := v.LastFailure
		switch {
		case replaced && f != nil && f.Digest == asked.Digest:
			return v, command.WithHint(fmt.Errorf("%s failed, and %s runs %s again: %s", whatOf(asked),
				client.Printable(string(v.Type)), whatOf(v), failureText(*f)),
				"see why: "+askAgain)
		case replaced:
			return v, command.WithHint(fmt.Errorf("%s is not active: %s runs %s", whatOf(asked),
				client.Printable(string(v.Type)), whatOf(v)),
				"it was replaced meanwhile: drover strategy list")
		case v.Worked:
			return v, nil
		case f != nil && f.Verdict != "missing": // missing: it is fetched and compiled at present
			return v, command.WithHint(fmt.Errorf("%s is active, and its first call failed: %s", whatOf(asked),
				failureText(*f)),
				fmt.Sprintf("see why: %s. After max_failures consecutive failures it is rolled back automatically, "+
					"unless shards could leave its Require; to roll back now: drover strategy rollback %s (in that "+
					"case with --force)", askAgain, client.Printable(string(v.Type))))
		case v.Idle && v.State == spec.StrategyActive:
			return v, nil
		}
		select {
		case <-ctx.Done():
			if v.State == spec.StrategyActive {
				return v, nil
			}
			return v, command.WithHint(fmt.Errorf("%s is still %s after %s", whatOf(v),
				client.Printable(v.State.String()), limit), "it may become active later: drover strategy list")
		case <-time.After(swapPoll):
		}
		list, err := client.Get(ctx, c, spec.Strategies)
		if ctx.Err() != nil {
			continue // the time is up: say so above
		}
		if err != nil {
			return v, err
		}
		i := slices.IndexFunc(list.Strategies, func(s spec.StrategyView) bool { return s.Type == asked.Type })
		if i < 0 {
			return v, fmt.Errorf("the cluster has no type %s any more", asked.Type)
		}
		v = list.Strategies[i]
	}
}

// failureText gives verdict and text of a failure on one line.
func failureText(f spec.FailureView) string {
	if f.Verdict == "" {
		return client.Printable(f.Text)
	}
	return client.Printable(f.Verdict + ": " + f.Text)
}

// takeStrategy puts the named strategy into the body and gives its source: builtin:NAME, the name of a file, or the
// digest.
func takeStrategy(body *spec.SwapBody, arg string) (source string, err error) {
	if strings.HasPrefix(arg, command.DigestPrefix) {
		if _, err := digest.Parse(arg); err != nil {
			return "", command.UsageError(err, "drover strategy list --json shows complete digests")
		}
		body.Digest = arg
		return arg, nil
	}
	if body.Module, err = readModule(arg); err != nil {
		if _, bad := digest.Parse(command.DigestPrefix + arg); bad == nil {
			err = command.WithHint(err, "to name a module that the cluster has, write "+command.DigestPrefix+arg)
		}
		return "", err
	}
	if len(body.Module) == 0 {
		return "", command.WithHint(fmt.Errorf("%s is empty", arg),
			"build it for wasm; drover strategy check shows whether a node would accept it")
	}
	if strings.HasPrefix(arg, builtinPrefix) {
		return arg, nil
	}
	signatures, err := modules.ReadSignature(arg)
	if err != nil {
		return "", command.WithHint(err,
			"remove that file, or sign the module again: drover strategy sign "+arg+" --key KEY")
	}
	for _, one := range signatures {
		body.Signature = one.String()
	}
	return filepath.Base(arg), nil
}
