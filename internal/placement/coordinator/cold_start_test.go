package coordinator

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/pluginapi"
)

// coldStart runs until a new fleet runs all shards, under a strategy that offers to allocate so many in one call.
func coldStart(t testing.TB, workers, shards, offer int) *workerRig {
	r := newWorkerRig(t, uint32(shards), func(s *protocol.WorkerSettings) { s.Expect = uint32(workers) })
	r.mostShards = offer
	for range workers {
		r.add("")
	}
	r.until(func() bool { return len(r.m.state.Type("t").Slots()) == workers })
	r.until(func() bool { return r.running() == shards })
	return r
}

func TestALargeFleetAllocatesAsManyAsTheStrategyOffers(t *testing.T) {
	const shards, offer, large = 12_000, 10_000, scheduler.FewMembers + 1
	require.Equal(t, scheduler.ShardsPerCall, slices.Max(coldStart(t, large, shards, 0).asked))
	require.Equal(t, scheduler.ShardsPerCall, slices.Max(coldStart(t, large-1, shards, offer).asked))
	r := coldStart(t, large, shards, offer)
	require.Equal(t, offer, slices.Max(r.asked))

	// The large call takes three entries. Only a worker at the end of one has shards in the next too.
	typ, entries := r.m.state.Type("t"), map[[2]uint64]bool{}
	for i := range uint32(offer) {
		if i >= scheduler.ShardsPerCall { // the first call may precede the offer
			entries[[2]uint64{uint64(typ.Owner(i)), typ.ShardChangedAt(i)}] = true
		}
	}
	require.LessOrEqual(t, len(entries), large+2)
}

// BenchmarkColdStart has the largest fleet join and get 100,000 shards. The time includes the simulated workers.
func BenchmarkColdStart(b *testing.B) {
	for _, offer := range []int{0, pluginapi.MaxAllocation} {
		b.Run(fmt.Sprint("most_shards=", offer), func(b *testing.B) {
			for b.Loop() {
				r := coldStart(b, workerapi.MaxWorkers, 100_000, offer)
				b.ReportMetric(float64(len(r.asked)), "allocations")
				b.ReportMetric(float64(r.calls), "worker-calls")
				b.ReportMetric(float64(r.index), "entries")
			}
		})
	}
}
