package sys

import (
	"bytes"
	"log/slog"
	"runtime"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/assert"
)

// files makes a machine of "path: content" lines; | stands for the end of a line.
func files(text string) Machine {
	out := fstest.MapFS{}
	for line := range strings.Lines(text) {
		if name, content, ok := strings.Cut(strings.TrimSpace(line), ": "); ok {
			out[name] = &fstest.MapFile{Data: []byte(strings.ReplaceAll(content, "|", "\n"))}
		}
	}
	return Machine{out}
}

const (
	meminfo = "proc/meminfo: MemTotal:  1000 kB|MemFree:  10 kB|MemAvailable:  600 kB|Buffers: 5 kB|\n"
	kib     = 1024
)

func TestMemory(t *testing.T) {
	for name, c := range map[string]struct {
		files string
		want  Memory
		limit uint64 // 0: none
	}{
		"caches are no use": {meminfo, Memory{400 * kib, 1000 * kib}, 0},
		"a container with a view of its own": {meminfo + `proc/self/cgroup: 0::/|
			sys/fs/cgroup/memory.max: 102400|
			sys/fs/cgroup/memory.current: 92160|
			sys/fs/cgroup/memory.stat: anon 5|inactive_file 10240|active_file 7|`,
			Memory{80 * kib, 100 * kib}, 100 * kib},
		"the computer is fuller than its group": {meminfo + `proc/self/cgroup: 0::/|
			sys/fs/cgroup/memory.max: 102400|
			sys/fs/cgroup/memory.current: 10240|`, Memory{400 * kib, 1000 * kib}, 100 * kib},
		"the group above is the fuller one": {meminfo + `proc/self/cgroup: 0::/system.slice/drover.service|
			sys/fs/cgroup/system.slice/drover.service/memory.max: 51200|
			sys/fs/cgroup/system.slice/drover.service/memory.current: 10240|
			sys/fs/cgroup/system.slice/memory.max: 204800|
			sys/fs/cgroup/system.slice/memory.current: 194560|`, Memory{190 * kib, 200 * kib}, 50 * kib},
		"no limit": {meminfo + `proc/self/cgroup: 0::/user.slice|
			sys/fs/cgroup/user.slice/memory.max: max|
			sys/fs/cgroup/user.slice/memory.current: 999999|`, Memory{400 * kib, 1000 * kib}, 0},
		"version 1, by the host's path": {meminfo + `proc/self/cgroup: 12:cpu,cpuacct:/docker/7|5:memory:/docker/7|
			sys/fs/cgroup/memory/memory.limit_in_bytes: 102400|
			sys/fs/cgroup/memory/memory.usage_in_bytes: 102400|
			sys/fs/cgroup/memory/memory.stat: inactive_file 1|total_inactive_file 51200|`,
			Memory{50 * kib, 100 * kib}, 100 * kib},
		"version 1 without a limit": {meminfo + `proc/self/cgroup: 5:memory:/|
			sys/fs/cgroup/memory/memory.limit_in_bytes: 9223372036854771712|
			sys/fs/cgroup/memory/memory.usage_in_bytes: 102400|`, Memory{400 * kib, 1000 * kib}, 0},
		"a limit above what there is": {meminfo + `proc/self/cgroup: 0::/|
			sys/fs/cgroup/memory.max: 99999999|
			sys/fs/cgroup/memory.current: 1024|`, Memory{400 * kib, 1000 * kib}, 0},
	} {
		m := files(c.files)
		got, ok := m.Memory()
		assert.True(t, ok, name)
		assert.Equal(t, c.want, got, name)
		limit, bound := m.MemoryLimit()
		assert.Equal(t, c.limit > 0, bound, name)
		if bound {
			assert.Equal(t, c.limit, limit, name)
		}
	}
	_, ok := files("proc/meminfo: nonsense|MemTotal:|\nproc/self/cgroup: |x|0::").Memory()
	assert.False(t, ok)
}

func TestProcessors(t *testing.T) {
	all := float64(min(runtime.NumCPU(), runtime.GOMAXPROCS(0)))
	for name, c := range map[string]struct {
		files string
		want  float64
	}{
		"nothing is known":    {"", all},
		"half a processor":    {"proc/self/cgroup: 0::/|\nsys/fs/cgroup/cpu.max: 50000 100000|", 0.5},
		"no quota":            {"proc/self/cgroup: 0::/|\nsys/fs/cgroup/cpu.max: max 100000|", all},
		"more than there are": {"proc/self/cgroup: 0::/|\nsys/fs/cgroup/cpu.max: 99900000 100000|", all},
		"the group above": {`proc/self/cgroup: 0::/a/b|
			sys/fs/cgroup/a/b/cpu.max: max 100000|
			sys/fs/cgroup/a/cpu.max: 25000 100000|`, 0.25},
		"version 1": {`proc/self/cgroup: 3:cpu,cpuacct:/x|
			sys/fs/cgroup/cpu/cpu.cfs_quota_us: 20000|
			sys/fs/cgroup/cpu/cpu.cfs_period_us: 100000|`, 0.2},
		"version 1, no quota": {`proc/self/cgroup: 3:cpu,cpuacct:/|
			sys/fs/cgroup/cpu/cpu.cfs_quota_us: -1|
			sys/fs/cgroup/cpu/cpu.cfs_period_us: 100000|`, all},
	} {
		assert.InDelta(t, c.want, files(c.files).Processors(), 1e-9, name)
	}
}

// The collector's limit follows the group's, unless somebody has chosen one.
func TestFollowLimit(t *testing.T) {
	group := files(meminfo + "proc/self/cgroup: 0::/|\nsys/fs/cgroup/memory.max: 102400|")
	for _, c := range []struct {
		m    Machine
		set  string
		want int64
	}{{group, "", 90 * kib}, {group, "off", 0}, {files(meminfo), "", 0}} {
		var log bytes.Buffer
		var limit int64
		follow(c.m, c.set, func(n int64) int64 { limit = n; return 0 }, slog.New(slog.NewTextHandler(&log, nil)))
		assert.Equal(t, c.want, limit)
		assert.Equal(t, c.want > 0, strings.Contains(log.String(), "memory limit from the cgroup limit"))
	}
}
