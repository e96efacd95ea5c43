//go:build linux

package e2e

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// alike defines nodes from one template: all join all.
func (c *cluster) alike(names ...string) (nodes []*node) {
	var all []string
	for _, name := range names {
		n := c.add(name)
		nodes, all = append(nodes, n), append(all, n.gossip)
	}
	for _, n := range nodes {
		n.join = all
	}
	return nodes
}

// oneCluster waits until nodes are ready, and see to it that they belong to one cluster.
func oneCluster(t *testing.T, nodes ...*node) (id string) {
	t.Helper()
	ids := map[string]bool{}
	for _, n := range nodes {
		n.awaitReady()
		id = n.awaitClusterID()
		ids[id] = true
	}
	require.Len(t, ids, 1, "clusters")
	return id
}

// The first by name, which asks the others, crashes once it has promised, accepted or decided, and comes back; one
// more coordinator starts at the same moment.
func TestFounderCrashes(t *testing.T) {
	beside(t)
	for name, said := range map[string]string{
		"promised": `"promised"`,
		"accepted": `"address"`,
		"decided":  `"decided": true`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, append(quick, "raft.bootstrap_expect=3")...)
			nodes := c.alike("a", "b", "c", "d")
			for _, n := range nodes[:3] {
				n.start()
			}
			eventually(t, "a has "+name, func() error {
				b, err := os.ReadFile(filepath.Join(nodes[0].data(), "founding.json"))
				if err == nil && !strings.Contains(string(b), said) {
					err = errNotYet
				}
				return err
			})
			nodes[3].start()
			nodes[0].kill()
			nodes[0].start()
			oneCluster(t, nodes...)
			v, err := nodes[3].addTo("one", 3)
			require.NoError(t, err)
			require.EqualValues(t, 3, v)
		})
	}
}

// The first node has no join list, crashes, and is started again at once with an empty disk: the others find it
// before it founds a second cluster. A second or so decides that: it is no test for a machine that is overloaded.
func TestLongFirstNodeWithoutDisk(t *testing.T) {
	c := newCluster(t) // as shipped: what is quicker would be easier
	nodes := c.start("a", "b", "c")
	eventually(t, "there are three voters", func() error {
		all, err := nodes[1].members()
		for _, m := range all {
			if !m.Voter {
				err = errors.Join(err, errNotYet)
			}
		}
		if len(all) < 3 {
			return errNotYet
		}
		return err
	})
	id := oneCluster(t, nodes...)
	nodes[0].kill()
	require.NoError(t, os.RemoveAll(nodes[0].data()))
	nodes[0].start()
	require.Equal(t, id, oneCluster(t, nodes...))
	require.Equal(t, 1, strings.Count(nodes[0].log(), "cluster bootstrapped"), "the first one, alone")
}

// Nodes that name one another, and not themselves, with the shipped bootstrap_expect: nobody founds a cluster, and
// the command line says why.
func TestWhyThereIsNoLeader(t *testing.T) {
	beside(t)
	c := newCluster(t, quick...)
	a, b := c.add("a"), c.add("b")
	a.join, b.join = []string{b.gossip}, []string{a.gossip}
	a.start()
	b.start()
	eventually(t, "the client hears why", func() error {
		out, code := a.cli("cluster", "leader")
		says := strings.Contains(out, "waits for another to do it")
		if code == 0 || !says || !strings.Contains(out, "set raft.bootstrap_expect") {
			return errors.New(out)
		}
		return nil
	})
	var p *problem
	require.ErrorAs(t, a.do(http.MethodGet, "/readyz", nil, nil), &p)
}
