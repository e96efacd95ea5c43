package coordinator

import (
	"context"
	"runtime"
	"runtime/pprof"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/droverhq/drover/internal/protocol"
)

func threadTime() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t)
	return time.Duration(t.Nano())
}

// BenchmarkLargeCluster steps the leader of 1,000 nodes and 500,000 shards with two standbys each. The clock advances
// by the processor time of each step.
func BenchmarkLargeCluster(b *testing.B) {
	benchmarkLargeCluster(b, protocol.RegionInfo{NumShards: 100_000})
}

// BenchmarkLargeClusterWithRules forbids 20 of the nodes, and prefers all but 20 others.
func BenchmarkLargeClusterWithRules(b *testing.B) {
	benchmarkLargeCluster(b, protocol.RegionInfo{
		NumShards: 100_000, Require: "region=eu,rack!=49", Prefer: []string{"rack!=48"},
	})
}

func benchmarkLargeCluster(b *testing.B, like protocol.RegionInfo) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	for b.Loop() {
		c := newLargeClusterWith(b, 1000, 5, like)
		c.measure = func(step func()) time.Duration {
			began := threadTime()
			step()
			return threadTime() - began
		}
		phase := func(name string, run func() time.Duration) {
			began := c.now
			c.busy, c.worst = 0, 0
			var took time.Duration
			pprof.Do(b.Context(), pprof.Labels("phase", name), func(context.Context) { took = run() })
			b.Logf("%-12s %6.1f s; longest step %5.1f ms (%s); %2.0f %% of a core", name, took.Seconds(),
				c.worst.Seconds()*1000, c.worstEvent, 100*c.busy.Seconds()/c.now.Sub(began).Seconds())
		}
		wait := func() time.Duration { c.run(20 * time.Second); return 20 * time.Second }
		kill := func(dies func(int) bool) func() time.Duration {
			return func() time.Duration { defer wait(); return c.kill(dies) }
		}
		phase("cold start", func() time.Duration { return c.until("start", func() bool { return c.replicated(3) }) })
		phase("balancing", wait)
		phase("election", func() time.Duration { c.elect(); return wait() })
		phase("idle", wait)
		phase("dead node", kill(func(k int) bool { return k == 0 }))
		phase("second one", kill(func(k int) bool { return k == 3 }))
		phase("lost zone", kill(func(k int) bool { return k%3 == 0 }))
	}
}
