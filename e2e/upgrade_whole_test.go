//go:build linux

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

const (
	upgradeBegins = "upgrading a cluster that was stopped whole"
	upgradeStep   = "back them up, and start them all on the new release"
)

// firstRelease returns three stopped nodes with the data of cluster version 1: see releasedData.
func firstRelease(t *testing.T) *cluster {
	old := t.TempDir()
	require.NoError(t, unpack(releasedData+"/37c307f.tar.gz", old))
	c := newCluster(t, "raft.bootstrap_expect=3", "raft.activate_after=0s")
	for _, name := range []string{"a", "b", "c"} {
		require.NoError(t, os.Rename(filepath.Join(old, "data-"+name), c.add(name).data()))
	}
	return c
}

func startAll(nodes ...*node) {
	for _, n := range nodes {
		n.start()
	}
	for _, n := range nodes {
		n.awaitReady()
	}
}

// awaitVersion waits until a node has learned that the newest version is active.
func (n *node) awaitVersion() {
	n.c.t.Helper()
	eventually(n.c.t, n.name+" runs under the newest version", func() error {
		if v := n.metric("drover_active_version"); v != protocol.Version {
			return fmt.Errorf("it has version %v", v)
		}
		return nil
	})
}

// checkFirstRelease checks that a node of firstRelease serves, and still knows a pin.
func (n *node) checkFirstRelease() {
	eventually(n.c.t, "an entity answers", func() error { _, err := n.addTo("user-1", 1); return err })
	var why struct{ Pinned string }
	require.NoError(n.c.t, n.get("/cluster/shards/counter/7/explain", &why))
	require.Equal(n.c.t, "b", why.Pinned)
}

// All nodes are killed as the leader proposes the upgrade. The next leader finishes it.
func TestWholeUpgradeThroughAKill(t *testing.T) {
	beside(t)
	c := firstRelease(t)
	for _, n := range c.nodes {
		n.start()
	}
	require.Eventually(t, func() bool {
		return slices.ContainsFunc(c.nodes, func(n *node) bool { return strings.Contains(n.log(), upgradeBegins) })
	}, 2*time.Minute, time.Millisecond)
	for _, n := range c.nodes {
		n.kill()
	}
	startAll(c.nodes...)
	for _, n := range c.nodes {
		n.awaitVersion()
		n.checkFirstRelease()
	}
}

// A majority upgrades the cluster, and the missing node joins later with its old data. While any node of an older
// release is running, the leader exits instead.
func TestWholeUpgradeWithAMissingNode(t *testing.T) {
	beside(t)
	c := firstRelease(t)
	a, b, late := c.nodes[0], c.nodes[1], c.nodes[2]
	older := c.add("d", `roles=["compute"]`)
	older.binary = olderRelease(t)
	a.start()
	older.start()
	a.awaitMembers(map[string]string{"a": "joining", "d": "up"})
	b.start()
	eventually(t, "the leader exits", func() error {
		if a.running() && b.running() {
			return errNotYet
		}
		return nil
	})
	leader := a
	if a.running() {
		leader = b
	}
	require.Equal(t, 2, leader.awaitEnd(), "systemd must not restart it")
	require.Contains(t, leader.log(), "the cluster's version is 1, and an older release is still running on: d")
	require.Contains(t, leader.log(), upgradeStep)
	require.NotContains(t, a.log()+b.log(), upgradeBegins)
	for _, n := range c.live() {
		n.kill()
	}

	startAll(a, b)
	a.awaitVersion()
	a.checkFirstRelease()
	startAll(late)
	late.awaitVersion()
	late.checkFirstRelease()
}

// A cluster of a release before v0.10.0 is killed under load, and started whole. Before that, one node is upgraded by
// mistake, and goes back.
func TestLongUpgradeWhole(t *testing.T) {
	if *released == "" {
		t.Skip("no -e2e.released")
	}
	older, config := olderReplicator(t)
	set := []string{"type.counter.standby=1", "type.kv.standby=1"}
	c := keepers(t, set, func(n *node) { n.binary, n.config = older, config })
	a := c.nodes[0]
	readBack := a.weigh(4 << 20)
	a.awaitStandbys()
	kept := startKeptLoad(t, c.nodes...)
	kept.progress(100)
	c.nodes[2].installByMistake()
	kept.progress(100)
	for _, n := range c.nodes {
		n.kill()
		n.binary = drover
	}
	startAll(c.nodes...)
	a.awaitVersion()
	kept.progress(100)
	kept.end()
	readBack(a)
}

// The previous release accepts this release's connections while its own version is not active yet. Each node is
// upgraded too early, and goes back. After the activation, the same step works.
func TestLongUpgradeBeforeActivation(t *testing.T) {
	if *released == "" {
		t.Skip("no -e2e.released")
	}
	const tooOld = protocol.OldestPeer - 1
	older, config := olderReplicator(t)
	founder := buildRelease(t, checkOut(t, *released), "-ldflags", heldAt(tooOld))
	c := keepers(t, []string{"raft.activate_after=0s"}, func(n *node) { n.binary, n.config = founder, config })
	a := c.nodes[0]
	serves := func(n *node) {
		eventually(t, "an entity answers", func() error { _, err := n.addTo("user-1", 1); return err })
	}
	for _, n := range c.nodes {
		n.install(older)
	}
	for _, n := range c.nodes {
		n.installByMistake()
		serves(n)
		require.EqualValues(t, tooOld, n.metric("drover_active_version"))
	}
	eventually(t, "it is activated", func() error { return a.command("cluster", "upgrade", "--activate") })
	a.install(drover)
	serves(a)
}

// installByMistake upgrades a node that must then exit with the upgrade step, and puts its release back.
func (n *node) installByMistake() {
	n.c.t.Helper()
	older := n.binary
	n.terminate()
	n.binary = drover
	n.start()
	require.Equal(n.c.t, 2, n.awaitEnd())
	require.Contains(n.c.t, n.log(), upgradeStep)
	n.binary = older
	startAll(n)
}
