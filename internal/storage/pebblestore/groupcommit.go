package pebblestore

import (
	"runtime"
	"time"

	"github.com/droverhq/drover/internal/base/sys"
)

const (
	concurrentRecords = 4 // a batch with at least this many has concurrent writes
	maxYields         = 4
	yieldTimeout      = 2 * time.Millisecond // an unrelated process may use its whole time slice at each yield
)

// awaitWriters lets other threads and goroutines run, so that their writes join the next batch. A batch and its
// replication cost far more processor time than one record. Unlike a fixed commit delay, this takes no time on an idle
// processor. The writer calls it only after a batch with concurrent writes, so a single caller never waits.
func awaitWriters() {
	for i, began := 0, time.Now(); i < maxYields && time.Since(began) < yieldTimeout; i++ {
		sys.Yield()
		runtime.Gosched()
	}
}
