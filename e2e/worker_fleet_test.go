//go:build linux

package e2e

import (
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// withWorkerType writes a node.toml that has the types of another, if base is not empty, and a worker type.
func withWorkerType(t *testing.T, base string, shards int, keys ...string) string {
	t.Helper()
	var text []byte
	if base != "" {
		var err error
		text, err = os.ReadFile(base)
		require.NoError(t, err)
	}
	text = fmt.Appendf(text, "\n[[type]]\nname = %q\nentity = \"worker\"\nshards = %d\n", workerType, shards)
	for _, key := range keys {
		text = fmt.Appendln(text, key)
	}
	file := filepath.Join(t.TempDir(), "node.toml")
	require.NoError(t, os.WriteFile(file, text, 0o600))
	return file
}

// quickNodes is quick without its keys of the counter type.
var quickNodes = quick[: len(quick)-1 : len(quick)-1]

// workerFleet is the worker processes of a cluster, including those that have ended.
type workerFleet struct {
	t      *testing.T
	nodes  []*node
	shards int
	order  workerOrder // for the next process
	linked bool        // each process reaches the nodes through a link of its own
	// command starts the next process, unless that is the test binary.
	command []string

	group     *cluster // ends the processes, and shows their logs
	processes []*workerProcess
}

// workerProcess is signalled as a node is.
type workerProcess struct {
	*node
	names   []string
	command []string
	records *holdRecords
	link    *link
}

func newWorkerFleet(c *cluster, shards int) *workerFleet {
	return &workerFleet{t: c.t, nodes: c.nodes, shards: shards, group: newCluster(c.t)}
}

// start starts a process with a worker for each name.
func (f *workerFleet) start(names ...string) *workerProcess {
	t := f.t
	t.Helper()
	p := &workerProcess{
		node: &node{c: f.group, name: fmt.Sprint(names[0], ".", len(f.processes)), dir: t.TempDir()}, names: names,
		command: f.command,
	}
	order := f.order
	order.Names, order.Records = names, filepath.Join(p.dir, "records")
	if f.linked {
		p.link = &link{}
	}
	for _, n := range f.nodes {
		address := n.http
		if f.linked {
			address = p.link.listen(t, n.http)
		}
		order.Addresses = append(order.Addresses, address)
	}
	shared, unmap, err := mapRecords(order.Records)
	require.NoError(t, err)
	t.Cleanup(unmap)
	p.records = shared
	text, err := json.Marshal(order)
	require.NoError(t, err)
	self, err := os.Executable()
	require.NoError(t, err)
	cmd := exec.Command(self)
	if f.command != nil {
		cmd = exec.Command(f.command[0], f.command[1:]...)
	}
	cmd.Env = append(os.Environ(), workerEnv+"="+string(text))
	p.spawn(cmd)
	f.processes, f.group.nodes = append(f.processes, p), append(f.group.nodes, p.node)
	return p
}

// awaitJoined waits until all workers of the process have had a lease.
func (p *workerProcess) awaitJoined() *workerProcess {
	p.c.t.Helper()
	eventually(p.c.t, "the workers of "+p.name+" have joined", func() error {
		require.True(p.c.t, p.running(), "%s has ended", p.name)
		if n := int(p.records.joined.Load()); n < len(p.names) {
			return fmt.Errorf("%d of %d have", n, len(p.names))
		}
		return nil
	})
	return p
}

// holder is one worker of one process.
type holder struct {
	process *workerProcess
	index   int
}

// hold says that Held was true at or before from, and at or after until.
type hold struct {
	holder
	shard       int
	epoch       int64
	from, until time.Duration
	data        int // of a named shard
}

func (h hold) String() string {
	return fmt.Sprintf("%s in %s with epoch %d from %s until %s",
		h.process.names[h.index], h.process.name, h.epoch, h.from, h.until)
}

func (f *workerFleet) holds() iter.Seq[hold] {
	return func(yield func(hold) bool) {
		for _, p := range f.processes {
			for i := range p.records.count.Load() {
				h := &p.records.holds[i]
				from, until := time.Duration(h.from), time.Duration(h.until.Load())
				if !yield(hold{holder{p, int(h.worker)}, int(h.shard), h.epoch, from, until, int(p.records.data[i])}) {
					return
				}
			}
		}
	}
}

// starts returns how often shards have started.
func (f *workerFleet) starts() (n int64) {
	for _, p := range f.processes {
		n += p.records.count.Load()
	}
	return n
}

// awaitHeld waits until each shard is seen to be held, but not by the given processes. It returns the holds.
func (f *workerFleet) awaitHeld(without ...*workerProcess) []hold {
	f.t.Helper()
	since, current := machineTime(), make([]hold, f.shards)
	eventually(f.t, "every shard is held", func() error {
		for h := range f.holds() {
			counts := h.shard < f.shards && !slices.Contains(without, h.process)
			if counts && h.until > max(since, current[h.shard].until) {
				current[h.shard] = h
			}
		}
		if i := slices.IndexFunc(current, func(h hold) bool { return h.process == nil }); i >= 0 {
			return fmt.Errorf("shard %d is not", i)
		}
		return nil
	})
	return current
}

// awaitShares waits until every shard is held, and each of so many workers has at least a percentage of an even share.
func (f *workerFleet) awaitShares(workers, percent int) {
	f.t.Helper()
	eventually(f.t, fmt.Sprintf("%d workers have their shares", workers), func() error {
		counts := map[holder]int{}
		for _, h := range f.awaitHeld() {
			counts[h.holder]++
		}
		for who, n := range counts {
			if n < f.shards/workers*percent/100 {
				return fmt.Errorf("%s has %d shards", who.process.names[who.index], n)
			}
		}
		if len(counts) != workers {
			return fmt.Errorf("%d have shards", len(counts))
		}
		return nil
	})
}

// takeover applies a fault to a process, and returns how long it takes until others hold all shards.
func (f *workerFleet) takeover(p *workerProcess, fault func()) (took time.Duration) {
	f.t.Helper()
	began := machineTime()
	fault()
	for _, h := range f.awaitHeld(p) {
		took = max(took, h.from-began)
	}
	return took
}

// holdReport is what the records show.
type holdReport struct {
	changes    int           // of a shard's owner
	longestGap time.Duration // between two holds of a shard
	violations []string
}

// report compares the holds of each shard. An epoch has one worker, whose holds end before those of higher epochs.
func (f *workerFleet) report() (r holdReport) {
	all := slices.SortedFunc(f.holds(), func(a, b hold) int {
		return cmp.Or(cmp.Compare(a.shard, b.shard), cmp.Compare(a.epoch, b.epoch), cmp.Compare(a.until, b.until))
	})
	var latest hold // of the earlier holds of the shard, the one that ends last
	for i, h := range all {
		if i == 0 || all[i-1].shard != h.shard {
			latest = h
			continue
		}
		previous := all[i-1]
		if previous.holder != h.holder {
			r.changes++
		}
		r.longestGap = max(r.longestGap, h.from-latest.until)
		switch {
		case previous.holder != h.holder && previous.epoch == h.epoch:
			r.violations = append(r.violations, fmt.Sprintf("shard %d has one epoch: %s, and %s", h.shard, previous, h))
		case latest.until > h.from:
			r.violations = append(r.violations, fmt.Sprintf("shard %d is held twice: %s, and %s", h.shard, latest, h))
		}
		if h.until > latest.until {
			latest = h
		}
	}
	return r
}

// check fails the test unless all holds so far were exclusive, with rising epochs. It returns the changes of owner.
func (f *workerFleet) check() int {
	f.t.Helper()
	r := f.report()
	require.Empty(f.t, r.violations[:min(len(r.violations), 10)], "of %d violations", len(r.violations))
	f.t.Logf("%d changes of owner in %d processes without an overlap; no shard went unheld for over %s",
		r.changes, len(f.processes), r.longestGap.Round(time.Millisecond))
	return r.changes
}

// link relays the TCP connections of a worker process. What it holds back arrives late, as after a real partition.
type link struct {
	holdRequests, holdReplies atomic.Bool
	delay                     atomic.Int64 // of replies, in nanoseconds
}

func (l *link) cut() { l.holdRequests.Store(true); l.holdReplies.Store(true) }

func (l *link) heal() { l.holdRequests.Store(false); l.holdReplies.Store(false); l.delay.Store(0) }

// listen returns an address that leads to a node's.
func (l *link) listen(t *testing.T, target string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { listener.Close(); l.heal() })
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				defer near.Close()
				far, err := net.Dial("tcp", target)
				if err != nil {
					return
				}
				go relayBytes(far, near, &l.holdRequests, new(atomic.Int64))
				relayBytes(near, far, &l.holdReplies, &l.delay)
			}()
		}
	}()
	return listener.Addr().String()
}

func relayBytes(to, from net.Conn, held *atomic.Bool, delay *atomic.Int64) {
	defer to.Close()
	for b := make([]byte, 32<<10); ; {
		n, err := from.Read(b)
		<-time.After(time.Duration(delay.Load()))
		for held.Load() {
			<-time.After(10 * time.Millisecond)
		}
		if _, failed := to.Write(b[:n]); err != nil || failed != nil {
			return
		}
	}
}
