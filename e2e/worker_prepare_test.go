//go:build linux

package e2e

import (
	"context"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Sixteen servers whose shards take long to load are replaced one by one, behind the router and under load.
func TestLongDeployBehindTheRouter(t *testing.T) {
	for _, load := range []time.Duration{3 * time.Second, 20 * time.Second} {
		t.Run(load.String(), func(t *testing.T) { deployBehindTheRouter(t, load) })
	}
}

func deployBehindTheRouter(t *testing.T, load time.Duration) {
	const servers, shards, callers = 16, 256, 8
	config := withWorkerType(t, "", shards, fmt.Sprint("worker.expect = ", servers))
	c := keepers(t, nil, func(n *node) { n.config = config })
	f := newWorkerFleet(c, shards)
	start := func() {
		f.order.Load, f.order.Serve = load, freeAddress(t)
		f.start(fmt.Sprint("pod-", len(f.processes))).awaitJoined()
	}
	for range servers {
		start()
	}
	f.awaitShares(servers, 100)
	address, router := freeAddress(t), &node{c: f.group, name: "router", dir: t.TempDir()}
	router.spawn(exec.Command(drover, "worker", "route", workerType, "--listen", address, "--key", "path:/k/{key}",
		"--address", c.nodes[0].http+","+c.nodes[1].http+","+c.nodes[2].http))
	f.group.nodes = append(f.group.nodes, router)

	var sent atomic.Int64
	caller := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: callers}, Timeout: patience}
	post := func() error {
		res, err := caller.Post(fmt.Sprintf("http://%s/k/%d", address, sent.Add(1)), "", nil)
		if err != nil {
			return err
		}
		res.Body.Close()
		if res.StatusCode != http.StatusOK {
			return fmt.Errorf("the router has answered %s", res.Status)
		}
		return nil
	}
	eventually(t, "the router serves", post)
	var running sync.WaitGroup
	var longest [callers]time.Duration
	loading, endLoad := context.WithCancel(t.Context())
	defer running.Wait()
	defer endLoad()
	for i := range longest {
		running.Go(func() {
			for pace := time.Tick(20 * time.Millisecond); loading.Err() == nil; <-pace {
				began := time.Now()
				assert.NoError(t, post())
				longest[i] = max(longest[i], time.Since(began))
			}
		})
	}
	var slowest time.Duration
	for _, old := range f.processes[:servers] {
		start()
		began := time.Now()
		old.signal(syscall.SIGTERM)
		require.Zero(t, old.awaitEnd())
		slowest = max(slowest, time.Since(began))
	}
	f.awaitShares(servers, 90)
	endLoad()
	running.Wait()
	judge(t, fmt.Sprintf("the longest of %d requests", sent.Load()), slices.Max(longest[:]), time.Second/2)
	judge(t, "the slowest pod's handoff", slowest, 3*load)
	f.check()
}
