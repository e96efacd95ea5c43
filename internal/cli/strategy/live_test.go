package strategy

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/spec"
)

func TestSwapText(t *testing.T) {
	v := spec.StrategyView{Type: "counter", Source: "mine.wasm", Digest: "sha256:12",
		State: spec.StrategyPreparing}
	assert.Equal(t, "counter: mine.wasm (sha256:12) is recorded and is being prepared; drover strategy list shows "+
		"when it is active", swapped(v))
	v.Name, v.State = "mine", spec.StrategyActive
	assert.Equal(t, "counter runs mine (sha256:12), which has not decided anything yet", swapped(v))
	v.LastFailure = &spec.FailureView{Source: "mine.wasm", Verdict: "fuel", Text: "out of it"}
	assert.Equal(t, "counter runs mine (sha256:12), whose last call failed: fuel: out of it", swapped(v))
	v.Worked = true
	assert.Equal(t, "counter runs mine (sha256:12)", swapped(v))
	v.State = spec.StrategyPreparing
	assert.Equal(t, "counter runs mine (sha256:12)", swapped(v))
	v.State = spec.StrategyReverted
	assert.Equal(t, "counter runs mine (sha256:12) again: the requested strategy failed", swapped(v))
	var b bytes.Buffer
	digest := "sha256:" + strings.Repeat("ab", 32)
	assert.NoError(t,
		listStrategies(&b, []spec.StrategyView{{Type: "counter", Source: "mine.wasm",
			State: spec.StrategyPreparing}, {Type: "x", Source: digest}, v}))
	assert.Regexp(t, `(?m)^counter +mine\.wasm +preparing `, b.String())
	assert.Regexp(t, `(?m)^x +sha256:abababababab… .* sha256:abababababab…$`, b.String())
	assert.Regexp(t, `(?m)^counter: the last failure, of mine\.wasm: fuel: out of it$`, b.String())
}

// Nodes whose files say the same are named in one line.
func TestDriftLines(t *testing.T) {
	old := spec.DriftView{Node: "a", Source: "old.wasm", Digest: "sha256:ab", Differs: []string{"module"}}
	other := old
	other.Node, other.Differs = "b", []string{"config"}
	third := old
	third.Node = "c"
	require.Equal(t, []string{
		"the files of nodes a, c name another strategy, old.wasm (sha256:ab): they differ in module",
		"the file of node b names another strategy, old.wasm (sha256:ab): it differs in config",
	}, driftLines("new.wasm", []spec.DriftView{old, other, third}))
	old.Source, other.Source = "builtin:hash", "builtin:hash"
	require.Equal(t, []string{
		"the file of node a names another release's module of the active strategy, builtin:hash (sha256:ab): it " +
			"differs in module",
		"the file of node b names other settings for the active strategy, builtin:hash (sha256:ab): it " +
			"differs in config",
	}, driftLines("builtin:hash", []spec.DriftView{old, other}))
}

func TestUnits(t *testing.T) {
	for n, want := range map[uint64]string{0: "0", 999: "999", 1000: "1k", 81_234: "81.2k", 1234: "1.2k",
		999_999: "1000k", 500_000_000: "500M", 2_000_000_000: "2G"} {
		assert.Equal(t, want, units(&n))
	}
	assert.Equal(t, "-", units(nil))
}
