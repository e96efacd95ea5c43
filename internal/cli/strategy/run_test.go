package strategy

import (
	"io"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
)

// Both engines give the same answers, but only the compiler leaves machine code in the cache.
func TestEngineIsTheOneAskedFor(t *testing.T) {
	if runtime.GOOS != "linux" || runtime.GOARCH != "amd64" && runtime.GOARCH != "arm64" {
		t.Skip("needs the compiler, and a cache directory that follows XDG_CACHE_HOME")
	}
	for engine, compiles := range map[string]bool{"compiler": true, "interpreter": false} {
		t.Setenv("XDG_CACHE_HOME", t.TempDir())
		cmd := newStrategyRunCommand()
		cmd.SetOut(io.Discard)
		cmd.SetArgs([]string{"../../../plugins-examples/wat/round-robin.wasm", "--engine", engine, "--budget", "1m",
			"--op", "rebalance", "--input", "testdata/snapshot.json"})
		require.NoError(t, cmd.ExecuteContext(t.Context()))
		code, err := filepath.Glob(filepath.Join(CacheDir(), "cost-model-*", "wazero-*", "*"))
		require.NoError(t, err)
		assert.Equal(t, compiles, len(code) > 0, engine)
	}
}

// "identical" is about verdict, fuel, answer and memory of every call.
func TestSameCall(t *testing.T) {
	fuel := func(n int64) *int64 { return &n }
	same := func() *host.Record {
		return &host.Record{Verdict: host.VerdictOK, Fuel: fuel(7), Output: []byte{1}, Pages: 2}
	}
	assert.True(t, sameCall(same(), same()))
	for name, change := range map[string]func(r *host.Record){
		"verdict": func(r *host.Record) { r.Verdict = host.VerdictTrap },
		"fuel":    func(r *host.Record) { r.Fuel = fuel(8) },
		"no fuel": func(r *host.Record) { r.Fuel = nil },
		"answer":  func(r *host.Record) { r.Output = []byte{2} },
		"memory":  func(r *host.Record) { r.Pages = 3 },
	} {
		other := same()
		change(other)
		assert.False(t, sameCall(same(), other), name)
		assert.False(t, sameCall(other, same()), name)
	}
}
