package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/base/wasmstrip"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/strategy/modules"
	"github.com/droverhq/drover/sharding"
)

type planFlags struct {
	request                                 spec.PlanRequest
	add, set, strategies, configs, reshards []string
	from, save, saveScenario                string
	timeout                                 time.Duration

	modules    [][]byte          // the files that strategies names
	signatures []trust.Signature // beside them
}

func newPlanCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "plan",
		Short: "Predict the effect of a failure or a change",
		Long: `Predict the effect of a failure or a change, without changing the cluster. The plan runs the
coordinator and your strategies on a copy of the cluster's state. All changes happen at once, and
their flags can be repeated. NODES are names such as a,b or a selector such as zone=b. They
include workers, except that the name of a node means only that node.

The exit code is 0 if the result is safe, 3 if it leaves less redundancy, breaks a rule or has a
strategy with a finding, 4 if it is unsafe, and 5 if something could not be judged. With
--fewest-nodes, it is 0 if a size was found, and otherwise 4.

The node at --address makes the plan within 2 minutes, for up to 250 nodes and 200,000 shards. With
--save, --save-scenario, --timeout or a strategy file, this command downloads the state and plans
by itself.`,
		Example: `  drover cluster plan --lose zone=b
  drover cluster plan --drain d,e,f --add 1
  drover cluster plan --workers poller --lose zone=b --add 2
  drover cluster plan --load-factor 2 --fewest-nodes`,
	}
	var f planFlags
	flags, r := cmd.Flags(), &f.request
	flags.StringArrayVar(&r.Lose, "lose", nil, "lose these `NODES` without warning")
	flags.StringArrayVar(&r.Drain, "drain", nil, "drain these `NODES`")
	flags.StringVar((*string)(&r.Workers), "workers", "", "limit --lose, --drain and --add to workers of this `type`")
	flags.StringArrayVar(&f.add, "add", nil, "add `N` nodes; also N,zone=ZONE,like=NODE")
	flags.StringArrayVar(&f.set, "set", nil, "change a rule, min_replicas or standby: `type.TYPE.KEY=VALUE`")
	flags.StringArrayVar(&f.strategies, "strategy", nil, "`TYPE=STRATEGY`: a file, builtin:NAME or shadow")
	flags.StringArrayVar(&f.configs, "strategy-config", nil, "configure the strategy of a type: `TYPE=JSON`")
	flags.StringArrayVar(&f.reshards, "reshard", nil, "reshard a type: `TYPE=SHARDS`")
	flags.Float64Var(&r.LoadFactor, "load-factor", 1, "multiply the traffic by this `factor`")
	flags.Float64Var(&r.NodeRate, "node-rate", 0, "`messages` per second that a node can handle (default: estimated)")
	flags.BoolVar(&r.FewestNodes, "fewest-nodes", false, "find the fewest nodes that survive the loss of any zone")
	flags.StringVar(&f.save, "save", "", "also save the cluster's present state in this `file`")
	flags.StringVar(&f.saveScenario, "save-scenario", "", "also save that state as a scenario `file` for strategies")
	flags.StringVar(&f.from, "from", "", "plan offline, from a saved `file`")
	flags.DurationVar(&f.timeout, "timeout", spec.PlanTimeout, "give up after this `time`")
	command.CompleteFlag(cmd, "lose", command.CompleteNodes)
	command.CompleteFlag(cmd, "drain", command.CompleteNodes)
	asJSON := command.JSONFlag(cmd)
	return command.WithClient(cmd, func(cmd *cobra.Command, c *client.Client, _ []string) error {
		if err := f.parse(); err != nil {
			return command.UsageError(err, "run 'drover cluster plan --help'")
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), f.timeout)
		defer cancel()
		var v spec.PlanView
		var err error
		if f.from != "" || f.save != "" || f.saveScenario != "" || len(f.modules) > 0 || flags.Changed("timeout") {
			v, err = f.planLocally(ctx, c)
		} else {
			v, err = client.Call(cmd.Context(), c, spec.Plan, f.request)
		}
		if err != nil {
			return hintOfProblem(err)
		}
		return reportPlan(cmd, &v, *asJSON)
	})
}

// hintOfProblem formats a problem that has arisen in this process like one that a node reports.
func hintOfProblem(err error) error {
	if p, ok := errors.AsType[*problem.Error](err); ok {
		return command.WithHint(errors.New(p.Detail), p.Hint)
	}
	return err
}

// parse completes the request.
func (f *planFlags) parse() error {
	r := &f.request
	if r.LoadFactor == 0 || f.timeout <= 0 {
		return errors.New("--load-factor and --timeout must be above 0")
	}
	for _, text := range f.add {
		a, ok := parseAddition(text)
		if !ok {
			return fmt.Errorf("--add %q: want a number, optionally followed by ,zone=ZONE and ,like=NODE", text)
		}
		r.Add = append(r.Add, a)
	}
	for _, text := range f.set {
		name, value, ok := strings.Cut(text, "=")
		if !ok {
			return fmt.Errorf("--set %q: want NAME=VALUE, such as type.cart.require=region=eu", text)
		}
		r.Set = append(r.Set, spec.PlanSetting{Name: name, Value: value})
	}
	for _, text := range f.reshards {
		t, number, _ := strings.Cut(text, "=")
		shards, err := strconv.ParseUint(number, 10, 32)
		if err != nil || shards == 0 {
			return fmt.Errorf("--reshard %q: want TYPE=SHARDS, such as cart=512", text)
		}
		r.Reshards = append(r.Reshards, spec.PlanReshard{Type: sharding.TypeName(t), Shards: uint32(shards)})
	}
	for _, text := range f.strategies {
		if err := f.parseStrategy(text); err != nil {
			return fmt.Errorf("--strategy %q: %w", text, err)
		}
	}
	for _, text := range f.configs {
		if !f.parseConfig(text) {
			return fmt.Errorf(`--strategy-config %q: want TYPE=JSON, such as cart='{"threshold":2}'`, text)
		}
	}
	if p, bad := errors.AsType[*problem.Error](r.Check(nil)); bad {
		return errors.New(p.Detail + ": " + p.Hint)
	}
	return nil
}

func parseAddition(text string) (a spec.PlanAddition, ok bool) {
	parts := strings.Split(text, ",")
	for _, part := range parts[1:] {
		switch key, value, _ := strings.Cut(part, "="); {
		case key == "zone" && value != "":
			a.Zone = value
		case key == "like" && value != "":
			a.Like = sharding.NodeID(value)
		default:
			return a, false
		}
	}
	var err error
	a.Count, err = strconv.Atoi(parts[0])
	return a, err == nil
}

func (f *planFlags) parseStrategy(text string) error {
	t, source, _ := strings.Cut(text, "=")
	if source == "" {
		return errors.New("want TYPE=STRATEGY, such as cart=builtin:balanced")
	}
	if source != "shadow" && !strings.HasPrefix(source, "builtin:") && !strings.HasPrefix(source, digest.Prefix) {
		module, err := readPlanFile(source)
		if err != nil {
			return err
		}
		module = wasmstrip.Fit(module, host.MaxModuleBytes)
		signatures, err := modules.ReadSignature(source)
		if err != nil {
			return err
		}
		f.signatures = append(f.signatures, signatures...)
		f.modules, source = append(f.modules, module), digest.Of(module).String()
	}
	f.request.Strategies = append(f.request.Strategies, spec.PlanStrategy{Type: sharding.TypeName(t), Strategy: source})
	return nil
}

// parseConfig reports whether the text is valid. With a single --strategy, it need not name the type.
func (f *planFlags) parseConfig(text string) bool {
	r := &f.request
	t, config, _ := strings.Cut(text, "=")
	if len(f.strategies) == 1 && json.Valid([]byte(text)) {
		t, config = string(r.Strategies[0].Type), text
	}
	k := slices.IndexFunc(r.Strategies, func(s spec.PlanStrategy) bool { return string(s.Type) == t })
	if k < 0 {
		k = len(r.Strategies)
		r.Strategies = append(r.Strategies, spec.PlanStrategy{Type: sharding.TypeName(t)})
	}
	r.Strategies[k].Config = []byte(config)
	return json.Valid([]byte(config))
}
