package bubble

import (
	"os"
	"testing"

	"github.com/droverhq/drover/internal/base/sys"
)

// minFreeMemory rules out the small file system in memory that a container has by default.
const minFreeMemory = 2 << 30

// TempDir is like t.TempDir. In a bubble, the directory is in memory if possible: virtual time stands still during a
// sync, so the test would wait for every one without observing it.
func TempDir(t testing.TB) string {
	t.Helper()
	root := sys.VolatileDir()
	disk, ok := sys.DiskOf(root)
	if !Virtual(t) || !ok || disk.Free < minFreeMemory {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(root, "drover-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() {
		err := os.RemoveAll(dir)
		if err != nil {
			t.Error(err)
		}
	})
	return dir
}
