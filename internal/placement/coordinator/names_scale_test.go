package coordinator

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

// BenchmarkNames puts a list on 64 workers, and then lets them idle for a minute. The times include the native
// strategy, and the rig's workers. Without classes, the type has numbers.
func BenchmarkNames(b *testing.B) {
	for _, c := range [][2]int{{10_000, 0}, {10_000, 1}, {10_000, 64}, {100_000, 0}, {100_000, 1}, {100_000, 64}} {
		shards, classes := c[0], c[1]
		b.Run(fmt.Sprintf("shards=%d/classes=%d", shards, classes), func(b *testing.B) {
			r := newWorkerRig(b, uint32(shards), func(s *protocol.WorkerSettings) {
				s.MaxNames = uint32(min(classes, 1) * shards)
			})
			r.digests = true
			for k := range 64 {
				r.add("").call.Zone = fmt.Sprint("z", k%4)
			}
			list := items("connector-", min(classes, 1)*shards, "")
			for k := 0; k < len(list) && classes > 1; k++ {
				list[k].Require = fmt.Sprintf("zone in (z%d, z%d, other%d)", k%4, k/4%4, k%classes)
			}
			began := time.Now()
			for part := range slices.Chunk(list, 5000) {
				require.Empty(b, r.edit(protocol.EditNames{Put: part}).Err)
			}
			r.until(func() bool { return r.running() == shards })
			b.ReportMetric(time.Since(began).Seconds(), "s/start")
			r.run(2 * time.Minute)
			b.ReportMetric(float64(r.starts()-shards), "moves")
			for b.Loop() {
				r.run(time.Minute)
			}
		})
	}
}
