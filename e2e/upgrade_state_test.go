//go:build linux

package e2e

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/strategies"
)

// A cluster without standbys is upgraded node by node under load. Its shards get standbys meanwhile, and then outlive
// a node.
func TestUpgradeWithState(t *testing.T) {
	beside(t)
	older := olderRelease(t)
	c := keepers(t, slices.Concat(quick, []string{"raft.activate_after=0s"}), func(n *node) { n.binary = older })
	a := c.nodes[0]
	l := startKeptLoad(t, c.nodes...)
	l.progress(200)
	a.install(drover)
	l.progress(100)
	a.install(older) // the way back is open
	for _, n := range c.nodes {
		l.progress(100)
		n.set = append(n.set, "type.counter.standby=1", "type.kv.standby=1")
		n.install(drover)
	}
	eventually(t, "it is activated", func() error { return a.do(http.MethodPost, "/cluster/upgrade", nil, nil) })
	a.awaitStandbys()
	a.kill()
	c.nodes[1].awaitWithout(a)
	l.progress(100)
	l.end()
}

// Each archive has the data_dir of a lone node a, as a release left it at a kill -9. Counter user-i has the value i+1,
// and kv user-i the document i, for 200 ids. All of that opens, splits, and moves to a node that joins.
func TestReleasedState(t *testing.T) {
	beside(t)
	archives, err := filepath.Glob("testdata/state/*.tar.gz")
	require.NoError(t, err)
	require.NotEmpty(t, archives)
	for _, archive := range archives {
		old, c := t.TempDir(), newCluster(t, quick...)
		require.NoError(t, unpack(archive, old))
		a, b := c.add("a"), c.add("b")
		require.NoError(t, os.Rename(filepath.Join(old, "data"), a.data()))
		for _, n := range c.nodes {
			n.config = keepingConfig(t, "embedded")
			n.start()
			n.awaitReady()
		}
		a.awaitVersion()
		a.awaitDefaultStrategies()
		require.NoError(t, a.command("cluster", "reshard", "counter", "--wait", "80s"))
		require.NoError(t, a.command("cluster", "drain", "a"))
		b.awaitWithout(a)
		for i := range 200 {
			id := fmt.Sprint("user-", i)
			require.EqualValues(t, i+1, b.valueOf(id))
			var got struct{ Version, Doc int }
			b.must(http.MethodPost, "/entities/kv/"+id, []byte(`{"get":true}`), &got)
			require.Equal(t, [2]int{1, i}, [2]int{got.Version, got.Doc})
		}
	}
}

// awaitDefaultStrategies waits until each type runs this release's built-in module, with the limits of the files.
func (n *node) awaitDefaultStrategies() {
	eventually(n.c.t, "the strategies are those of this release", func() error {
		var v struct {
			Strategies []struct {
				Source, Digest string
				Drift          []struct{ Differs []string }
			}
		}
		if err := n.get("/cluster/strategies", &v); err != nil || len(v.Strategies) == 0 {
			return cmp.Or(err, errNotYet)
		}
		for _, s := range v.Strategies {
			_, digest, _ := strategies.Builtin(strings.TrimPrefix(s.Source, "builtin:"))
			if s.Digest != "sha256:"+digest {
				return fmt.Errorf("a type has %+v", s)
			}
			for _, d := range s.Drift {
				if !slices.Equal(d.Differs, []string{"config"}) { // the test's file has other settings
					return fmt.Errorf("a type has %+v", s)
				}
			}
		}
		return nil
	})
}
