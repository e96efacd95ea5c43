package sys

import (
	"math"
	"runtime/metrics"
	"sync"
)

// Heap is a sample of the Go runtime's memory statistics, in bytes.
type Heap struct {
	Limit     int64  // see Limit; without what ReserveCode has taken
	Enforced  bool   // Limit is Go's memory limit
	Live      int64  // reachable at the end of the last garbage collection, plus goroutine stacks
	Allocated int64  // Live plus everything allocated since, garbage included
	Cycle     uint64 // number of completed garbage collections
}

// ReadHeap samples the heap of this process. It does not stop the world.
func ReadHeap() Heap {
	s := [...]metrics.Sample{
		{Name: "/gc/gomemlimit:bytes"},
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/stacks:bytes"},
		{Name: "/gc/cycles/total:gc-cycles"},
	}
	metrics.Read(s[:])
	value := func(i int) int64 { return int64(s[i].Value.Uint64()) }
	h := Heap{Limit: value(0), Live: value(1) + value(3), Allocated: value(2) + value(3), Cycle: s[4].Value.Uint64()}
	if h.Enforced = h.Limit != math.MaxInt64; !h.Enforced {
		h.Limit = defaultLimit()
	}
	return h
}

// Limit returns the memory that this process should stay within: Go's memory limit (GOMEMLIMIT) if there is one,
// otherwise nine tenths of the control group's limit, otherwise half of the machine's memory.
func Limit() int64 { return ReadHeap().Limit + reserved.Load() }

var defaultLimit = sync.OnceValue(This().defaultLimit)

// assumedLimit applies where the operating system does not report its memory.
const assumedLimit = 4 << 30

func (m Machine) defaultLimit() int64 {
	switch total, confined := m.MemoryLimit(); {
	case confined:
		return goShare(total)
	case total == unlimited:
		return assumedLimit
	default:
		return int64(total / 2)
	}
}
