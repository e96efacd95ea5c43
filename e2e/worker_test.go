//go:build linux

package e2e

import (
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/seeded"
	"github.com/droverhq/drover/worker"
)

var ownerChanges = flag.Int("e2e.changes", 100_000, "how many changes of owner TestLongWorkersThroughFaults checks")

// secureWorkerFleet starts three nodes with HTTPS, and gives the workers a token for work.
func secureWorkerFleet(
	t *testing.T, set []string, shards, expect int, lease time.Duration,
) (*workerFleet, *cluster, *generation) {
	t.Helper()
	secrets, token := newGeneration(t), rand.Text()
	r := &rotation{t: t, api: &secureClient{}, volumes: map[*node]*secretVolume{}}
	r.api.use(t, secrets, secrets)
	tokens := tokensOf(secrets)
	tokens["client.tokens"] += fmt.Sprintf("allow work types=%s for %s as pollers\n", workerType, token)
	config := withWorkerType(t, "", shards, fmt.Sprintf("worker.lease = %q", lease),
		fmt.Sprint("worker.expect = ", expect), "config = { threshold = 1, max_moves = 100 }")
	c := keepers(t, set, func(n *node) {
		n.config = config
		r.mount(n, true, secrets.certificates(n), trusting(secrets), tokens, gossipKeysOf(secrets))
	})
	f := newWorkerFleet(c, shards)
	f.order.Token, f.order.CAFile = token, filepath.Join(secrets.dir, "ca.pem")
	return f, c, secrets
}

// Over HTTPS, workers with a token for work take over from one that stops, dies or pauses, and outlast the leader. No
// shard is held twice. With -e2e.bounds, all timeouts are the default ones.
func TestWorkers(t *testing.T) {
	beside(t)
	const shards = 60
	lease, set := 3*time.Second, quickNodes
	if *bounds {
		lease, set = 10*time.Second, nil
	}
	f, c, secrets := secureWorkerFleet(t, set, shards, 5, lease)

	stranger, err := worker.New(worker.Config{
		Addresses: []string{c.nodes[0].http}, CAFile: f.order.CAFile, Token: secrets.tokens["client"],
		Type: workerType, Name: "stranger",
	})
	require.NoError(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	require.ErrorContains(t, stranger.Run(ctx), "answered 403", "with the plain client token")

	stopped, killed, paused := f.start("stopped"), f.start("killed"), f.start("paused")
	f.start("w1")
	f.start("w2")
	f.awaitShares(5, 50)
	judge(t, "handover after SIGTERM", f.takeover(stopped, stopped.terminate), time.Second)
	judge(t, "takeover after SIGKILL", f.takeover(killed, killed.kill), lease*6/5)
	judge(t, "takeover after SIGSTOP", f.takeover(paused, paused.pause), lease*6/5)
	paused.resume()
	f.awaitShares(3, 100)

	leader, _ := c.leader()
	before := f.awaitHeld()
	leader.kill()
	c.leader()
	<-time.After(lease) // only the new leader's leases are left
	restarted := 0
	for shard, h := range f.awaitHeld() {
		if h.from != before[shard].from {
			restarted++
		}
	}
	t.Logf("the leader's death has stopped %d shards", restarted)
	if *bounds {
		require.Zero(t, restarted)
	}
	f.takeover(paused, paused.terminate)
	require.GreaterOrEqual(t, f.check(), 3*shards/5/2)
}

// A worker with Keep holds its shards while it is cut off and others take them. This also shows that the records reveal
// an overlap.
func TestWorkersThatKeepOverlap(t *testing.T) {
	beside(t)
	c := newCluster(t, quickNodes...)
	n := c.add("a")
	n.config = withWorkerType(t, "", 8, `worker.lease = "2s"`, "worker.expect = 2")
	n.start()
	n.awaitReady()
	f := newWorkerFleet(c, 8)
	f.linked, f.order.Keep = true, true
	cut := f.start("cut")
	f.start("other")
	f.awaitShares(2, 1)
	f.takeover(cut, cut.link.cut)
	eventually(t, "the records show an overlap", func() error {
		if len(f.report().violations) == 0 {
			return errNotYet
		}
		return nil
	})
}

// Workers keep their shards while the nodes are upgraded one by one, rolled back, upgraded again and activated.
func TestLongUpgradeWithWorkers(t *testing.T) {
	const shards = 20
	older, config := olderReplicator(t)
	config = withWorkerType(t, config, shards, "worker.expect = 2")
	c := keepers(t, append([]string{"raft.activate_after=0s"}, quick...), func(n *node) {
		n.binary, n.config = older, config
	})
	f := newWorkerFleet(c, shards)
	f.start("w1")
	f.start("w2")
	f.awaitShares(2, 1)
	for _, binary := range []string{drover, older, drover} {
		for _, n := range c.nodes {
			n.install(binary)
			f.awaitShares(2, 1)
		}
	}
	a := c.nodes[0]
	eventually(t, "it is activated", func() error { return a.do(http.MethodPost, "/cluster/upgrade", nil, nil) })
	f.awaitShares(2, 1)
	f.check()
}

// faultyFleet is a dozen worker processes, and the faults that they suffer.
type faultyFleet struct {
	*workerFleet
	c    *cluster
	live []*workerProcess
}

const faultyLease = 2500 * time.Millisecond

// some returns the indexes of up to four neighbours in live. The leader would wait for over two thirds.
func (f *faultyFleet) some() (indexes []int) {
	first := seeded.N(len(f.live))
	for i := range 2 + seeded.N(3) {
		indexes = append(indexes, (first+i)%len(f.live))
	}
	return indexes
}

// about waits for half a lease to one and a half, so a fault ends before, at or after the expiry.
func (f *faultyFleet) about() {
	<-time.After(faultyLease/2 + seeded.N(faultyLease))
}

// during applies a fault to some processes. It ends for the first about when its lease does, and for the others once
// their shards are held elsewhere.
func (f *faultyFleet) during(begin, end func(*workerProcess)) {
	var victims []*workerProcess
	for _, i := range f.some() {
		victims = append(victims, f.live[i])
		begin(f.live[i])
	}
	f.about()
	end(victims[0])
	f.awaitHeld(victims[1:]...)
	for _, p := range victims[1:] {
		end(p)
	}
}

func (f *faultyFleet) newName() string { return fmt.Sprint("w", len(f.processes)) }

// kill replaces some processes, by turns under the same name and a new one.
func (f *faultyFleet) kill() {
	for _, i := range f.some() {
		f.live[i].kill()
		f.live[i] = f.start([]string{f.live[i].names[0], f.newName()}[i%2])
	}
}

func (f *faultyFleet) pause() { f.during((*workerProcess).pause, (*workerProcess).resume) }

func (f *faultyFleet) partition() {
	f.during(func(p *workerProcess) { p.link.cut() }, func(p *workerProcess) { p.link.heal() })
}

// slowReplies delays replies by almost the time after which a call is abandoned, and then withholds them. The leader
// still gets calls, and goes on renewing leases that the workers never hear of.
func (f *faultyFleet) slowReplies() {
	for _, p := range f.live {
		p.link.delay.Store(int64(faultyLease / 10))
	}
	f.partition()
	for _, i := range f.some() {
		f.live[i].link.holdReplies.Store(true)
	}
	f.about()
	for _, p := range f.live {
		p.link.heal()
	}
}

// killLeader cuts workers off at the same time, so the next leader must honour leases that it has not granted.
func (f *faultyFleet) killLeader() {
	leader, _ := f.c.leader()
	leader.kill()
	f.partition()
	leader.start()
	leader.awaitReady()
}

// pauseLeader resumes a deposed leader, which finds calls in its sockets.
func (f *faultyFleet) pauseLeader() {
	leader, _ := f.c.leader()
	leader.pause()
	f.kill()
	f.c.leader()
	f.about()
	leader.resume()
	leader.awaitReady()
}

func (f *faultyFleet) restartNodes() {
	for _, n := range f.nodes {
		n.kill()
	}
	f.kill()
	for _, n := range f.nodes {
		n.start()
	}
	for _, n := range f.nodes {
		n.awaitReady()
	}
}

// deployStableNames replaces every process. By turns, the old one ends first, or the new one displaces it.
func (f *faultyFleet) deployStableNames() {
	for i, old := range f.live {
		if i%2 == 0 {
			old.terminate()
		}
		f.live[i] = f.start(old.names[0]).awaitJoined()
		require.Equal(f.t, i%2*exitReplaced, old.awaitEnd(), "exit code of %s", old.name)
	}
}

func (f *faultyFleet) deployNewNames() {
	for i, old := range f.live {
		f.live[i] = f.start(f.newName()).awaitJoined()
		old.signal(syscall.SIGTERM)
		if i%3 == 0 { // while it hands off
			<-time.After(seeded.N(100 * time.Millisecond))
			syscall.Kill(old.cmd.Process.Pid, syscall.SIGKILL)
		}
		old.awaitEnd()
	}
}

// No shard is held twice, and each gets a worker again, whatever happens to workers, nodes and the network.
// Each round has every fault once. A fault begins while shards still move after the one before.
func TestLongWorkersThroughFaults(t *testing.T) {
	const shards, workers, minRounds = 4000, 12, 3
	config := withWorkerType(t, "", shards, fmt.Sprintf("worker.lease = %q", faultyLease),
		fmt.Sprint("worker.expect = ", workers), "config.max_moves = 200")
	c := keepers(t, quickNodes, func(n *node) { n.config = config })
	f := &faultyFleet{workerFleet: newWorkerFleet(c, shards), c: c}
	f.linked = true
	for range workers {
		f.live = append(f.live, f.start(f.newName()))
	}
	f.awaitShares(workers, 50)
	type fault struct {
		name  string
		apply func()
	}
	faults := []fault{
		{"kills", f.kill}, {"pauses", f.pause}, {"a partition", f.partition}, {"slow replies", f.slowReplies},
		{"a killed leader", f.killLeader}, {"a paused leader", f.pauseLeader}, {"all nodes restart", f.restartNodes},
		{"a deploy with stable names", f.deployStableNames}, {"a deploy with new names", f.deployNewNames},
	}
	for round := 0; f.check() < *ownerChanges || round < minRounds; round++ {
		for _, i := range seeded.Perm(len(faults)) {
			began := machineTime()
			faults[i].apply()
			for _, p := range f.live {
				p.awaitJoined()
			}
			f.awaitHeld()
			t.Logf("%s, at %s for %s", faults[i].name, began.Round(time.Millisecond),
				(machineTime() - began).Round(time.Millisecond))
		}
	}
	f.awaitShares(workers, 50)
	f.check()
	require.False(t, slices.ContainsFunc(f.live, func(p *workerProcess) bool { return !p.running() }))
}
