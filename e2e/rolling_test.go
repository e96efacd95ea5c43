//go:build linux

package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

// steadyLoad writes documents at a fixed rate, without retries or idempotency keys: any failed request fails the test.
// Like a load balancer, it sends nothing to a node from just before its shutdown until it is ready again.
type steadyLoad struct {
	c       *cluster
	inUse   []sync.RWMutex // by node; locked while the node is out of rotation
	began   time.Time
	stop    atomic.Bool
	wg      sync.WaitGroup
	written atomic.Int64
	took    [][]time.Duration // by writer
}

const (
	steadyEvery = 50 * time.Millisecond // between one writer's requests
	steadyDocs  = 4                     // of each writer
)

func steadyPath(writer, n int) string {
	return fmt.Sprintf("/entities/kv/w%d-%d", writer, n%steadyDocs)
}

func startSteadyLoad(c *cluster, perSecond int) *steadyLoad {
	writers := perSecond / int(time.Second/steadyEvery)
	l := &steadyLoad{
		c: c, inUse: make([]sync.RWMutex, len(c.nodes)), began: time.Now(), took: make([][]time.Duration, writers),
	}
	for w := range writers {
		l.wg.Go(func() { l.write(w) })
	}
	c.t.Cleanup(func() { l.stop.Store(true); l.wg.Wait() })
	return l
}

func (l *steadyLoad) write(w int) {
	for n := 0; !l.stop.Load(); n++ {
		due := time.Duration(n)*steadyEvery + time.Duration(w)*steadyEvery/time.Duration(len(l.took))
		<-time.After(due - time.Since(l.began))
		via := (w + n) % len(l.inUse)
		for !l.inUse[via].TryRLock() {
			via = (via + 1) % len(l.inUse)
		}
		var got struct{ Version int }
		body, sent := fmt.Appendf(nil, `{"put":"%d%s"}`, n, strings.Repeat(".", 100)), time.Now()
		err := l.c.nodes[via].do(http.MethodPost, steadyPath(w, n), body, &got)
		l.inUse[via].RUnlock()
		if err != nil || got.Version != n/steadyDocs+1 {
			l.c.t.Errorf("%s: write %d of writer %d through node %s has version %d after %s: %v",
				time.Now().Format(time.StampMilli), n, w, l.c.nodes[via].name, got.Version, time.Since(sent), err)
			return
		}
		l.took[w] = append(l.took[w], time.Since(sent))
		l.written.Add(1)
	}
}

// progress waits for ten more writes per writer.
func (l *steadyLoad) progress() {
	l.c.t.Helper()
	want := l.written.Load() + 10*int64(len(l.took))
	eventually(l.c.t, "writes are acknowledged", func() error {
		if l.written.Load() < want && !l.c.t.Failed() {
			return errNotYet
		}
		return nil
	})
}

// restartAll restarts one node after the other, and waits only for /readyz. before runs ahead of each shutdown.
func (l *steadyLoad) restartAll(before func(*node)) {
	l.c.t.Helper()
	l.progress()
	for i, n := range l.c.nodes {
		before(n)
		l.inUse[i].Lock()
		began := time.Now()
		n.terminate()
		down := time.Since(began)
		n.start()
		n.awaitReady()
		l.inUse[i].Unlock()
		l.c.t.Logf("node %s: shut down after %s, ready after %s", n.name, down.Round(time.Millisecond),
			time.Since(began).Round(time.Millisecond))
	}
	l.progress()
}

// end stops the writers, and checks the version of every document.
func (l *steadyLoad) end() {
	t := l.c.t
	t.Helper()
	l.stop.Store(true)
	l.wg.Wait()
	require.False(t, t.Failed(), "requests have failed")
	all := slices.Sorted(slices.Values(slices.Concat(l.took...)))
	t.Logf("%d writes, %.0f a second: median %s, p99 %s, longest %s", len(all),
		float64(len(all))/time.Since(l.began).Seconds(), all[len(all)/2], all[len(all)*99/100], all[len(all)-1])
	for w, its := range l.took {
		for n := max(len(its)-steadyDocs, 0); n < len(its); n++ {
			var got struct{ Version int }
			l.c.nodes[0].must(http.MethodPost, steadyPath(w, n), []byte(`{"get":true}`), &got)
			require.Equal(t, n/steadyDocs+1, got.Version)
		}
	}
}

// A rolling restart under load fails no request, and the nodes catch up instead of copying their replicas again.
func TestRollingRestart(t *testing.T) {
	beside(t)
	rollingRestart(t, append(slices.Clone(calm), "type.kv.shards=16"), 16<<20, 100)
}

// The same with the default timeouts, 1 GiB of data and 2 000 writes a second.
func TestLongRollingRestart(t *testing.T) { rollingRestart(t, nil, 1<<30, 2000) }

func rollingRestart(t *testing.T, set []string, size, perSecond int) {
	c := keepers(t, slices.Concat(set, production, []string{"type.kv.max_entities=1000"}), nil)
	a := c.nodes[0]
	readBack := a.weigh(size)
	a.awaitReplicas()

	// This class carries both snapshots and the records of a catch-up. A restart resets the counter.
	received := func(n *node) float64 { return n.metric("drover_transport_bytes_received_total", `class="snapshots"`) }
	copied := 0.0
	for _, n := range c.nodes {
		copied -= received(n)
	}
	l := startSteadyLoad(c, perSecond)
	l.restartAll(func(n *node) { copied += received(n) })
	a.awaitReplicas()
	l.end()
	for _, n := range c.nodes {
		copied += received(n)
	}
	t.Logf("copied %.2f MiB, %.2f %% of the data", copied/(1<<20), 100*copied/float64(size))
	require.Positive(t, copied, "the metric does not count the catch-up")
	require.Less(t, copied, 0.05*float64(size))
	readBack(a)
}

// One restart raises standby and min_replicas. The node is not ready while the second standby, on another node, is
// missing: stopping the owner next would block the shard.
func TestReadinessWaitsForShardsAtMinReplicas(t *testing.T) {
	beside(t)
	set := append(slices.Clone(calm), "type.kv.standby=1", "type.kv.shards=1")
	c := keepers(t, set, func(n *node) { n.faulty = true })
	c.nodes[0].must(http.MethodPost, "/entities/kv/x", []byte(`{"put":1}`), nil)
	c.nodes[0].awaitStandbys()
	var m shardMap
	c.nodes[0].must(http.MethodGet, "/cluster/shards?type=kv", nil, &m)
	owner, standby := c.node(m.Shards[0].Node), c.node(m.Shards[0].Standby)
	third := c.nodes[slices.IndexFunc(c.nodes, func(n *node) bool { return n != owner && n != standby })]
	require.NoError(t, third.fault("partition class=snapshots"))

	standby.set = []string{"type.kv.standby=2", "type.kv.min_replicas=2"}
	standby.terminate()
	standby.start()
	eventually(t, "it waits for the third replica", func() error {
		err := standby.get("/readyz", nil)
		require.Error(t, err, "the node is ready")
		if p := (*problem)(nil); errors.As(err, &p) && strings.Contains(p.Raw, "1 shard is at min_replicas") {
			return nil
		}
		return err
	})
	require.NoError(t, third.fault("heal"))
	standby.awaitReady()
}

// A cluster with one standby and min_replicas = 1 is upgraded node by node under load, with or without a second
// standby. After the activation, a rolling restart to two standbys and min_replicas = 2 fails no request, and the
// cluster survives a pair of faults.
func TestLongUpgradeToMinReplicas(t *testing.T) {
	older, config := olderReplicator(t)
	for _, step := range []string{"standby=1", "standby=2"} {
		t.Run(step, func(t *testing.T) { upgradeToMinReplicas(t, older, config, step) })
	}
}

func upgradeToMinReplicas(t *testing.T, older, config, step string) {
	set := []string{
		"type.counter.standby=1", "type.kv.standby=1", "type.counter.min_replicas=1", "type.kv.min_replicas=1",
		"raft.activate_after=0s",
	}
	c := keepers(t, set, func(n *node) { n.binary, n.config = older, config })
	a, b, last := c.nodes[0], c.nodes[1], c.nodes[2]
	readBack := a.weigh(16 << 20)
	kept := impatient.start(t, c.nodes...)
	for _, n := range c.nodes {
		kept.awaitWrites()
		n.awaitStandbys()
		n.set = []string{"type.counter." + step, "type.kv." + step}
		n.install(drover)
	}
	kept.awaitWrites()
	a.awaitStandbys()
	if step == "standby=2" {
		a.awaitReplicas()
	}

	steady := startSteadyLoad(c, 200)
	steady.progress()
	eventually(t, "it is activated", func() error { return a.do(http.MethodPost, "/cluster/upgrade", nil, nil) })
	var v upgradeView
	a.must(http.MethodGet, "/cluster/upgrade", nil, &v)
	require.Equal(t, protocol.Version, v.Active)
	steady.restartAll(func(n *node) { n.set = production })
	a.awaitReplicas()
	steady.end()

	b.pause()
	<-time.After(3 * time.Second)
	last.kill()
	last.loseDisk()
	b.resume()
	kept.awaitWrites()
	kept.end()
	// The load touches only some shards, and readBack does not retry. The others are blocked until b has caught up.
	a.awaitShards("each shard is in sync on the two nodes that are left", func(s shardRow) bool {
		set := append([]string{s.Node}, s.Standbys...)
		return s.State == "homed" && slices.Contains(set, a.name) && slices.Contains(set, b.name) &&
			!slices.Contains(set, last.name)
	})
	readBack(a)
}
