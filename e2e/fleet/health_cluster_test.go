//go:build linux

package fleet

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	healthShards = 15 // divides evenly among three and five nodes
	pollInterval = 250 * time.Millisecond
	queryTimeout = 10 * time.Second
)

// serviceCluster is a fleet under load, with three replicas of each shard and a service process beside each node.
// Several can run at once, because their nodes have unique names and join by address.
type serviceCluster struct {
	*fleet
	nodes    []*machine
	services map[*machine]*exec.Cmd
	load     *writeLoad
}

var serviceClusters atomic.Int64

// needPrograms is need for a test that runs additional programs.
func needPrograms(t *testing.T, programs ...string) {
	t.Helper()
	need(t)
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			require.Empty(t, os.Getenv(needEnv), "%v", err)
			t.Skip(err)
		}
	}
}

func newServiceCluster(t *testing.T, size int, gate *fsyncGate) *serviceCluster {
	t.Helper()
	needPrograms(t, "node")
	c := newReplicatedCluster(t, size, gate)
	c.args = append(c.args, "--set", "type.counter.entity=http", "--set", "type.counter.url=http://127.0.0.1:9000")
	for _, m := range c.nodes {
		c.startService(m)
	}
	c.startNodes()
	c.load.start()
	return c
}

// newReplicatedCluster defines a cluster with built-in counters. It starts no process and no load.
func newReplicatedCluster(t *testing.T, size int, gate *fsyncGate) *serviceCluster {
	t.Helper()
	needPrograms(t, "nft")
	// Health depends on the latency of fsync, so the data stays outside the tmpfs.
	c := &serviceCluster{fleet: newFleetIn(t, filepath.Dir(work)), services: map[*machine]*exec.Cmd{}}
	c.gate, c.load = gate, &writeLoad{f: c.fleet}
	number := serviceClusters.Add(1)
	var join []string
	for i := range size {
		m := c.add(fmt.Sprintf("%c%d", 'a'+i, number))
		m.plug()
		// Without segmentation offload, the firewall sees the packets that a wire would carry.
		require.NoError(t, ip("-n "+m.name+" link set eth0 mtu 1500 gso_max_segs 1"))
		c.nodes, join = append(c.nodes, m), append(join, fmt.Sprintf("%q", m.at("7946")))
	}
	c.args = []string{
		"--set", "gossip.join=[" + strings.Join(join, ",") + "]",
		"--set", fmt.Sprint("raft.bootstrap_expect=", size),
		"--set", fmt.Sprint("type.counter.shards=", healthShards),
		"--set", "type.counter.persistence=embedded",
		"--set", "type.counter.standby=2",
		"--set", "type.counter.min_replicas=2",
	}
	return c
}

func (c *serviceCluster) startNodes() {
	for _, m := range c.nodes {
		m.start()
	}
	c.eventually("all nodes are ready", patience, c.allReady)
}

// spawn starts a process that ends with the test at the latest.
func (c *serviceCluster) spawn(cmd *exec.Cmd) *exec.Cmd {
	require.NoError(c.t, cmd.Start())
	c.t.Cleanup(func() { kill(cmd) })
	return cmd
}

func kill(cmd *exec.Cmd) {
	cmd.Process.Kill()
	cmd.Wait()
}

func (c *serviceCluster) startService(m *machine) {
	out, err := os.Create(filepath.Join(m.dir, "service.log"))
	require.NoError(c.t, err)
	defer out.Close()
	cmd := m.command("node", filepath.Join("testdata", "ledger.mjs"))
	cmd.Env = append(os.Environ(), "HOST=127.0.0.1", "PORT=9000")
	cmd.Stdout, cmd.Stderr = out, out
	c.services[m] = c.spawn(cmd)
	c.eventually("the service of "+m.name+" listens", patience, func() error {
		if printed, _ := os.ReadFile(out.Name()); !strings.Contains(string(printed), "listening on") {
			return fmt.Errorf("it printed %q", printed)
		}
		return nil
	})
}

func (c *serviceCluster) except(excluded ...*machine) []*machine {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(m *machine) bool { return slices.Contains(excluded, m) })
}

func (c *serviceCluster) allRunning() error {
	for _, m := range c.nodes {
		if !m.running() {
			return fmt.Errorf("%w: %s, with code %d", errEnded, m.name, m.code)
		}
	}
	return nil
}

func (c *serviceCluster) allReady() error {
	if err := c.allRunning(); err != nil {
		return err
	}
	for _, m := range c.nodes {
		if err := m.get(queryTimeout, "/readyz", nil); err != nil {
			return fmt.Errorf("%s is not ready: %w", m.name, err)
		}
	}
	return nil
}

func (c *serviceCluster) majorityReady() error {
	ready := slices.DeleteFunc(c.all(), func(m *machine) bool { return !m.inPlay.Load() })
	if 2*len(ready) <= len(c.nodes) {
		return fmt.Errorf("only %d of %d nodes are ready", len(ready), len(c.nodes))
	}
	return nil
}

type condition struct{ Cause, Message string }

// unhealthy returns the conditions of the members that this node lists as unhealthy.
func (m *machine) unhealthy() (map[string][]condition, error) {
	var view struct {
		Members []struct {
			Name       string
			Conditions []condition
		}
	}
	err := m.get(queryTimeout, "/cluster/members", &view)
	out := map[string][]condition{}
	for _, member := range view.Members {
		if len(member.Conditions) > 0 {
			out[member.Name] = member.Conditions
		}
	}
	return out, err
}

func (c *serviceCluster) allHealthy() error {
	unhealthy, err := c.leading(c.nodes).unhealthy()
	if len(unhealthy) > 0 {
		return fmt.Errorf("nodes are unhealthy: %v", unhealthy)
	}
	return err
}

type placement struct {
	Shard       int
	Epoch       uint64
	Node, State string
	Standbys    []string
}

func (m *machine) placements() ([]placement, error) {
	var view struct{ Shards []placement }
	err := m.get(queryTimeout, "/cluster/shards?type=counter", &view)
	return view.Shards, err
}

// replicated requires that every shard has three replicas, and that every node owns at least minShards.
func (c *serviceCluster) replicated(minShards int) error {
	leader := c.leading(c.nodes)
	shards, err := leader.placements()
	if err != nil {
		return err
	}
	if len(shards) != healthShards {
		return fmt.Errorf("%d of %d shards are allocated", len(shards), healthShards)
	}
	owned := map[string]int{}
	for _, s := range shards {
		if s.State != "homed" || len(s.Standbys) < 2 {
			return fmt.Errorf("a shard is not fully replicated: %+v", s)
		}
		owned[s.Node]++
	}
	for _, m := range c.nodes {
		if owned[m.name] < minShards {
			return fmt.Errorf("%s owns fewer than %d shards: %v", m.name, minShards, owned)
		}
	}
	type typeStatus struct{ UnderReplicated, BelowMinReplicas, Blocked int }
	var status struct {
		Types  []typeStatus
		Silent []string
	}
	if err := leader.get(queryTimeout, "/cluster/replication", &status); err != nil {
		return err
	}
	if len(status.Silent) > 0 || !slices.Equal(status.Types, []typeStatus{{}}) {
		return fmt.Errorf("replication is incomplete: %+v", status)
	}
	return nil
}

// awaitHealthy waits until all nodes are ready, healthy and own minShards, and all shards are replicated and accept
// writes. It returns the median latency in that state.
func (c *serviceCluster) awaitHealthy(within time.Duration, minShards int) (median time.Duration) {
	c.t.Helper()
	healthy := func() error {
		if err := c.allReady(); err != nil {
			return err
		}
		return errors.Join(c.allHealthy(), c.replicated(minShards))
	}
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	c.eventually("the cluster is healthy", within, func() error {
		<-tick.C
		if err := healthy(); err != nil {
			return err
		}
		sample, err := c.observe(2 * time.Second)
		median = sample.median()
		return errors.Join(err, healthy())
	})
	return median
}

// observe requires that the cluster is available for the duration, and returns the writes that began in it.
func (c *serviceCluster) observe(d time.Duration) (writes, error) {
	from := time.Now()
	var unready error
	for range polls(d, pollInterval) {
		unready = cmp.Or(unready, c.majorityReady())
	}
	sample := c.load.since(from)
	return sample, errors.Join(c.allRunning(), unready, sample.check())
}

// polls yields after each interval, until the duration has passed.
func polls(d, interval time.Duration) func(yield func() bool) {
	return func(yield func() bool) {
		for end := time.Now().Add(d); time.Now().Before(end); {
			<-time.After(min(interval, time.Until(end)))
			if !yield() {
				return
			}
		}
	}
}

// requireStable waits for balance and calls disturb. Then, for the duration, check must pass and no shard may move.
func (c *serviceCluster) requireStable(d time.Duration, disturb func(), check func() error) {
	c.t.Helper()
	c.awaitHealthy(patience, healthShards/len(c.nodes))
	owners := func() map[int]string {
		shards, err := c.leading(c.nodes).placements()
		require.NoError(c.t, err)
		out := map[int]string{}
		for _, s := range shards {
			out[s.Shard] = fmt.Sprint(s.Node, " in epoch ", s.Epoch)
		}
		return out
	}
	before := owners()
	disturb()
	for range polls(d, time.Second) {
		require.NoError(c.t, check())
		require.Equal(c.t, before, owners(), "a shard changed its owner or its epoch")
	}
}

func (c *serviceCluster) logged(text string) bool {
	return slices.ContainsFunc(c.nodes, func(m *machine) bool { return strings.Contains(m.log(), text) })
}

// diagnostics returns a function that logs the state of the cluster, and what has happened since this call.
func (c *serviceCluster) diagnostics() func() {
	from := time.Now()
	offsets := map[*machine]int{}
	for _, m := range c.nodes {
		offsets[m] = len(m.log())
	}
	return func() {
		var b strings.Builder
		show := func(m *machine, path string) {
			var body json.RawMessage
			if err := m.get(queryTimeout, path, &body); err != nil {
				body = []byte(err.Error())
			}
			fmt.Fprintf(&b, "%s %s: %s\n", m.name, path, strings.Join(strings.Fields(string(body)), " "))
		}
		for _, m := range c.nodes {
			show(m, "/readyz")
		}
		via := cmp.Or(c.balanced(0), c.nodes[0])
		show(via, "/cluster/members")
		show(via, "/cluster/replication")
		if shards, err := via.placements(); err == nil {
			fmt.Fprintf(&b, "%s shards: %v\n", via.name, shards)
		}
		failed := c.load.since(from).failed()
		fmt.Fprintf(&b, "%d failed requests, ending with:\n", len(failed))
		for _, w := range failed[max(0, len(failed)-20):] {
			fmt.Fprintf(&b, "%s shard %d through %s: %v\n", w.began.Format(time.StampMilli), w.shard, w.via, w.err)
		}
		for _, m := range c.nodes {
			lines := strings.Split(m.log()[offsets[m]:], "\n")
			if n := len(lines); n > 150 {
				lines = slices.Replace(lines, 100, n-50, fmt.Sprintf("(%d lines omitted; see -fleet.logs)", n-150))
			}
			fmt.Fprintf(&b, "log of %s:\n%s", m.name, strings.Join(lines, "\n"))
		}
		c.t.Logf("diagnostics since %s:\n%s", from.Format(time.StampMilli), &b)
	}
}
