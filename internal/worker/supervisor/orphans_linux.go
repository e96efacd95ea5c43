package supervisor

// A process's job is in its soft limit on file locks, which Linux does not enforce. Unlike its environment, that
// survives both "env -i" and a new process title.

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const firstMark = 1 << 40

// adoptOrphans makes this process the parent of each descendant whose own parent ends.
func adoptOrphans() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }

// children returns the PIDs of a process's children.
func children(parent int) (pids []int) {
	lists, _ := filepath.Glob("/proc/" + strconv.Itoa(parent) + "/task/*/children")
	for _, list := range lists {
		text, _ := os.ReadFile(list)
		for word := range strings.FieldsSeq(string(text)) {
			if pid, err := strconv.Atoi(word); err == nil {
				pids = append(pids, pid)
			}
		}
	}
	return pids
}

// mark gives the next processes that start, and all their descendants, to a job.
func mark(job uint64) {
	var limit unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_LOCKS, &limit) == nil {
		_ = unix.Setrlimit(unix.RLIMIT_LOCKS, &unix.Rlimit{Cur: firstMark + job, Max: limit.Max})
	}
}

// jobOf returns the job of a process. Without a mark, that is no job's ID.
func jobOf(pid int) uint64 {
	text, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/limits")
	_, rest, _ := strings.Cut(string(text), "Max file locks")
	soft, _, _ := strings.Cut(strings.TrimSpace(rest), " ")
	value, _ := strconv.ParseUint(soft, 10, 64)
	return value - firstMark
}
