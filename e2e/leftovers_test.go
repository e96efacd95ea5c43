//go:build linux

package e2e

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// endLeftovers kills the node's descendants in other process groups, such as a wrapper's supervisor, and waits for
// their end. Otherwise they could write to the test's directories while those are removed. They have inherited the
// node's log as their output, and with it the lock that spawn took, so the lock is free once all have ended.
func (n *node) endLeftovers() {
	n.c.t.Helper()
	if n.cmd == nil {
		return
	}
	log, err := os.Open(filepath.Join(n.dir, "node.log"))
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	require.NoError(n.c.t, err)
	defer log.Close()
	info, err := log.Stat()
	require.NoError(n.c.t, err)
	eventually(n.c.t, "the descendants of node "+n.name+" have ended", func() error {
		err := unix.Flock(int(log.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err != nil {
			killWriters(info)
		}
		return err
	})
}

// killWriters kills the processes that have this file as their standard output or error.
func killWriters(file fs.FileInfo) {
	links, _ := filepath.Glob("/proc/[0-9]*/fd/[12]")
	for _, link := range links {
		pid, _ := strconv.Atoi(strings.Split(link, "/")[2])
		target, err := os.Stat(link)
		if err == nil && os.SameFile(file, target) {
			unix.Kill(pid, unix.SIGKILL)
		}
	}
}

// A process that has left its node's group does not outlive the cluster, even if the node has ended before.
func TestClusterLeavesNoProcess(t *testing.T) {
	beside(t)
	c := newCluster(t)
	n := c.add("a")
	held := filepath.Join(n.dir, "held")
	const script = `exec 9>"$0"; flock 9; setsid -f sh -c 'for i in $(seq 200); do sleep 1; done'`
	n.spawn(exec.Command("sh", "-c", script, held))
	require.Zero(t, n.awaitEnd())
	file, err := os.Open(held)
	require.NoError(t, err)
	defer file.Close()
	lock := func() error { return unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB) }
	require.ErrorIs(t, lock(), unix.EWOULDBLOCK)
	c.end()
	eventually(t, "no process holds the lock", lock)
}
