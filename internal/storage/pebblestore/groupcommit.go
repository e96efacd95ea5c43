package pebblestore

import (
	"runtime"
	"time"

	"github.com/droverhq/drover/internal/base/sys"
)

// A batch, with the replication that follows it, costs far more processor time than one of its records. So after a
// batch with concurrent writes, the writer lets other threads and goroutines run before it takes the next, and what
// they write shares that cost. Unlike a fixed commit delay, this takes no time on an idle processor.
const (
	concurrentRecords = 4
	maxYields         = 4
	yieldTimeout      = 2 * time.Millisecond // an unrelated process may use its whole time slice at each yield
)

func awaitWriters() {
	for i, began := 0, time.Now(); i < maxYields && time.Since(began) < yieldTimeout; i++ {
		sys.Yield()
		runtime.Gosched()
	}
}
