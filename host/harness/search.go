package harness

import (
	"cmp"
	"testing"

	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/internal/simulator/sample"
	"github.com/droverhq/drover/internal/simulator/search"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// SearchOptions say what Search plays. The zero value is the search of drover strategy test.
type SearchOptions struct {
	Seed      uint64         // of the first history; 0 is 1
	Histories int            // 0 is 80
	MaxShards int            // the most that the strategy must handle; 0 is 10,000
	Config    map[string]any // nil tries the default configuration and those of the scenarios
	Allow     []string       // names of findings that are intended
	// Scenarios is a pattern of filepath.Glob. Its files supply configurations, labels of nodes and allowed findings.
	Scenarios string
	MaxNodes  int // the most that the strategy must handle, from 50 to 4,096; 0 is 50
}

// Search asserts that the strategy does no harm in generated histories of a cluster: see docs/strategies/search.md.
// It prints each finding with a scenario file that reproduces it.
func Search(t testing.TB, s *Strategy, o SearchOptions) bool {
	t.Helper()
	options := search.Options{Seed: cmp.Or(o.Seed, 1), Histories: o.Histories, MaxShards: o.MaxShards}
	if o.Histories < 0 || o.MaxShards < 0 || o.MaxShards > sharding.MaxShards {
		t.Fatalf("search: want Histories of at least 0, and MaxShards between 0 and %d", sharding.MaxShards)
	}
	options.MaxNodes = cmp.Or(o.MaxNodes, search.DefaultMaxNodes)
	if options.MaxNodes < search.DefaultMaxNodes || options.MaxNodes > sample.MaxNodes {
		t.Fatalf("search: want MaxNodes between %d and %d", search.DefaultMaxNodes, sample.MaxNodes)
	}
	for _, text := range o.Allow {
		name, err := finding.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		options.Allow = append(options.Allow, name)
	}
	if o.Config != nil {
		config, err := pluginapi.NewConfig(o.Config)
		if err != nil {
			t.Fatal(err)
		}
		options.Config = config
	}
	if o.Scenarios != "" {
		options.Scenarios = loadScenarios(t, o.Scenarios)
	}
	options.OnGoal = func(summary string) { t.Log(summary) }
	results, err := search.Run(t.Context(), s, options)
	passed := true
	for _, r := range results {
		if r.Advisory {
			t.Logf("%s: warning: %s", s.Name(), r)
			continue
		}
		passed = false
		t.Errorf("%s: %s\n\n%s", s.Name(), r, r.Scenario)
	}
	return report(t, err) && passed
}
