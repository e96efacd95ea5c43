package sys

import (
	"log/slog"
	"math"
	"os"
	"runtime/debug"
	"sync/atomic"
)

// codeSize is about the resident size of the executable and of one compiled strategy, which Go does not count.
const codeSize = 64 << 20

// reserved is the part of Limit that ReserveCode has taken from Go's memory limit.
var reserved atomic.Int64

// ReserveCode lowers Go's memory limit, if there is one, so that Limit also covers the program's code. It is for a
// process that runs only a node, and precedes FollowLimit, which leaves a margin of its own.
func ReserveCode() {
	if h := ReadHeap(); h.Enforced && reserved.Load() == 0 {
		reserved.Store(min(codeSize, h.Limit/8))
		debug.SetMemoryLimit(h.Limit - reserved.Load())
	}
}

// FollowLimit makes the limit of the control group that of Go's collector, unless GOMEMLIMIT is set or the
// program has set a limit: near it the collector works harder, where the kernel would kill the process.
func FollowLimit(log *slog.Logger) {
	if debug.SetMemoryLimit(-1) == math.MaxInt64 {
		follow(This(), os.Getenv("GOMEMLIMIT"), debug.SetMemoryLimit, log)
	}
}

// goShare leaves a tenth of a control group's limit for what Go does not manage, compiled strategies above all.
func goShare(group uint64) int64 { return int64(group / 10 * 9) }

func follow(m Machine, set string, use func(int64) int64, log *slog.Logger) {
	group, ok := m.MemoryLimit()
	if !ok || set != "" {
		return
	}
	limit := goShare(group)
	use(limit)
	log.Info("set Go's memory limit from the cgroup limit",
		"limit_mib", group>>20, "gomemlimit_mib", limit>>20)
}
