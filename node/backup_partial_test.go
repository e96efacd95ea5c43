//go:build unix

package node

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/postgres"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// jarPass sends a bean to jar 0 of the named type.
var jarPass = durable.Command[jar, string, jarView]{Name: "pass"}

// mixedCluster is one node with the embedded types jar and tin, and the PostgreSQL types pot and urn.
type mixedCluster struct {
	*pantry
	node *member
}

func newMixedCluster(t *testing.T, database string) *mixedCluster {
	c := &mixedCluster{pantry: newPantry(t, "")}
	c.more = []sharding.Kind{durable.New("jar", durable.Options[jar]{},
		durable.On(jarFill, func(j *jar, _ *durable.Turn, n int) (jarView, error) {
			j.Beans = append(j.Beans, make([]byte, n)...)
			return jarView{Beans: len(j.Beans)}, nil
		}),
		durable.On(jarPass, func(_ *jar, t *durable.Turn, to string) (jarView, error) {
			jarFill.Send(t, durable.Type[jar](to).Ref("0"), 1, nil)
			return jarView{}, nil
		}))}
	cfg := c.single("jar", 1)
	cfg.Postgres.URL = config.Secret(database)
	for _, name := range []string{"tin", "pot", "urn"} {
		ty := cfg.Types[0]
		if ty.Name = name; name != "tin" {
			ty.Persistence = config.PersistPostgres
		}
		cfg.Types = append(cfg.Types, ty)
	}
	c.node = c.start(cfg)
	c.settled()
	return c
}

func (c *mixedCluster) fill(typ string, n int) int {
	v, err := jarFill.Ask(c.t.Context(), c.node.Node, durable.Type[jar](typ).Ref("0"), n)
	require.NoError(c.t, err)
	return v.Beans
}

// pass sends a bean from one type to another, and waits until it has arrived.
func (c *mixedCluster) pass(from, to string) {
	want := c.fill(to, 0) + 1
	_, err := jarPass.Ask(c.t.Context(), c.node.Node, durable.Type[jar](from).Ref("0"), to)
	require.NoError(c.t, err)
	require.Eventually(c.t, func() bool { return c.fill(to, 0) == want }, patience, poll, "from %s to %s", from, to)
}

func (c *mixedCluster) passAround() {
	c.pass("jar", "pot")
	c.pass("pot", "jar")
	c.pass("pot", "urn")
}

// raiseEpochs restarts the node a few times, which takes its epochs beyond those of a backup and of a new cluster.
func (c *mixedCluster) raiseEpochs() {
	for range 2 {
		require.NoError(c.t, c.stop(c.node))
		c.node = c.start(c.node.cfg)
		c.settled()
		c.passAround()
	}
}

func (c *mixedCluster) restore(file []byte, only ...string) error {
	return c.client().Restore(c.t.Context(), bytes.NewReader(file), only...)
}

func (c *mixedCluster) memberWarnings() string {
	v, err := c.node.admin.Members(c.t.Context())
	require.NoError(c.t, err)
	return strings.Join(v.Warnings, "\n")
}

// A lost cluster is rebuilt from its tables and an older backup.
func TestRestoreBesideAdoptedTypes(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a database")
	}
	t.Parallel()
	database := pgtest.Start(t).URL
	lost := newMixedCluster(t, database)
	lost.passAround()
	lost.fill("tin", 5)
	file, err := lost.backUp()
	require.NoError(t, err)
	lost.raiseEpochs()
	require.NoError(t, lost.stop(lost.node))
	_, err = postgres.Adopt(t.Context(), database, postgres.AdoptOptions{})
	require.NoError(t, err)

	c := newMixedCluster(t, database)
	require.ErrorContains(t, c.restore(file), "is not empty")
	require.ErrorContains(t, c.restore(file, "jar", "pot"), "of pot has state")
	require.ErrorContains(t, c.restore(file, "jar", "cup"), `has no type "cup"`)
	require.ErrorContains(t, c.restore(file, ""), `has no type ""`)
	assert.NotContains(t, c.memberWarnings(), "restore")
	assert.Equal(t, 3, c.fill("pot", 0))
	adopted := c.node.data.Record("pot", 0)

	require.ErrorContains(t, c.restore(file[:len(file)-1], "jar"), "cut off")
	head, err := backup.NewReader(bytes.NewReader(file))
	require.NoError(t, err)
	warning := fmt.Sprintf("the restore of backup %s is not finished", head.ID)
	assert.Regexp(t, warning+".* --type jar$", c.memberWarnings())
	assert.Contains(t, strings.Join(c.node.admin.Ready().Warnings, "\n"), warning)
	require.Eventually(t, func() bool { return c.node.log.contains(warning) }, patience, poll)
	_, err = c.client().Ask(t.Context(), "jar", "0", []byte(`{"fill":1}`), "", patience)
	require.ErrorContains(t, err, "the restore has to finish")
	require.ErrorContains(t, c.restore(file, "jar", "tin"), warning)
	require.ErrorContains(t, c.restore(file), warning)
	c.pass("pot", "urn")

	err = backup.Restore(t.Context(), neverDone{c.node.backups}, bytes.NewReader(file), "jar")
	require.ErrorIs(t, err, assert.AnError)
	require.NoError(t, c.restore(file, "jar"))
	assert.NotContains(t, c.memberWarnings(), "restore")
	assert.Equal(t, adopted.Epoch, c.node.data.Record("pot", 0).Epoch)
	assert.Equal(t, []int{1, 3}, []int{c.fill("jar", 0), c.fill("pot", 0)})
	c.passAround()

	require.ErrorContains(t, c.restore(file, "jar", "tin"), "already for some types: jar")
	require.NoError(t, c.restore(file, "tin"))
	assert.Equal(t, 5, c.fill("tin", 0))
	require.ErrorContains(t, c.restore(file, "jar"), "of jar has state")
	assert.Equal(t, 2, c.fill("jar", 0))
}

// A salvage has only the embedded types, so the others need not be empty.
func TestRestoreOfABackupWithFewerTypes(t *testing.T) {
	bubble.Test(t, testRestoreOfABackupWithFewerTypes)
}

func testRestoreOfABackupWithFewerTypes(t *testing.T) {
	p := newPantry(t, "")
	cfg := p.single("jar", jarShards)
	cfg.Types = append(cfg.Types, cfg.Types[0])
	cfg.Types[1].Name = "tin"
	p.start(cfg)
	p.settled()
	p.ask(jarFill, 0, 3)
	file := madeUp(t, backup.Type{Name: "tin", Shards: jarShards})
	require.NoError(t, p.restore(file))
	assert.Equal(t, 3, p.ask(jarFill, 0, 0).Beans)
}

// The newer types may be left out of node.toml during a restore. Only the first attempt then tells that there are any.
func TestResumedRestoreStaysPartial(t *testing.T) {
	bubble.Test(t, testResumedRestoreStaysPartial)
}

func testResumedRestoreStaysPartial(t *testing.T) {
	p := newPantry(t, "")
	m := p.start(p.single("jar", jarShards))
	p.settled()
	file, began := madeUp(t, backup.Type{Name: "jar", Shards: jarShards}), time.Now()
	require.ErrorContains(t, m.backups.Restore(t.Context(), bytes.NewReader(file[:len(file)-1]), "jar"), "cut off")
	require.NoError(t, p.restore(file))
	v, err := m.backups.Survey(t.Context())
	require.NoError(t, err)
	assert.GreaterOrEqual(t, v.Restore.Above, sharding.Epoch(began.UnixMilli()))
}

// A write between the check for state and the seal must not leave a restore that can never finish.
func TestRestoreThatMeetsAWriteChangesNothing(t *testing.T) {
	bubble.Test(t, testRestoreThatMeetsAWriteChangesNothing)
}

func testRestoreThatMeetsAWriteChangesNothing(t *testing.T) {
	p := newPantry(t, "", "a", "b")
	row := backup.Row{Entity: "x", Key: []byte("s"), Value: []byte{1}}
	file := madeUp(t, backup.Type{Name: "jar", Shards: jarShards}, row)
	for i, m := range p.all() { // the second attempt finds the state at once
		late := afterAdvance{m.backups, func() { p.ask(jarFill, 0, 3) }}
		require.ErrorContains(t, backup.Restore(t.Context(), late, bytes.NewReader(file), "jar"), "has state", i)
	}
	_, err := p.backUp() // fails if a restore is under way, or a shard is sealed
	require.NoError(t, err)
	assert.Equal(t, 3, p.ask(jarFill, 0, 0).Beans)
}

// A shard that a concurrent restore has filled must not be served half restored.
func TestFilledShardIsNotReleased(t *testing.T) { bubble.Test(t, testFilledShardIsNotReleased) }

func testFilledShardIsNotReleased(t *testing.T) {
	p := newPantry(t, "", "a")
	m := p.all()[0]
	m.backups.Home(journal.Place{Type: "jar"})
	require.Eventually(t, func() bool { return !m.data.Record("jar", 0).Owner.IsZero() }, patience, poll)
	ask := func(r backup.Request) error {
		r.Type = "jar"
		_, err := m.backups.Ask(t.Context(), m.self, r)
		return err
	}
	require.Eventually(t, func() bool { return ask(backup.Request{Do: "seal"}) == nil }, patience, poll)
	rows := []backup.Row{{Entity: "x", Key: []byte("s"), Value: []byte{1}}}
	require.NoError(t, ask(backup.Request{Do: "fill", Rows: rows}))
	require.ErrorContains(t, ask(backup.Request{Do: "release"}), "the restore has to finish")
	require.NoError(t, ask(backup.Request{Do: "fill", Rows: rows}), "it is still sealed")
}

// afterAdvance is a cluster that does something once a restore has begun.
type afterAdvance struct {
	backup.Cluster
	begun func()
}

func (c afterAdvance) Advance(ctx context.Context, to protocol.Restore) error {
	err := c.Cluster.Advance(ctx, to)
	if to.Stage == protocol.RestoreFilling {
		c.begun()
	}
	return err
}
