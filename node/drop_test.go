//go:build unix

package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/storage/pebblestore"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// dropCluster has a coordinator a, which reaches the jars through a proxy, and a plain node b, which hosts them.
type dropCluster struct {
	*pantry
	a, b    *member
	hosting Config // of b
}

func newDropCluster(t *testing.T, database string) *dropCluster {
	c := &dropCluster{pantry: newPantry(t, "")}
	a := c.single("jar", jarShards)
	c.hosting = *c.keeping("b")
	c.hosting.Roles, c.hosting.Types = []string{"compute"}, a.Types
	if database != "" {
		c.hosting.Types[0].Persistence, c.hosting.Postgres.URL = config.PersistPostgres, config.Secret(database)
	}
	c.hosting.Types = append(c.hosting.Types, c.config("b").Types...)
	a.Types = c.keeping("a").Types // a persistent type makes the cluster start at the newest version
	c.a = c.start(a)
	c.settled()
	c.restartB(jarShards)
	c.fill(100)
	return c
}

// restartB starts b with so many shards of jars, or without the type.
func (c *dropCluster) restartB(shards int) {
	c.stopB()
	cfg := c.hosting
	cfg.Types = slices.Clone(cfg.Types)
	if cfg.Types[0].Shards = shards; shards == 0 {
		cfg.Types = cfg.Types[1:]
	}
	c.b = c.start(&cfg)
	c.settled()
}

func (c *dropCluster) stopB() {
	if c.b != nil {
		require.NoError(c.t, c.stop(c.b))
		c.b = nil
		c.settled()
	}
}

// fill adds beans to some jars, and returns the most that one of them had before, and the range of their epochs.
func (c *dropCluster) fill(beans int) (had int, lowest, highest sharding.Epoch) {
	var epochs []sharding.Epoch
	for id := range 12 {
		v, err := jarFill.Ask(c.t.Context(), c.a.Node, jars.Ref(fmt.Sprint(id)), beans)
		require.NoError(c.t, err)
		had, epochs = max(had, v.Beans-beans), append(epochs, v.Epoch)
	}
	return had, slices.Min(epochs), slices.Max(epochs)
}

func (c *dropCluster) drop(confirm bool) spec.DropView {
	v, err := client.Call(c.t.Context(), c.client(), spec.DropType, spec.DropRequest{Type: "jar", Confirm: confirm})
	require.NoError(c.t, err)
	return v
}

func (c *dropCluster) awaitPurge() {
	require.Eventually(c.t, func() bool { return c.b.dir.Purged("jar") > 0 }, patience, poll)
}

func TestDropEmbeddedType(t *testing.T) { bubble.Test(t, testDropEmbeddedType) }

func testDropEmbeddedType(t *testing.T) {
	c := newDropCluster(t, "")
	_, err := client.Call(t.Context(), c.client(), spec.DropType, spec.DropRequest{Type: "jar", Confirm: true})
	require.ErrorContains(t, err, "in the node.toml of node b")
	_, _, oldEpoch := c.fill(1)
	c.restartB(0)
	assert.Equal(t, spec.DropView{
		Type: "jar", State: spec.DropRemoved, Shards: jarShards, Persistence: "embedded",
		Nodes: []sharding.NodeID{"b"},
	}, c.drop(false))
	require.Eventually(t, func() bool {
		v, err := c.a.admin.Explain(t.Context(), "jar", 0)
		return err == nil && v.Unhosted
	}, patience, poll)

	// b is down during the drop. It returns with a new type of that name, and its deletion comes late.
	dir := c.b.dir
	c.stopB()
	assert.Equal(t, spec.DropDone, c.drop(true).State)
	require.NoError(t, dir.RecordPurge("jar", 1<<60))
	c.restartB(jarShards + 1)
	had, newEpoch, _ := c.fill(7)
	assert.Zero(t, had)
	assert.Greater(t, newEpoch, oldEpoch)
	c.stopB()
	require.NoError(t, dir.RecordPurge("jar", 0))
	c.restartB(jarShards + 1)
	c.awaitPurge()
	had, _, _ = c.fill(1)
	assert.Equal(t, 7, had)
	file, err := c.backUp()
	require.NoError(t, err)

	// A node that hosts no embedded type any more still frees its disk.
	c.restartB(0)
	first := dir.Purged("jar")
	c.drop(true)
	require.Eventually(t, func() bool { return dir.Purged("jar") > first }, patience, poll)
	assert.NoFileExists(t, dir.KindFile("jar"))
	store, err := pebblestore.Open(pebblestore.Config{Dir: dir.Path(pebblestore.DirName), Logger: c.b.Node.log})
	require.NoError(t, err)
	has, err := store.HasRows(t.Context(), "jar")
	require.NoError(t, errors.Join(err, store.Close()))
	assert.False(t, has)

	// The cluster accepts that store again, and a backup restores into the reused name.
	c.restartB(jarShards - 1)
	require.NoError(t, c.restore(file))
	had, _, _ = c.fill(1)
	assert.Equal(t, 8, had)
}

func TestDropPostgresType(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a database")
	}
	t.Parallel()
	c := newDropCluster(t, pgtest.Start(t).URL)
	_, _, oldEpoch := c.fill(1)
	c.stopB()
	_, err := client.Call(t.Context(), c.client(), spec.DropType, spec.DropRequest{Type: "jar", Confirm: true})
	require.ErrorContains(t, err, "of absent node b")
	require.NoError(t, c.a.gossip.Forget("b")) // as after 24 hours
	require.Eventually(t, func() bool { return c.a.admin.Forget(t.Context(), "b") == nil }, patience, poll)

	assert.Equal(t, spec.DropDeleting, c.drop(true).State, "no running node has the database")
	require.Eventually(t, func() bool { return len(c.a.drops.Warnings()) == 1 }, patience, poll)
	c.restartB(0)
	require.Eventually(t, func() bool { return c.drop(false).State == spec.DropDone }, patience, poll)

	c.restartB(jarShards)
	had, newEpoch, _ := c.fill(1)
	assert.Zero(t, had)
	assert.Greater(t, newEpoch, oldEpoch)
}

// A node that has missed a drop says so if it starts with the type, since that creates the type again.
func TestDroppedTypeThatReturns(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newDropCluster(t, "")
		warnings := func() string { return fmt.Sprint(c.b.admin.Ready().Warnings) }
		c.restartB(0)
		c.stopB()
		c.drop(true)
		c.restartB(jarShards)
		c.awaitPurge()
		assert.Contains(t, warnings(), "type jar was dropped")
		c.restartB(jarShards)
		assert.NotContains(t, warnings(), "dropped")
	})
}

// A new type never serves the rows that a dropped one has left in PostgreSQL. A second drop deletes them.
func TestDropThatLeavesPostgresRows(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a database")
	}
	t.Parallel()
	c := newDropCluster(t, pgtest.Start(t).URL)
	c.hosting.Types[0].Persistence = config.PersistMemory
	c.restartB(0)
	c.restartB(jarShards)
	c.restartB(0)
	require.Equal(t, spec.DropDone, c.drop(true).State)

	c.hosting.Types[0].Persistence = config.PersistPostgres
	c.restartB(jarShards)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err := jarFill.Ask(ctx, c.a.Node, jars.Ref("0"), 1)
	require.Error(t, err)
	require.Eventually(t, func() bool { return c.b.log.contains("rows of a dropped type") }, patience, poll)
	assert.True(t, c.b.log.contains("stop all nodes"), "an adoption ends the writes of running nodes")

	c.restartB(0)
	c.drop(true)
	require.Eventually(t, func() bool { return c.drop(false).State == spec.DropDone }, patience, poll)
	c.restartB(jarShards)
	had, _, _ := c.fill(1)
	assert.Zero(t, had)
}
