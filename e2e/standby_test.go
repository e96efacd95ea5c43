//go:build linux

package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/testkit/seeded"
	"github.com/droverhq/drover/sharding"
)

var withStandbys = slices.Concat(quick, []string{"type.counter.standby=1", "type.kv.standby=1"})

// keepers starts three nodes that keep counters and kvs in their data_dirs. prepare sees each before its start.
func keepers(t *testing.T, set []string, prepare func(*node)) *cluster {
	t.Helper()
	c, config := newCluster(t, set...), keepingConfig(t, "embedded")
	for _, name := range []string{"a", "b", "c"} {
		n := c.add(name)
		n.config = config
		if prepare != nil {
			prepare(n)
		}
		n.start()
	}
	for _, n := range c.nodes {
		n.awaitReady()
	}
	eventually(t, "all vote", func() error { return voters(c.nodes[0], 3) })
	return c
}

// awaitShards waits until each shard of both types that has ever had a home is as it should be.
func (n *node) awaitShards(what string, is func(shardRow) bool) {
	n.c.t.Helper()
	eventually(n.c.t, what, func() error {
		for _, kind := range []string{"counter", "kv"} {
			var m shardMap
			if err := n.get("/cluster/shards?type="+kind, &m); err != nil {
				return err
			}
			if i := slices.IndexFunc(m.Shards, func(s shardRow) bool { return !is(s) }); i >= 0 {
				return fmt.Errorf("%s: %+v", kind, m.Shards[i])
			}
		}
		return nil
	})
}

func (n *node) awaitStandbys() {
	n.c.t.Helper()
	n.awaitShards("each shard has its standby", func(s shardRow) bool { return s.State == "homed" && s.Standby != "" })
}

// awaitWithout waits until a node has neither shards nor standbys.
func (n *node) awaitWithout(gone *node) {
	n.c.t.Helper()
	n.awaitShards("all goes on without node "+gone.name, func(s shardRow) bool {
		return s.State == "homed" && s.Node != gone.name && s.Standby != gone.name
	})
}

// Any one of three nodes is killed or loses its power. In each second round it stays away until the standbys have
// served all its shards.
func TestStandbysThroughKills(t *testing.T) {
	beside(t)
	var power *powered
	var plug func(*node)
	if os.Geteuid() == 0 { // for others it is kills alone
		power = supplyPower(t)
		plug = power.plug
	}
	c := keepers(t, withStandbys, plug)
	l := startKeptLoad(t, c.nodes...)
	l.progress(200)
	for round := range *rounds {
		l.note(round)
		l.progress(some())
		n := c.nodes[seeded.N(len(c.nodes))]
		if round%2 == 0 {
			n.awaitStandbys()
		}
		if power == nil || seeded.N(2) == 0 {
			n.kill()
		} else {
			power.cut(n)
		}
		if round%2 == 0 {
			c.others(n)[0].awaitWithout(n)
			l.progress(some())
		}
		n.start()
		n.awaitReady()
	}
	l.progress(some())
	l.end()
}

// The network is cut between any two of three nodes, and clients go on through all.
func TestStandbysThroughCuts(t *testing.T) {
	beside(t)
	c := keepers(t, withStandbys, func(n *node) { n.faulty = true })
	l := startKeptLoad(t, c.nodes...)
	l.progress(200)
	for round := range *rounds {
		l.note(round)
		n, other := c.nodes[round%3], c.nodes[(round+1+seeded.N(2))%3]
		n.awaitStandbys()
		require.NoError(t, n.fault("partition peer="+other.name))
		l.progress(2 * keptClients)
		require.NoError(t, n.fault("heal"))
		l.progress(some())
	}
	l.end()
}

// Two nodes lose their disks for good, one after the other. Nobody has to give anything up.
func TestStandbysOutliveDisks(t *testing.T) {
	beside(t)
	c := keepers(t, withStandbys, nil)
	l := startKeptLoad(t, c.nodes...)
	for _, n := range c.nodes[1:] {
		l.progress(200)
		n.awaitStandbys()
		n.kill()
		require.NoError(t, os.RemoveAll(filepath.Join(n.data(), "store")))
		n.start()
		n.awaitReady()
	}
	l.progress(200)
	l.end()
}

// A shard has moved on, and its new owner is lost for good. The copy that it left behind is the best there is.
func TestRecoverFromAnOlderCopy(t *testing.T) {
	beside(t)
	c := keepers(t, quick, nil)
	a, b, lost := c.nodes[0], c.nodes[1], c.nodes[2]
	a.must(http.MethodPost, "/cluster/pause", nil, nil)
	shard := sharding.ShardOf("x", 100)
	for _, to := range []*node{b, lost} {
		a.moveTo("counter", shard, to)
		a.awaitShards("it has moved", func(s shardRow) bool { return s.State == "homed" && s.Node == to.name })
		if to == lost {
			b.kill() // before it wipes its copy
		}
		eventually(t, "it counts", func() error {
			_, err := a.sendKept(t.Context(), to.name, keptEntity{"counter", "x"}, message{command: "add", value: 5})
			return err
		})
	}
	lost.kill()
	b.start()
	b.awaitReady()
	b.awaitShards("it waits", func(s shardRow) bool { return s.State == "waiting" })
	eventually(t, "an operator gives the rest up", func() error {
		return a.command("shard", "recover", "counter", fmt.Sprint(shard), "--accept-data-loss")
	})
	a.awaitShards("it is back", func(s shardRow) bool { return s.State == "homed" && s.Node == b.name })
	require.EqualValues(t, 5, a.valueOf("x"))
}

// SIGTERM moves no state. A node that ends with the only copy of shards says so, and the others count those shards.
func TestEndWithTheOnlyCopy(t *testing.T) {
	beside(t)
	c := keepers(t, calm, nil)
	c.nodes[0].valueOf("x")
	var ending *node
	eventually(t, "a node knows that it has the shard", func() error {
		for _, ending = range c.nodes {
			if slices.ContainsFunc(ending.shards().Shards, func(s shardRow) bool { return s.Node == ending.name }) {
				return nil
			}
		}
		return errors.New("none does")
	})
	other := c.others(ending)[0]
	ending.terminate()
	require.Contains(t, ending.log(), "this node has the only replica of")
	require.NotContains(t, ending.log(), "every shard is handed off")
	eventually(t, "the others count the shards that wait", func() error {
		if other.metric("drover_shards_waiting", `type="counter"`) == 0 {
			return fmt.Errorf("node %s counts none", other.name)
		}
		return nil
	})
}
