//go:build linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/worker"
)

const (
	// A name's data is its size, in tenths of the metric heap.
	heapLimit    = 100
	limitedNames = 24
	// exitOverLimit is the exit code of a process that holds more than its limit.
	exitOverLimit = 4
)

// sizeOfName returns 15 to 44. All names together need seven workers.
func sizeOfName(number int) int { return 15 + number*7%30 }

// occupy takes the room for a shard, or ends the process as the kernel would. Giving it back takes a while.
func (r *recorder) occupy(s *worker.Shard, limit int) (release func()) {
	size, err := strconv.ParseInt(string(s.Data()), 10, 64)
	if err != nil {
		panic(err)
	}
	total := r.occupied.Add(size)
	if total > int64(limit) {
		fmt.Fprintf(os.Stderr, "with %s, the process holds %d\n", s.Name(), total)
		os.Exit(exitOverLimit)
	}
	s.SetLoad("heap", float64(size)/10)
	return func() {
		<-time.After(300 * time.Millisecond)
		r.occupied.Add(-size)
	}
}

// limitingPolicy builds a policy that balances a load under the hard limit, and returns the path of its module.
func limitingPolicy(t *testing.T, name, balanced string) string {
	dir := filepath.Join(t.TempDir(), name)
	cli(t, "strategy", "new", dir, "--lang", "go")
	source := filepath.Join(dir, "strategy.go")
	terms := fmt.Sprintf(`{Of: %s}}, Limit: []policy.Limit{{Of: "heap", Most: policy.Each(%d), Hard: true}`,
		balanced, heapLimit/10)
	text := readWhole(t, source)
	require.Contains(t, text, `{Of: policy.Shards}`)
	require.NoError(t, os.WriteFile(source, []byte(strings.Replace(text, `{Of: policy.Shards}`, terms, 1)), 0o600))
	out, err := exec.Command("make", "-C", dir, "build").CombinedOutput()
	require.NoError(t, err, "%s", out)
	return filepath.Join(dir, "build", name+".wasm")
}

// limitedFleet is a cluster with workers that exit above the limit.
type limitedFleet struct {
	*workerFleet
	cluster *cluster
	live    []*workerProcess
}

func startLimitedFleet(t *testing.T, config string) *limitedFleet {
	c := keepers(t, quickNodes, func(n *node) { n.config = config })
	f := &limitedFleet{workerFleet: newWorkerFleet(c, limitedNames), cluster: c}
	f.order.Limit = heapLimit
	for range 4 {
		f.add()
	}
	return f
}

// add starts a worker. Every other one prepares.
func (f *limitedFleet) add() {
	f.order.Load = time.Duration(len(f.processes)%2) * 200 * time.Millisecond
	f.live = append(f.live, f.start(fmt.Sprint("w", len(f.processes))))
}

// awaitFull waits until no name waits that a worker has room for. No worker may have ended.
func (f *limitedFleet) awaitFull(after string) {
	t, began := f.t, time.Now()
	t.Helper()
	eventually(t, "what fits runs after "+after, func() error {
		since := machineTime()
		<-time.After(100 * time.Millisecond) // for the processes to confirm their holds
		held, runs := map[*workerProcess]int{}, map[int]bool{}
		for h := range f.holds() {
			if h.until > since {
				held[h.process] += h.data
				runs[h.shard] = true
			}
		}
		for _, p := range f.live {
			require.True(t, p.running(), "%s has ended after %s: %s", p.name, after, tail(p.log(), 1))
			for number := range limitedNames {
				if !runs[number] && held[p]+sizeOfName(number) <= heapLimit {
					return fmt.Errorf("item-%d waits, and %s holds only %d", number, p.name, held[p])
				}
			}
		}
		return nil
	})
	t.Logf("the workers are full %s after %s", time.Since(began).Round(time.Millisecond), after)
}

// The names declare more than the workers can hold, and a worker exits as soon as it holds too much. None does.
func TestWorkersStayWithinAHardLimit(t *testing.T) {
	skipIfShort(t)
	const lease = 2 * time.Second
	first, second := limitingPolicy(t, "by-count", "policy.Shards"), limitingPolicy(t, "by-heap", `"heap"`)
	config := withWorkerType(t, "", limitedNames, "worker.named = true", fmt.Sprintf("worker.lease = %q", lease),
		fmt.Sprintf("strategy = %q", first), `budget = "2s"`, `load.metrics = ["heap", "cost"]`)
	f := startLimitedFleet(t, config)
	c := f.cluster
	var lines []byte
	for k := range limitedNames {
		size := sizeOfName(k)
		lines = fmt.Appendf(lines, `{"name":"item-%d","data":%d,"load":{"heap":%g}}`+"\n", k, size, float64(size)/10)
	}
	list := filepath.Join(t.TempDir(), "names.jsonl")
	require.NoError(t, os.WriteFile(list, lines, 0o600))
	cli(t, "shard", "sync", workerType, list, "--address", c.nodes[0].http)
	f.awaitFull("a cold start")

	// Each new worker shows that the leader has begun to place shards.
	replaceWorker := func(after string) {
		f.live[0].kill()
		f.live = slices.Delete(f.live, 0, 1)
		f.add()
		<-time.After(lease * 6 / 5) // the shards of the dead one need room too
		f.awaitFull(after)
	}
	replaceWorker("a worker's death")

	leader, _ := c.leader()
	leader.kill()
	replaceWorker("the leader's death")

	for _, n := range c.live() {
		n.kill()
	}
	for _, n := range c.nodes {
		n.start()
	}
	for _, n := range c.nodes {
		n.awaitReady()
	}
	replaceWorker("a restart of all nodes")

	cli(t, "strategy", "swap", workerType, second, "--wait", patience.String(), "--address", c.nodes[0].http)
	replaceWorker("a swap")

	backup := filepath.Join(t.TempDir(), "backup")
	c.nodes[0].backUp(backup)
	f.awaitFull("a backup")
	f.check()
	for _, n := range slices.Concat(c.live(), f.group.live()) {
		n.kill()
	}
	restored := startLimitedFleet(t, config)
	restored.cluster.nodes[0].restore(backup)
	restored.awaitFull("a restore")
	restored.check()
}
