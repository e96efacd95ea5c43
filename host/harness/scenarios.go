package harness

import (
	"path/filepath"
	"testing"

	"github.com/droverhq/drover/host/harness/scenario"
)

// Scenarios runs the scenario files that a pattern of filepath.Glob names
// (docs/strategies/scenarios.md), each scenario as a subtest where the test can have some. A file that
// is wrong, or a pattern that names none, ends the test. It returns whether all was as expected.
func Scenarios(t testing.TB, s *Strategy, pattern string) bool {
	t.Helper()
	ok := true
	for _, one := range loadScenarios(t, pattern) {
		if parent, has := t.(*testing.T); has {
			ok = parent.Run(one.Name, func(t *testing.T) { play(t, s, one) }) && ok
		} else {
			ok = play(t, s, one) && ok
		}
	}
	return ok
}

func play(t testing.TB, s *Strategy, one *scenario.Scenario) bool {
	t.Helper()
	r, err := one.Run(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range r.Failures {
		t.Error(f.Text)
	}
	return r.OK
}

func loadScenarios(t testing.TB, pattern string) (all []*scenario.Scenario) {
	t.Helper()
	files, err := filepath.Glob(pattern)
	if err != nil {
		t.Fatalf("scenarios: %s: %v", pattern, err)
	}
	if len(files) == 0 {
		t.Fatalf("scenarios: %s names no file", pattern)
	}
	for _, file := range files {
		scenarios, err := scenario.Load(file)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, scenarios...)
	}
	return all
}
