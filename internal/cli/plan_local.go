package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/plan"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/cli/command"
	"github.com/droverhq/drover/internal/cli/strategy"
	"github.com/droverhq/drover/internal/strategy/runner"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/strategies"
)

// planLocally makes the plan in this process.
func (f *planFlags) planLocally(ctx context.Context, c *client.Client) (v spec.PlanView, err error) {
	saved, state, err := f.loadState(ctx, c)
	if err != nil {
		return v, err
	}
	err = errors.Join(
		writePlanFile(f.save, func() ([]byte, error) { return json.Marshal(saved) }),
		writePlanFile(f.saveScenario, func() ([]byte, error) { return scenariosOf(ctx, state) }))
	if err != nil {
		return v, err
	}
	module := func(_ context.Context, _ sharding.TypeName, d digest.Digest) ([]byte, error) {
		for _, wasm := range slices.Concat(f.modules, saved.Modules) {
			if digest.Of(wasm) == d {
				return wasm, nil
			}
		}
		if name, ok := strategies.NameOf(d); ok { // a saved state omits every build of a built-in strategy
			wasm, _, _ := strategies.Builtin(name)
			return wasm, nil
		}
		return nil, errors.New("the saved state lacks its module: name its file with --strategy")
	}
	state.Signatures = append(state.Signatures, f.signatures...)
	var defaults host.Options
	err = strategy.WithRuntime(ctx, defaults.Engine, func(runtime *host.Runtime) error {
		trial := runner.NewTrial(ctx, runtime, module)
		v, err = plan.Run(ctx, state, f.request, trial)
		return errors.Join(err, trial.Close())
	})
	return v, err
}

// loadState reads the file of --from, or else asks the cluster.
func (f *planFlags) loadState(ctx context.Context, c *client.Client) (v spec.PlanStateView, s plan.State, err error) {
	if f.from == "" {
		v, err = client.Get(ctx, c, spec.PlanState)
		if err == nil {
			s, err = plan.Decode(v.State)
		}
		return v, s, err
	}
	text, err := readPlanFile(f.from)
	if err == nil && json.Unmarshal(text, &v) != nil {
		err = errors.New("it is not a saved state, or is incomplete")
	}
	if err == nil {
		s, err = plan.Decode(v.State)
	}
	if err != nil {
		err = command.WithHint(fmt.Errorf("--from %s: %w", f.from, err),
			"save one with drover cluster plan --save FILE")
	}
	return v, s, err
}

// writePlanFile does nothing if the path is empty.
func writePlanFile(path string, encode func() ([]byte, error)) error {
	if path == "" {
		return nil
	}
	content, err := encode()
	if err != nil {
		return err
	}
	if err := os.WriteFile(path, content, 0o600); err != nil {
		return command.WithHint(err, "name a file that you can write")
	}
	return nil
}

func readPlanFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	content, err := command.ReadUpTo(file, path, plan.MaxStateBytes)
	return content, errors.Join(err, file.Close())
}
