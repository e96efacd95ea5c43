package harness

import (
	"testing"

	"github.com/droverhq/drover/host/harness/lab"
	"github.com/droverhq/drover/internal/simulator/trace"
)

// Trace returns the options with which lab.Simulate plays a CSV file (docs/strategies/traces.md) on so many shards.
// keySeparator ends the shard key in an entity ID, and may be empty. A file that cannot be read ends the test.
func Trace(t testing.TB, path string, shards int, keySeparator string) lab.Options {
	t.Helper()
	read, err := trace.Open(path, trace.Options{Shards: shards, KeySeparator: keySeparator})
	if err != nil {
		t.Fatal(err)
	}
	return lab.Options{Rounds: read.Rounds, Workload: read.Workload()}
}
