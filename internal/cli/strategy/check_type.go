package strategy

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/encoding/snapshotfile"
	"github.com/droverhq/drover/internal/strategy/runner"
	"github.com/droverhq/drover/internal/strategy/swap"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/strategies"
)

// CheckType checks the strategy of a configured type, as a node does at startup.
func CheckType(ctx context.Context, rt *host.Runtime, t config.Type) (host.Report, error) {
	var encoded []byte
	var err error
	if len(t.Config) > 0 {
		if encoded, err = snapshotfile.EncodeConfig(t.Config); err != nil {
			return host.Report{}, fmt.Errorf("its configuration: %w", err)
		}
	}
	// admitted by this program's own tests; its configuration is all there is to look at
	if name, ok := strings.CutPrefix(t.Strategy, builtinPrefix); ok {
		rep, err := checkBuiltin(name, encoded)
		if wasm, _, ok := strategies.Builtin(name); ok && err == nil {
			err = judgeType(t, wasm, &rep)
		}
		return rep, err
	}
	wasm, err := readModule(t.Strategy)
	if err != nil {
		return host.Report{}, err
	}
	rep, err := rt.Check(ctx, wasm, limitsOfType(t), encoded)
	if err == nil {
		err = judgeType(t, wasm, &rep)
	}
	return rep, err
}

// DeclaredByType evaluates the policy of a type that has passed CheckType.
func DeclaredByType(ctx context.Context, rt *host.Runtime, c *config.Config, t config.Type) (runner.Declared, error) {
	path, isFile := t.StrategyPath()
	if !isFile {
		return runner.Declared{}, nil
	}
	wasm, err := readModule(path)
	var encoded []byte
	if err == nil && len(t.Config) > 0 {
		encoded, err = snapshotfile.EncodeConfig(t.Config)
	}
	if err != nil {
		return runner.Declared{}, err
	}
	s, err := rt.Load(ctx, wasm, limitsOfType(t), encoded)
	if err != nil {
		return runner.Declared{}, err
	}
	d, err := runner.DeclaredBy(ctx, s, swap.Alone(c, t))
	return d, errors.Join(err, s.Close(ctx))
}

func limitsOfType(t config.Type) host.Limits {
	return host.Limits{Fuel: t.Fuel, Budget: t.Budget, MemoryPages: uint32(uint64(t.Memory) / host.PageBytes)}
}

// judgeType adds what digest and signing_keys of a type say of its module.
func judgeType(t config.Type, wasm []byte, rep *host.Report) error {
	policy, err := trust.NewPolicy(t.Digest, t.SigningKeys)
	if err != nil {
		return err
	}
	return judge(policy, t.Strategy, wasm, rep)
}

func checkBuiltin(name string, encoded pluginapi.Config) (rep host.Report, err error) {
	native, ok := strategies.Native(name)
	if !ok {
		return rep, fmt.Errorf("there is no built-in strategy of that name; there are %s",
			strings.Join(strategies.Names(), ", "))
	}
	if c, ok := native.(pluginapi.Configurer); ok {
		if err := c.Configure(encoded); err != nil {
			return rep, err
		}
	}
	rep.OK = true
	if d, ok := native.(pluginapi.Describer); ok {
		rep.Findings = host.UnknownKeys(d.Describe(), encoded)
		rep.IgnoresCapacity = d.Describe().IgnoresCapacity
	}
	return rep, nil
}
