//go:build linux

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/seeded"
)

// nameEdit is one edit of the name "item-" and a number. A put's data is its index among all edits.
type nameEdit struct {
	number         int
	verb, zone     string
	acknowledgedAt time.Duration
}

// send repeats an edit through any node until it is acknowledged.
func (e *nameEdit) send(f *workerFleet, data int) {
	f.t.Helper()
	var item any = fmt.Sprint("item-", e.number)
	if e.verb == "put" {
		put := map[string]any{"name": item, "data": data}
		if e.zone != "" {
			put["require"] = "zone=" + e.zone
		}
		item = put
	}
	body, err := json.Marshal(map[string]any{e.verb: []any{item}})
	require.NoError(f.t, err)
	eventually(f.t, "the edit is acknowledged", func() error {
		return f.nodes[seeded.N(len(f.nodes))].do(http.MethodPatch, "/shards/"+workerType, body, nil)
	})
	e.acknowledgedAt = machineTime()
}

// Under edits, pauses, kills and elections, no name is held twice, runs where its rule forbids, or starts with outdated
// data. Most workers prepare, and no handler is left waiting.
func TestNamedWorkers(t *testing.T) {
	beside(t)
	const names, lease = 30, 2 * time.Second
	config := withWorkerType(t, "", names, "worker.named = true", fmt.Sprintf("worker.lease = %q", lease))
	c := keepers(t, quickNodes, func(n *node) { n.config = config })
	f, zones := newWorkerFleet(c, names), map[*workerProcess]string{}
	live := make([]*workerProcess, 4)
	start := func(k int) {
		f.order.Zone, f.order.Load = "ab"[k%2:][:1], time.Duration(k)*100*time.Millisecond
		live[k] = f.start(fmt.Sprint("w", len(f.processes)))
		zones[live[k]] = f.order.Zone
	}
	for k := range live {
		start(k)
	}
	var edits []nameEdit
	latest, paused := map[int]int{}, map[int]bool{} // of each listed name: the index of its put
	edit := func(number int, verb string) {
		e := nameEdit{number: number, verb: verb, zone: []string{"", "a", "b"}[seeded.N(3)]}
		if _, listed := latest[number]; !listed {
			e.verb = "put"
		}
		e.send(f, len(edits))
		switch e.verb {
		case "put":
			latest[number] = len(edits)
		case "delete":
			delete(latest, number)
		}
		paused[number] = e.verb == "pause" || e.verb == "put" && paused[number]
		edits = append(edits, e)
	}
	for round := range 12 {
		var leader *node
		switch k := seeded.N(len(live)); round % 4 {
		case 1:
			live[k].kill()
			start(k)
		case 2:
			leader, _ = c.leader()
			leader.kill()
		default:
			live[k].signal(syscall.SIGTERM)
			start(k)
		}
		for range 25 {
			edit(seeded.N(names), []string{"put", "put", "delete", "pause", "resume"}[seeded.N(5)])
			<-time.After(seeded.N(40 * time.Millisecond))
		}
		if leader != nil {
			leader.start()
			leader.awaitReady()
		}
	}
	for number := range names {
		edit(number, "resume")
	}
	eventually(t, "each name runs with its latest data, and no handler waits", func() error {
		for _, h := range f.awaitHeld() {
			if h.data != latest[h.shard] {
				return fmt.Errorf("%s has the data %d", h, h.data)
			}
		}
		if slices.ContainsFunc(live, func(p *workerProcess) bool { return p.records.waiting.Load() > 0 }) {
			return errNotYet
		}
		return nil
	})
	f.check()
	for h := range f.holds() {
		put := edits[h.data]
		require.Equal(t, h.shard, put.number, "%s", h)
		require.Contains(t, []string{"", zones[h.process]}, put.zone, "%s", h)
		// A reply that was written before an edit may still start the old grant, within its lease.
		resumed := false
		for _, later := range slices.Backward(edits[h.data+1:]) {
			resumed = resumed || later.number == h.shard && later.verb == "resume"
			if later.number == h.shard && later.verb != "resume" && (later.verb != "pause" || !resumed) {
				require.Less(t, h.from, later.acknowledgedAt+lease, "%s after %+v", h, later)
			}
		}
	}
}

func notYetIf(pending bool) error {
	if pending {
		return errNotYet
	}
	return nil
}

// A put runs and a delete stops within a second, and nothing else stops. A sync grows no faster than its list.
func TestLongWorkersWithManyNames(t *testing.T) {
	const names, workers, rounds = 10_000, 64, 300
	config := withWorkerType(t, "", 100_000, "worker.named = true", fmt.Sprint("worker.expect = ", workers))
	c := keepers(t, nil, func(n *node) { n.config = config })
	f := newWorkerFleet(c, names)
	f.order.Every = 50 * time.Millisecond
	var all []string
	for k := range workers {
		all = append(all, fmt.Sprint("w", k))
	}
	records := f.start(all...).records
	sync := func(count int) time.Duration {
		var lines strings.Builder
		for k := range count {
			fmt.Fprintf(&lines, `{"name":"item-%d","data":0}`+"\n", k)
		}
		cmd := exec.Command(drover, "shard", "sync", workerType, "-", "--address", c.nodes[0].http)
		cmd.Stdin = strings.NewReader(lines.String())
		began := time.Now()
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return time.Since(began)
	}
	judge(t, "a sync of 10,000 names", sync(names), 10*time.Second)
	f.awaitShares(workers, 90)
	judge(t, "its repetition", sync(names), 10*time.Second)

	leader, _ := c.leader()
	var puts, deletes []time.Duration
	for k := range rounds {
		index, began := records.count.Load(), machineTime()
		(&nameEdit{number: names + k, verb: "put"}).send(f, 0)
		eventually(t, "the name runs", func() error { return notYetIf(records.count.Load() == index) })
		h := &records.holds[index]
		require.EqualValues(t, names+k, h.shard, "another name has started")
		puts, began = append(puts, time.Duration(h.from)-began), machineTime()
		(&nameEdit{number: names + k, verb: "delete"}).send(f, 0)
		eventually(t, "the name has stopped", func() error {
			return notYetIf(machineTime()-time.Duration(h.until.Load()) < 3*f.order.Every)
		})
		deletes = append(deletes, time.Duration(h.until.Load())-began+f.order.Every)
	}
	slices.Sort(puts)
	slices.Sort(deletes)
	judge(t, "99 % of the puts", puts[rounds*99/100], time.Second)
	judge(t, "99 % of the deletions", deletes[rounds*99/100], time.Second)
	assert.EqualValues(t, names+rounds, f.starts())
	t.Logf("the leader has %d MiB", leader.anonymousMemory()>>20)

	began := time.Now()
	judge(t, "a sync of 100,000 names", sync(10*names), 100*time.Second)
	f.shards = 10 * names
	f.awaitHeld()
	t.Logf("they run after %s, and the leader has %d MiB", time.Since(began), leader.anonymousMemory()>>20)
	f.check()
}
