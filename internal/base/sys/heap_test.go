package sys

import (
	"math"
	"runtime"
	"runtime/debug"
	"testing"

	"github.com/stretchr/testify/assert"
)

// Without a limit of Go's, the limit is derived from the control group, or else from the machine.
func TestDefaultLimit(t *testing.T) {
	group := files(meminfo + "proc/self/cgroup: 0::/|\nsys/fs/cgroup/memory.max: 102400|")
	assert.EqualValues(t, 90*kib, group.defaultLimit())
	assert.EqualValues(t, 500*kib, files(meminfo).defaultLimit())
	assert.EqualValues(t, assumedLimit, files("").defaultLimit())
}

// A sample shows a limit that the program has set, and the result of the last collection.
func TestReadHeap(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(3 << 30))
	before, held := ReadHeap(), make([]byte, 32<<20)
	runtime.GC()
	h := ReadHeap()
	assert.EqualValues(t, 3<<30, h.Limit)
	assert.True(t, h.Enforced)
	assert.Greater(t, h.Cycle, before.Cycle)
	assert.Greater(t, h.Live, int64(len(held)))
	assert.Greater(t, h.Allocated, int64(len(held)))
	runtime.KeepAlive(held)
}

// The collector leaves space for the code, once. The limit from which budgets are derived stays.
func TestReserveCode(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for set, want := range map[int64]int64{256 << 20: 224 << 20, 1 << 30: 960 << 20, math.MaxInt64: math.MaxInt64} {
		debug.SetMemoryLimit(set)
		before := Limit()
		ReserveCode()
		ReserveCode()
		assert.Equal(t, want, debug.SetMemoryLimit(-1))
		assert.Equal(t, before, Limit())
		reserved.Store(0)
	}
}
