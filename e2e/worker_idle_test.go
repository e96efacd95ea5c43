//go:build linux

package e2e

import (
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// processorTime returns what the nodes of a cluster have used so far.
func (c *cluster) processorTime() (used time.Duration) {
	for _, n := range c.nodes {
		_, stat, _ := strings.Cut(readWhole(c.t, fmt.Sprintf("/proc/%d/stat", n.cmd.Process.Pid)), ") ")
		for _, field := range strings.Fields(stat)[11:13] { // utime and stime
			ticks, err := strconv.Atoi(field)
			require.NoError(c.t, err)
			used += time.Duration(ticks) * 10 * time.Millisecond
		}
	}
	return used
}

// Idle names cost the nodes what numbers do. The clusters run side by side, so that they share the machine's noise.
func TestLongWorkersIdleWithNames(t *testing.T) {
	const shards, workers = 10_000, 64
	var all []string
	for k := range workers {
		all = append(all, fmt.Sprint("w", k))
	}
	rules := []int{0, 1, 64} // 0 stands for numbers
	var clusters []*cluster
	for _, count := range rules {
		config := withWorkerType(t, "", shards, fmt.Sprint("worker.named = ", count > 0),
			fmt.Sprint("worker.expect = ", workers))
		c := keepers(t, nil, func(n *node) { n.config = config })
		f := newWorkerFleet(c, shards)
		f.order.Every, f.order.Zone = 100*time.Millisecond, "a"
		f.start(all...)
		if count > 0 {
			var lines strings.Builder
			for k := range shards {
				fmt.Fprintf(&lines, `{"name":"item-%d","data":0,"require":"zone in (a, z%d)"}`+"\n", k, k%count)
			}
			cmd := exec.Command(drover, "shard", "sync", workerType, "-", "--address", c.nodes[0].http)
			cmd.Stdin = strings.NewReader(lines.String())
			out, err := cmd.CombinedOutput()
			require.NoError(t, err, "%s", out)
		}
		f.awaitShares(workers, 90)
		clusters = append(clusters, c)
	}
	<-time.After(20 * time.Second) // for the last moves
	used := make([]time.Duration, len(clusters))
	for k, c := range clusters {
		used[k] = -c.processorTime()
	}
	<-time.After(time.Minute)
	for k, c := range clusters {
		used[k] += c.processorTime()
		judge(t, fmt.Sprintf("an idle minute of three nodes with %d rules", rules[k]), used[k], used[0]*11/10)
	}
}
