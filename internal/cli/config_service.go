package cli

import (
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/service/module"
	"github.com/droverhq/drover/internal/service/remote"
)

// checkService loads the files of [type.service] as a node that hosts the type does. It calls no URL, since a node also
// starts while its service is down.
func checkService(ctx context.Context, rt *host.Runtime, c *config.Config, t config.Type) (refused []refusal) {
	if t.Role != "" && !slices.Contains(c.Roles, t.Role) {
		return nil
	}
	check := func(key string, err error) {
		if err != nil {
			refused = append(refused, refusal{"type." + t.Name + ".service." + key, err.Error()})
		}
	}
	_, err := remote.SecretFile(nil, "", t.Service.SecretFile)
	check("secret_file", err)
	_, err = remote.LoadCA(t.Service.CA)
	check("ca", err)
	if path, ok := config.ModulePath(t.Service); ok {
		check("module", checkServiceModule(ctx, rt, path, t.Service))
	}
	return refused
}

func checkServiceModule(ctx context.Context, rt *host.Runtime, path string, s config.Service) error {
	if info, err := os.Stat(path); err == nil && (!info.Mode().IsRegular() || info.Size() > module.MaxSize) {
		return fmt.Errorf("%q is not a module: want a regular file of at most %s", path, config.Bytes(module.MaxSize))
	}
	wasm, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	m, err := module.Open(ctx, rt, wasm, module.Limits{Fuel: s.Fuel, Budget: s.Budget, Memory: int64(s.Memory)})
	if err != nil {
		return fmt.Errorf("%q: %w", path, err)
	}
	return m.Close()
}
