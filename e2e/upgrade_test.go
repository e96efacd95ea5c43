//go:build linux

package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

// heldBack has the linker flags of a build that reads no version after the oldest that a cluster runs under.
var heldBack = heldAt(protocol.OldestPeer)

// heldAt returns the linker flags of a build that reads no later version.
func heldAt(version int) string {
	return fmt.Sprint(noDWARF, " -X github.com/droverhq/drover/internal/protocol.newest=", version)
}

// olderRelease builds this tree with heldBack.
func olderRelease(t *testing.T) string {
	t.Helper()
	out := filepath.Join(t.TempDir(), "older")
	build := exec.Command("go", "build", "-ldflags", heldBack, "-o", out, "github.com/droverhq/drover/cmd/node")
	build.Stdout, build.Stderr = os.Stderr, os.Stderr
	require.NoError(t, build.Run())
	return out
}

// upgradeView is GET /cluster/upgrade.
type upgradeView struct {
	Active   int
	Next     *int
	Due      *string
	WaitsFor []struct{ Node, Why string }
	Nodes    []struct {
		Name  string
		Reads int
	}
}

// install ends a node in order and starts it with another release.
func (n *node) install(binary string) {
	n.c.t.Helper()
	n.terminate()
	n.binary = binary
	n.start()
	n.awaitReady()
}

// reads says nothing once the nodes' releases read these versions, as through knows them.
func reads(through *node, want map[string]int) error {
	var v upgradeView
	if err := through.get("/cluster/upgrade", &v); err != nil {
		return err
	}
	if len(v.Nodes) != len(want) {
		return fmt.Errorf("there are %v", v.Nodes)
	}
	for _, n := range v.Nodes {
		if want[n.Name] != n.Reads {
			return fmt.Errorf("%s reads %d", n.Name, n.Reads)
		}
	}
	return nil
}

// Two releases run in one cluster, each as leader and as follower, while nodes are upgraded one by one and go back.
// Nothing that the older one can't read is written before an operator, with all nodes upgraded, activates the next
// version; then the older release is refused, and says why.
func TestUpgradeNodeByNode(t *testing.T) {
	beside(t)
	const old, newest = protocol.OldestPeer, protocol.Version
	older, newer := olderRelease(t), drover
	c := newCluster(t, append([]string{"raft.activate_after=0s"}, quick...)...)
	for _, name := range []string{"a", "b", "c"} {
		c.add(name).binary = older
	}
	for _, n := range c.nodes {
		n.start()
	}
	for _, n := range c.nodes {
		n.awaitReady()
	}
	a, b, third := c.nodes[0], c.nodes[1], c.nodes[2]
	l := startLoad(t, 6, ids("upgraded", 24), a, b, third)
	l.progress(100)

	a.install(newer)
	eventually(t, "a is upgraded",
		func() error { return reads(b, map[string]int{"a": newest, "b": old, "c": old}) })
	l.progress(100)
	b.install(newer)
	eventually(t, "b is upgraded",
		func() error { return reads(third, map[string]int{"a": newest, "b": newest, "c": old}) })
	for _, through := range []*node{a, third} { // who leads may be of either release
		err := through.do(http.MethodPost, "/cluster/upgrade", nil, nil)
		p, ok := errors.AsType[*problem](err)
		require.True(t, ok, "activated while c runs the older release: %v", err)
		require.Equal(t, http.StatusConflict, p.Status, p.Detail)
	}

	// Back, and once more: each of them may lead meanwhile.
	for _, n := range []*node{a, b} {
		n.install(older)
		l.progress(50)
	}
	eventually(t, "all run the older release",
		func() error { return reads(third, map[string]int{"a": old, "b": old, "c": old}) })
	for _, n := range []*node{third, b, a} {
		n.install(newer)
		l.progress(50)
	}
	eventually(t, "all run the newer release",
		func() error { return reads(a, map[string]int{"a": newest, "b": newest, "c": newest}) })
	var v upgradeView
	a.must(http.MethodGet, "/cluster/upgrade", nil, &v)
	require.Equal(t, old, v.Active)
	require.Empty(t, v.WaitsFor)
	require.Nil(t, v.Due)

	// One that comes with the older release holds it up, and no more once it has ended in order.
	spare := c.add("e")
	spare.binary = older
	spare.start()
	spare.awaitReady()
	eventually(t, "the activation waits for e", func() error {
		err := a.do(http.MethodPost, "/cluster/upgrade", nil, nil)
		if p, ok := errors.AsType[*problem](err); !ok ||
			!strings.Contains(p.Detail, fmt.Sprint("node e, which reads up to version ", old)) {
			return fmt.Errorf("it answers %w", err)
		}
		return nil
	})
	spare.terminate()

	eventually(t, "it is activated", func() error { return a.do(http.MethodPost, "/cluster/upgrade", nil, nil) })
	for _, n := range []*node{a, b, third} {
		eventually(t, n.name+" has heard of it", func() error {
			if v := n.metric("drover_active_version"); v != newest {
				return fmt.Errorf("it has version %v", v)
			}
			return nil
		})
	}
	l.progress(100)

	// The older release can't run here any more, on its old data or on none.
	third.terminate()
	third.binary = older
	third.start()
	require.NotZero(t, third.awaitEnd())
	// Whichever refusal it meets first.
	require.Regexp(t, fmt.Sprintf("this build reads 1 to %d; run the release that wrote it, or a later one|"+
		"this node reads versions %[1]d to %[1]d: install a release that reads version %d", old, newest), third.log())
	stranger := c.add("d")
	stranger.binary = older
	for _, n := range []*node{stranger, spare} {
		n.start()
		require.NotZero(t, n.awaitEnd())
		require.Contains(t, n.log(),
			fmt.Sprintf("the cluster's version is %d, and this node reads versions %d to %[2]d", newest, old))
	}

	third.binary = newer
	third.start()
	third.awaitReady()
	l.end(a)
	c.leader()
}

// The lease TTL of a running cluster is changed by a command, and a node whose file says otherwise tells so.
func TestSetLeaseTTL(t *testing.T) {
	c := newCluster(t, quick...)
	nodes := c.start("a", "b")
	a, b := nodes[0], nodes[1]
	l := startLoad(t, 4, ids("ttl", 12), a, b)
	out, code := b.cli("cluster", "set", "lease_ttl", "8s")
	require.Zero(t, code, out)
	eventually(t, "all know the new TTL", func() error {
		out, _ := a.cli("cluster", "set")
		for _, want := range []string{"lease_ttl  8s", "a: 2s, b: 2s"} {
			if !strings.Contains(out, want) {
				return errors.New(out)
			}
		}
		return nil
	})
	eventually(t, "b tells that its file differs", func() error {
		if !strings.Contains(b.log(), "drover cluster set lease_ttl 2s") {
			return errNotYet
		}
		return nil
	})
	out, code = a.cli("cluster", "set", "lease_ttl", "400ms")
	require.NotZero(t, code)
	require.Contains(t, out, "must be longer than raft.heartbeat_timeout")
	out, code = a.cli("cluster", "set", "settle", "1s")
	require.NotZero(t, code)
	require.Contains(t, out, "lease_ttl")

	// It is the cluster's, and outlives the restart of all.
	l.progress(100)
	out, code = a.cli("cluster", "set", "lease_ttl", "1s")
	require.Zero(t, code, out)
	l.progress(100)
	l.end(a)
	l.unfailing()
	for _, n := range nodes {
		n.terminate()
	}
	for _, n := range nodes {
		n.start()
	}
	for _, n := range nodes {
		n.awaitReady()
	}
	eventually(t, "the TTL is still there", func() error {
		if out, _ := a.cli("cluster", "set"); !strings.Contains(out, "lease_ttl  1s") {
			return errors.New(out)
		}
		return nil
	})
}
