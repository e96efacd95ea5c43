package search

import (
	"flag"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/host/harness/scenario"
	"github.com/droverhq/drover/strategies"
)

var (
	firstSeed = flag.Uint64("search.seed", 1, "the seed of the first history")
	seeds     = flag.Int("search.seeds", 9, "histories for each shipped strategy")
)

func TestShippedStrategiesHaveNoFindings(t *testing.T) {
	if testing.Short() {
		t.Skip("it compiles every example")
	}
	check := func(s *lab.Strategy, o Options) {
		t.Run(s.Name(), func(t *testing.T) {
			defer s.Close(t.Context())
			o.Seed, o.Histories = *firstSeed, *seeds
			always, sometimes := o.Allowed()
			require.Empty(t, append(always, sometimes...), "it should state a goal instead")
			results, err := Run(t.Context(), s, o)
			require.NoError(t, err)
			for _, r := range results {
				t.Errorf("%s\n%s", r, r.Scenario)
			}
		})
	}
	for _, name := range strategies.Names() {
		module, _, _ := strategies.Builtin(name)
		check(lab.Module(name, module, host.Limits{}), Options{})
	}
	const examples = "../../../plugins-examples"
	modules, _ := filepath.Glob(examples + "/*/*.wasm")
	require.NotEmpty(t, modules)
	for _, module := range modules {
		if filepath.Base(module) == "search.wasm" { // it is a strategy only together with a policy
			continue
		}
		files, _ := filepath.Glob(filepath.Dir(module) + "/scenarios/*.toml")
		if len(files) == 0 { // a port shares those of its original
			files, _ = filepath.Glob(examples + "/" + strings.TrimSuffix(filepath.Base(module), ".wasm") + "/*/*.toml")
		}
		var o Options
		for _, file := range files {
			scenarios, err := scenario.Load(file)
			require.NoError(t, err)
			o.Scenarios = append(o.Scenarios, scenarios...)
		}
		s, err := lab.Open(module, host.Limits{})
		require.NoError(t, err)
		check(s, o)
	}
}
