//go:build unix

package host_test

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/strategies"
)

// processorTime returns what all threads have used while f ran.
func processorTime(b *testing.B, f func()) time.Duration {
	used := func() time.Duration {
		var u syscall.Rusage
		require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	before := used()
	f()
	return used() - before
}

// BenchmarkRebalanceAtScale measures whole calls, with encoding, decoding, checks and the digest, after one node has
// joined. Each takes turns with the native function, which gets the input as it is. The figures are medians.
func BenchmarkRebalanceAtScale(b *testing.B) {
	for _, name := range strategies.Names() {
		guest := prepare(b, builtin(b, host.Compiler, name), nil)
		native, _ := strategies.Native(name)
		for _, nodes := range []int{1000, 4096} {
			in := realCluster(nodes, 1)
			in.Fuel = uint64(host.Limits{}.FuelFor(nodes, len(in.Owners), 0))
			b.Run(fmt.Sprintf("%s/%d", name, nodes), func(b *testing.B) {
				var ofGuest, ofNative []time.Duration
				var d host.Decision
				for b.Loop() {
					ofGuest = append(ofGuest, processorTime(b, func() { d = guest.Rebalance(b.Context(), in) }))
					require.NoError(b, d.Err)
					ofNative = append(ofNative, processorTime(b, func() {
						plan, err := native.Rebalance(in)
						require.NoError(b, err)
						require.Len(b, plan.Moves, len(d.Plan.Moves))
					}))
				}
				median := func(all []time.Duration) float64 {
					slices.Sort(all)
					return all[len(all)/2].Seconds() * 1000
				}
				b.ReportMetric(median(ofGuest), "cpu-ms")
				b.ReportMetric(median(ofNative), "native-ms")
				b.ReportMetric(median(ofGuest)/median(ofNative), "x-native")
				b.ReportMetric(float64(d.Calls()[0].Fuel), "fuel")
			})
		}
	}
}
