//go:build linux

package e2e

import (
	"flag"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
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
	return buildRelease(t, tree), config
}

// buildRelease builds the drover of a tree that checkOut has returned.
func buildRelease(t *testing.T, tree string, flags ...string) string {
	binary := filepath.Join(t.TempDir(), "older")
	args := slices.Concat([]string{"build", "-o", binary}, flags, []string{"./cmd/drover"})
	build := exec.Command("go", args...)
	build.Dir, build.Stdout, build.Stderr = tree, os.Stderr, os.Stderr
	require.NoError(t, build.Run())
	return binary
}
