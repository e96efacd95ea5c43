//go:build unix

package host_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
)

// BenchmarkEstimate holds what admission estimates against the processor time that compiling takes: for the committed
// modules, for the corpus as far as its compilers are here, and for the bombs.
func BenchmarkEstimate(b *testing.B) {
	for _, pattern := range []string{
		"../strategies/*/*.wasm", "../plugins-examples/*/*.wasm", "testdata/guests/leastshard.wasm",
		"internal/fuel/testdata/kernels/*.wasm", "harness/scenario/testdata/*/*.wasm",
	} {
		files, err := filepath.Glob(pattern)
		require.NoError(b, err)
		for _, file := range files {
			wasm, err := os.ReadFile(file)
			require.NoError(b, err)
			b.Run("real/"+filepath.Base(file), func(b *testing.B) { compareEstimate(b, wasm) })
		}
	}
	b.Setenv("PATH", "/usr/bin"+string(os.PathListSeparator)+os.Getenv("PATH"))
	for i, c := range corpus {
		if exec.CommandContext(b.Context(), "sh", "-c", c.has).Run() != nil {
			continue
		}
		for _, flags := range c.flags {
			b.Run("real/"+c.language, func(b *testing.B) { compareEstimate(b, buildCorpus(b, i, flags)) })
		}
	}
	for _, c := range admittedShapes {
		name := fmt.Sprintf("admitted/%s,%d,%d", c.shape, c.n, c.k)
		b.Run(name, func(b *testing.B) { compareEstimate(b, shapes[c.shape](c.n, c.k).wasm()) })
	}
	// What is over a cap is refused without an estimate.
	for _, c := range refusedShapes {
		if c.rule == host.RuleCompileCost {
			name := fmt.Sprintf("refused/%s,%d,%d", c.shape, c.n, c.k)
			b.Run(name, func(b *testing.B) { compareEstimate(b, shapes[c.shape](c.n, c.k).wasm()) })
		}
	}
	for name, c := range refusedModules {
		if c.rule == host.RuleCompileCost {
			b.Run("refused/"+name, func(b *testing.B) { compareEstimate(b, c.bomb.wasm()) })
		}
	}
}

func compareEstimate(b *testing.B, wasm []byte) {
	used := func() time.Duration {
		var u syscall.Rusage
		require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	estimate, err := host.EstimateOf(wasm)
	require.NoError(b, err)
	if estimate > 10*time.Minute {
		b.Skipf("estimated at %s", estimate)
	}
	r := runtimeFor(b, host.Compiler)
	runtime.GC()
	before := used()
	for b.Loop() {
		require.NoError(b, r.CompileUnadmitted(b.Context(), wasm))
	}
	took := (used() - before).Seconds() / float64(b.N)
	b.ReportMetric(took*1e3, "cpu-ms")
	b.ReportMetric(estimate.Seconds()/took, "estimate/cpu")
}
