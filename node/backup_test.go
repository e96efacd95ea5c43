//go:build unix

package node

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

type jar struct{ Beans []byte }

type jarView struct {
	Beans int
	Epoch sharding.Epoch
}

const jarShards = 4

var (
	jars    = durable.Type[jar]("jar")
	jarFill = durable.Command[jar, int, jarView]{Name: "fill"}
	jarWind = durable.Command[jar, int, jarView]{Name: "wind"}
	jarRing = durable.Command[jar, int, jarView]{Name: "ring"}
)

// pantry is a cluster of jars. A jar that is wound up rings again and again.
type pantry struct {
	*fleet
	rings atomic.Int64
}

// newPantry starts nodes and spreads the shards over them. Without a database they keep state on their disks, and
// three of them have standbys.
func newPantry(t *testing.T, database string, names ...string) *pantry {
	p := &pantry{fleet: newFleet(t)}
	wind := func(_ *jar, t *durable.Turn, _ int) (jarView, error) {
		p.rings.Add(1)
		jarRing.At(t, t.Now().Add(20*time.Millisecond), 0)
		return jarView{}, nil
	}
	fill := func(j *jar, t *durable.Turn, n int) (jarView, error) {
		j.Beans = append(j.Beans, make([]byte, n)...)
		return jarView{len(j.Beans), t.Epoch()}, nil
	}
	p.more = []sharding.Kind{durable.New("jar", durable.Options[jar]{},
		durable.On(jarFill, fill), durable.On(jarWind, wind), durable.On(jarRing, wind))}
	for _, name := range names {
		c := p.keeping(name)
		c.Types[0].Name, c.Types[0].Entity, c.Types[0].Shards = "jar", "jar", jarShards
		if len(names) == 3 {
			c.Types[0].Standby = 1
		}
		if database != "" {
			c.Types[0].Persistence, c.Postgres.URL = config.PersistPostgres, config.Secret(database)
		}
		p.start(c)
		p.settled()
	}
	for i, name := range names {
		require.NoError(t, p.all()[0].admin.MoveShard(t.Context(), "jar", sharding.ShardID(i),
			sharding.NodeID(name)))
	}
	return p
}

func (p *pantry) ask(c durable.Command[jar, int, jarView], id, n int) jarView {
	p.t.Helper()
	v, err := c.Ask(p.t.Context(), p.all()[0].Node, jars.Ref(fmt.Sprint(id)), n)
	require.NoError(p.t, err)
	return v
}

func (p *pantry) client() *client.Client {
	return p.all()[0].api(p.t)
}

func (p *pantry) backUp() (file []byte, err error) {
	err = p.client().Backup(p.t.Context(), func(r client.BackupStream) error {
		file, err = io.ReadAll(r)
		return err
	})
	return file, err
}

func (p *pantry) restore(file []byte) error {
	return p.client().Restore(p.t.Context(), bytes.NewReader(file))
}

// The jars are so large that a shard has several pages.
const jarCount, jarBeans = 20, 520 << 10

// stalling is a file that does something before it takes its first piece.
type stalling struct {
	bytes.Buffer
	once func()
}

func (s *stalling) Write(b []byte) (int, error) {
	s.once()
	return s.Buffer.Write(b)
}

// stock fills the jars, and gives a backup during which one of them rings, and all shards leave node b.
func (p *pantry) stock() []byte {
	for i := range jarCount {
		p.ask(jarFill, i, jarBeans+i)
	}
	p.ask(jarWind, -1, 0)
	m, ctx := p.all()[0], p.t.Context()
	file := &stalling{once: bubble.Once(func() {
		assert.NoError(p.t, m.admin.Drain(ctx, "b", true))
		assert.Eventually(p.t, func() bool { return m.data.Record("jar", 1).Owner.Node == "a" }, patience, poll)
	})}
	require.NoError(p.t, m.admin.Backup(ctx, file, true))
	return file.Bytes()
}

// isStocked checks that the alarm comes without a message, and that all jars are there under new epochs.
func (p *pantry) isStocked(file []byte) {
	r, err := backup.NewReader(bytes.NewReader(file))
	require.NoError(p.t, err)
	require.NoError(p.t, r.Each(func(backup.Page) error { return nil }))
	require.NotZero(p.t, r.Epoch)
	require.Eventually(p.t, func() bool { return p.rings.Load() > 1 }, patience, poll)
	for i := range jarCount {
		v := p.ask(jarFill, i, 0)
		assert.Equal(p.t, jarBeans+i, v.Beans)
		assert.Greater(p.t, v.Epoch, r.Epoch)
	}
}

// madeUp gives a backup with rows in shard 1.
func madeUp(t *testing.T, of backup.Type, rows ...backup.Row) []byte {
	var file bytes.Buffer
	w, err := backup.NewWriter(&file, backup.Head{ID: sharding.NewIncarnation(), Types: []backup.Type{of}})
	require.NoError(t, err)
	require.NoError(t, w.Add(backup.Page{Type: of.Name, Shard: 1, Epoch: 1000, Rows: rows}))
	for i := range sharding.ShardID(of.Shards) {
		require.NoError(t, w.Add(backup.Page{Type: of.Name, Shard: i, Last: true}))
	}
	require.NoError(t, w.End())
	return file.Bytes()
}

// neverDone is a node that is lost when all shards of its restore are served.
type neverDone struct{ backup.Cluster }

func (c neverDone) Advance(ctx context.Context, to protocol.Restore) error {
	if to.Stage == protocol.RestoreDone {
		return assert.AnError
	}
	return c.Cluster.Advance(ctx, to)
}

// The state of two nodes goes through one cluster after the other.
func TestBackupAndRestore(t *testing.T) {
	var file []byte
	require.True(t, bubble.Run(t, "two nodes make it", func(t *testing.T) {
		p := newPantry(t, "", "a", "b")
		file = p.stock()
		require.ErrorContains(t, p.restore(file), "the cluster is not empty")
		require.ErrorContains(t, p.restore(madeUp(t, backup.Type{Name: "pot", Shards: 4})), `the type "pot"`)
		_, err := p.backUp()
		require.NoError(t, err, "the refusals have sealed nothing")
	}))
	bubble.Run(t, "one node is interrupted twice", func(t *testing.T) {
		p := newPantry(t, "", "a")
		require.ErrorContains(t, p.restore(file[:len(file)/2]), "cut off")
		require.ErrorContains(t, p.restore(file[:len(file)-1]), "cut off")
		m := p.all()[0]
		require.NoError(t, p.stop(m))
		m = p.start(m.cfg)
		p.settled()
		for i := range jarCount {
			_, err := p.client().Ask(t.Context(), "jar", fmt.Sprint(i), []byte(`{"fill":1}`), "", patience)
			require.ErrorContains(t, err, "being restored")
		}
		_, err := p.backUp()
		require.ErrorContains(t, err, "is not finished")
		require.ErrorContains(t, p.restore(madeUp(t, backup.Type{Name: "jar", Shards: 4})), "is not finished")
		require.Zero(t, p.rings.Load())

		err = backup.Restore(t.Context(), neverDone{m.backups}, bytes.NewReader(file))
		require.ErrorIs(t, err, assert.AnError)
		p.isStocked(file)
		p.ask(jarFill, 0, 1)
		require.NoError(t, p.restore(file))
		require.Equal(t, jarBeans+1, p.ask(jarFill, 0, 0).Beans)
		require.ErrorContains(t, p.restore(file), "restored here already")
	})
	t.Run("PostgreSQL takes it and gives it back", func(t *testing.T) {
		p := newPantry(t, pgtest.Start(t).URL, "a", "b")
		require.NoError(t, p.restore(file))
		p.isStocked(file)
		var err error
		file, err = p.backUp()
		require.NoError(t, err)
	})
	bubble.Run(t, "three nodes take it", func(t *testing.T) {
		p := newPantry(t, "", "a", "b", "c")
		require.NoError(t, p.restore(file))
		p.isStocked(file)
	})
}

func TestBackupOfTheLargestRow(t *testing.T) { bubble.Test(t, testBackupOfTheLargestRow) }

func testBackupOfTheLargestRow(t *testing.T) {
	p := newPantry(t, "", "a", "b")
	row := backup.Row{Entity: "x", Key: []byte("s"), Value: make([]byte, journal.MaxRecord-2)}
	require.NoError(t, p.restore(madeUp(t, backup.Type{Name: "jar", Shards: jarShards}, row)))
	file, err := p.backUp()
	require.NoError(t, err)
	rows, _ := contents(t, file)
	require.Len(t, rows, 1)
	assert.Len(t, rows[0].Value, len(row.Value))
	assert.Less(t, len(file), journal.MaxRecord/100, "it is compressed")
	assert.Greater(t, p.ask(jarFill, 0, 1).Epoch, sharding.Epoch(1000))
}

// An overtaken restore of an earlier release may have left shards sealed. Repeating the command unseals them.
func TestRepeatedRestoreUnsealsShards(t *testing.T) {
	bubble.Test(t, testRepeatedRestoreUnsealsShards)
}

func testRepeatedRestoreUnsealsShards(t *testing.T) {
	p := startSingle(t, "jar", jarShards)
	row := backup.Row{Entity: "x", Key: []byte("s"), Value: []byte{1}}
	file := madeUp(t, backup.Type{Name: "jar", Shards: jarShards}, row)
	require.NoError(t, p.restore(file))
	m := p.all()[0]
	_, err := m.backups.Ask(t.Context(), m.self, backup.Request{Do: "seal", Type: "jar", Shard: 0})
	require.NoError(t, err)
	_, err = p.backUp()
	require.Error(t, err)

	assert.ErrorContains(t, p.restore(file), "has been restored here already")
	_, err = p.backUp()
	require.NoError(t, err)
}

// A restore that another of the same backup has overtaken says so, and leaves no shard sealed.
func TestOvertakenRestoreLeavesNoShardSealed(t *testing.T) {
	bubble.Test(t, testOvertakenRestoreLeavesNoShardSealed)
}

func testOvertakenRestoreLeavesNoShardSealed(t *testing.T) {
	p := newPantry(t, "", "a")
	row := backup.Row{Entity: "x", Key: []byte("s"), Value: []byte{1}}
	file := madeUp(t, backup.Type{Name: "jar", Shards: jarShards}, row)
	overtake := bubble.Once(func() { assert.NoError(t, p.restore(file)) })
	slow := beforeStep{p.all()[0].backups, "seal", overtake}
	assert.ErrorContains(t, backup.Restore(t.Context(), slow, bytes.NewReader(file)), "has overtaken this one")
	_, err := p.backUp()
	require.NoError(t, err)
}
