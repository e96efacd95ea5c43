//go:build wasip1 && !tinygo

package pluginapi

import (
	"runtime"
	_ "unsafe" // for go:linkname
)

// reserve is heap that is there, and free, when the host takes the memory image that every call starts from. Without it
// a call on more than some thousand shards makes Go grow the memory, by half a megabyte at a time, which costs fuel,
// and a host has to take it back after each call. It covers an input, its owners and an answer of some 100 000 shards.
const reserve = 768 << 10

func init() {
	input = make([]byte, reserve)
	input = nil
	runtime.GC()
}

// collectsLate is set in the warm-up, and so is part of the image.
var collectsLate bool

// collectLate has Go collect garbage only from three quarters of the memory limit, if that is known and leaves room for
// the module's data. The host resets the memory after each call, so an earlier collection gains nothing, and while it
// runs, each pointer that is stored costs hundreds of units of fuel.
func collectLate(memory uint64) {
	if !collectsLate && memory >= 16<<20 {
		collectsLate = true
		setMemoryLimit(int64(memory / 4 * 3))
		setGCPercent(-1)
	}
}

// Importing runtime/debug for these would add 400 kB to every module.

//go:linkname setGCPercent runtime/debug.setGCPercent
func setGCPercent(int32) int32

//go:linkname setMemoryLimit runtime/debug.setMemoryLimit
func setMemoryLimit(int64) int64
