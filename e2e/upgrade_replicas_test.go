//go:build linux

package e2e

import (
	"flag"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
)

var releasedBinary = flag.String("e2e.released-binary", "", "the absolute path of the binary of -e2e.released, which "+
	"the tests then run instead of building it")

// A cluster with two standbys is upgraded node by node under load. Until the activation every node can go back, even
// after kill -9.
func TestLongUpgradeWithReplicas(t *testing.T) {
	older, config := olderReplicator(t)
	set := slices.Concat(production, []string{"raft.activate_after=0s"})
	c := keepers(t, set, func(n *node) { n.binary, n.config = older, config })
	a := c.nodes[0]
	readBack := a.weigh(4 << 20)
	a.awaitReplicas()
	kept := impatient.start(t, c.nodes...)
	inTurn := func(do func(*node)) {
		for _, n := range c.nodes {
			kept.awaitWrites()
			do(n)
			a.awaitReplicas()
		}
	}
	crashInto := func(binary string) func(*node) {
		return func(n *node) {
			n.kill()
			n.binary = binary
			began := time.Now()
			n.start()
			eventually(t, "it serves HTTP", func() error { return n.get("/healthz", nil) })
			serves := time.Since(began)
			n.awaitReady()
			t.Logf("node %s: serves after %s, ready after %s", n.name, serves.Round(time.Millisecond),
				time.Since(began).Round(time.Millisecond))
		}
	}
	inTurn(func(n *node) { n.install(drover) })
	inTurn(crashInto(older))
	inTurn(func(n *node) { n.install(drover) })
	eventually(t, "it is activated", func() error { return a.do(http.MethodPost, "/cluster/upgrade", nil, nil) })
	var v upgradeView
	a.must(http.MethodGet, "/cluster/upgrade", nil, &v)
	require.EqualValues(t, protocol.Newest, v.Active)
	inTurn(crashInto(drover))
	kept.awaitWrites()
	kept.end()
	readBack(a)
}

// A cluster with one replica of each shard is upgraded node by node under load, by the steps of the upgrade notes. With
// the activation it gets the default replicas, and then survives the loss of a disk.
func TestLongUpgradeToDefaults(t *testing.T) {
	require.NotEmpty(t, *released, "it needs the files of a release: set -e2e.released")
	older, _ := olderReplicator(t)
	tree := checkOut(t, *released)
	for _, file := range []string{"node.toml", "plugins-examples/project/all/node.toml"} {
		t.Run(file, func(t *testing.T) {
			config := keepingConfigFrom(t, filepath.Join(tree, file), "embedded")
			set := []string{"raft.activate_after=0s", "type.counter.strategy=builtin:leastshard"}
			c := keepers(t, set, func(n *node) { n.binary, n.config = older, config })
			a := c.nodes[0]
			readBack := a.weigh(4 << 20)
			kept := startKeptLoad(t, c.nodes...)
			replicas := regexp.MustCompile(`(?m)^(standby = 0|min_replicas = 1).*\n`)
			edited := filepath.Join(t.TempDir(), "node.toml")
			require.NoError(t, os.WriteFile(edited, []byte(replicas.ReplaceAllString(readWhole(t, config), "")), 0o600))
			for _, binary := range []string{drover, older, drover} {
				for _, n := range c.nodes {
					kept.progress(100)
					n.config = edited
					n.install(binary)
				}
			}
			eventually(t, "it is activated", func() error { return a.command("cluster", "upgrade", "--activate") })
			a.awaitReplicas()
			c.nodes[1].kill()
			require.NoError(t, os.RemoveAll(c.nodes[1].data()))
			c.nodes[1].start()
			a.awaitReplicas()
			kept.progress(100)
			kept.end()
			readBack(a)
		})
	}
}

// olderReplicator returns the binary and the configuration of -e2e.released, or else of this tree held back.
func olderReplicator(t *testing.T) (binary, config string) {
	if *released == "" {
		require.Empty(t, *releasedBinary, "-e2e.released-binary needs -e2e.released, for that release's node.toml")
		return olderRelease(t), keepingConfig(t, "embedded")
	}
	tree := checkOut(t, *released)
	config = keepingConfigFrom(t, filepath.Join(tree, "node.toml"), "embedded")
	if *releasedBinary != "" {
		return *releasedBinary, config
	}
	binary = filepath.Join(tree, "older")
	build := exec.Command("go", "build", "-o", binary, "./cmd/drover")
	build.Dir, build.Stdout, build.Stderr = tree, os.Stderr, os.Stderr
	require.NoError(t, build.Run())
	return binary, config
}
