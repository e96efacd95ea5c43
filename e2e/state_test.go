//go:build linux

package e2e

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
	"github.com/droverhq/drover/internal/testkit/seeded"
)

var rounds = flag.Int("e2e.rounds", 3, "how often stories of kept state kill a node or take its power")

// Whatever ends a node, what an entity has acknowledged is there when it is served again, once and in order. Each story
// but that of the lost disk has a load whose end judges that.

// some is how many answers a load gets between two failures.
func some() int { return 1 + seeded.N(200) }

// A lone node is killed again and again under load.
func TestStateThroughKills(t *testing.T) {
	beside(t)
	a := newCluster(t, quick...).add("a")
	a.config = keepingConfig(t, "embedded")
	a.start()
	a.awaitReady()
	l := startKeptLoad(t, a)
	for round := range *rounds {
		l.note(round)
		l.progress(some())
		a.kill()
		a.start()
	}
	l.progress(some())
	l.end()
}

// A lone node loses its power again and again under load, and with it all that was not synced.
func TestStateThroughPowerLoss(t *testing.T) {
	beside(t)
	power := supplyPower(t)
	a := newCluster(t, quick...).add("a")
	a.config = keepingConfig(t, "embedded")
	power.plug(a)
	a.start()
	a.awaitReady()
	l := startKeptLoad(t, a)
	for round := range *rounds {
		l.note(round)
		l.progress(some())
		power.cut(a)
		a.start()
	}
	l.progress(some())
	l.end()
}

// The disk of a lone node fills up to the last byte while clients write. The node stays up. Changes are refused at
// once, by cause, and what is there can be read. Once there is room everything goes on by itself, also if the node was
// killed or lost its power meanwhile.
func TestStateOnFullDisk(t *testing.T) {
	beside(t)
	power := supplyPower(t)
	a := newCluster(t, quick...).add("a")
	a.config = keepingConfig(t, "embedded")
	power.plug(a)
	a.start()
	a.awaitReady()
	_, err := a.addTo("read-me", 5)
	require.NoError(t, err)
	l := startKeptLoad(t, a)
	for _, end := range []func(){func() {}, a.kill, func() { power.cut(a) }} {
		l.progress(some())
		require.EqualValues(t, 5, a.valueOf("read-me")) // to open its shard takes room
		room := power.fill(a)
		eventually(t, "changes are refused, and the reason is the disk", func() error {
			_, err := a.addTo("write-me", 1)
			if p, ok := errors.AsType[*problem](err); !ok || p.Type != "urn:drover:problem:unavailable" ||
				!strings.Contains(p.Detail, "the disk of data_dir is full: free ") {
				return fmt.Errorf("the answer is %q", fmt.Sprint(err))
			}
			return nil
		})
		require.EqualValues(t, 5, a.valueOf("read-me"))
		require.True(t, a.running())
		end()
		require.NoError(t, os.RemoveAll(room))
		if !a.running() {
			a.start()
			a.awaitReady()
		}
	}
	l.progress(some())
	l.end()
	require.NotContains(t, a.log(), "panic")
}

// Three nodes keep state in PostgreSQL. Any of them is killed or loses its power, and the server crashes, while shards
// move and clients go on.
func TestStateInPostgres(t *testing.T) {
	beside(t)
	var power *powered
	if os.Geteuid() == 0 { // for others it is kills alone
		power = supplyPower(t)
	}
	server := pgtest.Start(t)
	c := newCluster(t, append([]string{"postgres.url=" + server.URL}, quick...)...)
	config := keepingConfig(t, "postgres")
	for _, name := range []string{"a", "b", "c"} {
		n := c.add(name)
		n.config = config
		if power != nil {
			power.plug(n)
		}
		n.start()
	}
	for _, n := range c.nodes {
		n.awaitReady()
	}
	eventually(t, "all vote", func() error { return voters(c.nodes[0], 3) })
	l := startKeptLoad(t, c.nodes...)
	for round := range *rounds {
		l.note(round)
		l.progress(some())
		n := c.nodes[seeded.N(len(c.nodes))]
		if power == nil || seeded.N(2) == 0 {
			n.kill()
		} else {
			power.cut(n)
		}
		if seeded.N(2) == 0 { // the others take over
			l.progress(some())
		}
		if seeded.N(2) == 0 {
			server.Kill()
			server.Run()
		}
		n.start()
		n.awaitReady()
	}
	l.progress(some())
	l.end()
}

// A node's disk is lost for good: its shards wait, until an operator gives them up. Then they are served by others, and
// whoever brings the disk later is refused with what it has.
func TestLostDisk(t *testing.T) {
	beside(t)
	c := newCluster(t, append([]string{"type.counter.persistence=embedded"}, quick...)...)
	nodes := c.start("a", "b", "c")
	a, lost := nodes[0], nodes[2]
	for i := range 60 {
		_, err := a.addTo(fmt.Sprint("kept-", i), 1)
		require.NoError(t, err)
	}
	eventually(t, "node c has shards", func() error { // it may not have settled when they were placed
		m := a.shards()
		if m.counts()["c"] == 0 {
			return errors.New("it has none")
		}
		return m.settled()
	})
	lost.kill()
	var waits []shardRow
	eventually(t, "shards wait for node c", func() error {
		waits = nil
		for _, s := range a.shards().Shards {
			if s.State == "waiting" && s.Node == "c" {
				waits = append(waits, s)
			}
		}
		if len(waits) == 0 {
			return errors.New("none does")
		}
		return nil
	})
	giveUp := func(more ...string) (string, error) {
		args := append(
			[]string{"shard", "recover", "counter", fmt.Sprint(waits[0].Shard), "--address", a.http},
			more...)
		out, err := exec.CommandContext(t.Context(), drover, args...).CombinedOutput()
		return string(out), err
	}
	said, err := giveUp()
	require.Error(t, err)
	require.Contains(t, said, "--accept-data-loss")
	said, err = giveUp("--accept-data-loss")
	require.NoError(t, err, said)
	anew := 0
	for i := range 60 {
		var value int64
		eventually(t, "each counter is served", func() (err error) {
			value, err = a.addTo(fmt.Sprint("kept-", i), 1)
			return err
		})
		if value == 1 {
			anew++
		}
	}
	require.NotZero(t, anew, "what only node c had has begun anew")

	lost.start()
	require.NotZero(t, lost.awaitEnd(), "the lost disk is refused")
	require.Contains(t, lost.log(), "data_dir/store")
	require.NoError(t, os.Rename(filepath.Join(lost.data(), "store"), filepath.Join(lost.dir, "given-up")))
	lost.start()
	lost.awaitReady()
}
