package strategy

import (
	"context"
	"fmt"
	"strings"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/encoding/snapshotfile"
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
	limits := host.Limits{Fuel: t.Fuel, Budget: t.Budget, MemoryPages: uint32(uint64(t.Memory) / host.PageBytes)}
	rep, err := rt.Check(ctx, wasm, limits, encoded)
	if err == nil {
		err = judgeType(t, wasm, &rep)
	}
	return rep, err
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
