//go:build linux

package e2e

import (
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// workerKind is a way to write a worker. Its command gets the variable workerEnv with one name, and writes the records
// as the Go process does. It leaves on SIGTERM, and ends with exitReplaced if another process takes its name.
type workerKind struct {
	name    string
	command []string // nil for the Go process
}

func workerKinds(t *testing.T) []workerKind {
	python := func(mode string) []string {
		return []string{
			"env", "PYTHONPATH=../sdk/python", lookPath(t, "python3"), "-B", "testdata/workers/worker.py", mode,
		}
	}
	self, err := os.Executable()
	require.NoError(t, err)
	return []workerKind{
		{"wrapped", []string{"env", wrapperEnv + "=" + drover, self}},
		{"go", nil},
		{"python-threads", python("threads")},
		{"python-asyncio", python("asyncio")},
		{"typescript", []string{lookPath(t, "node"), "testdata/workers/worker.mjs"}},
	}
}

// Workers of all kinds share one type over HTTPS, through kills, pauses and deploys. No shard is held twice.
func TestWorkersOfAllKinds(t *testing.T) {
	beside(t)
	kinds := workerKinds(t)
	workers := 2 * len(kinds)
	f, _, _ := secureWorkerFleet(t, quickNodes, 6*workers, workers, 3*time.Second)
	// startAll starts a process of each kind. A fault hits one such group, which is half of the workers.
	startAll := func(suffix string) (group []*workerProcess) {
		for _, kind := range kinds {
			f.command = kind.command
			group = append(group, f.start(kind.name+suffix))
		}
		return group
	}
	// takeover applies a fault to a group while all workers have shards, and waits until others hold them all.
	takeover := func(group []*workerProcess, fault func(*workerProcess)) {
		f.awaitShares(workers, 1)
		for _, p := range group {
			fault(p)
		}
		f.awaitHeld(group...)
		f.check()
	}

	killed, paused := startAll("-1"), startAll("-2")
	takeover(killed, (*workerProcess).kill)
	old := startAll("-1")
	takeover(paused, (*workerProcess).pause)
	for _, p := range paused {
		p.resume()
	}

	// One deploy displaces processes under their names. The next stops processes, and brings new names.
	takeover(old, func(p *workerProcess) {
		f.command = p.command
		f.start(p.names[0]).awaitJoined()
	})
	for _, p := range old {
		require.Equal(t, exitReplaced, p.awaitEnd(), "exit code of %s", p.name)
	}
	takeover(paused, func(p *workerProcess) { p.signal(syscall.SIGTERM) })
	for _, p := range paused {
		require.Zero(t, p.awaitEnd(), "exit code of %s", p.name)
	}
	startAll("-3")
	f.awaitShares(workers, 1)
	require.GreaterOrEqual(t, f.check(), 4*len(kinds))
}
