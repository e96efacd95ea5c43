//go:build unix

package node

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
	"github.com/droverhq/drover/sharding"
)

// fillAll adds a bean to every jar.
func (p *pantry) fillAll() {
	for i := range jarCount {
		p.ask(jarFill, i, 1)
	}
}

// contents returns the rows of a backup.
func contents(t *testing.T, file []byte) (rows []backup.Row, head backup.Head) {
	r, err := backup.NewReader(bytes.NewReader(file))
	require.NoError(t, err)
	require.NoError(t, r.Each(func(p backup.Page) error {
		rows = append(rows, p.Rows...)
		return nil
	}))
	return rows, r.Head
}

// Every shard is written to after a backup has begun, and before any is read. The backup has none of those writes.
func TestBackupIsOnePointInTime(t *testing.T) {
	for _, store := range []string{"embedded", "postgres"} {
		runOn(t, store, func(t *testing.T) {
			database := ""
			if store == "postgres" {
				database = pgtest.Start(t).URL
			}
			p := newPantry(t, database, "a", "b")
			if store == "embedded" {
				p.breakCuts()
			}
			p.fillAll()
			idle, err := p.backUp()
			require.NoError(t, err)
			want, _ := contents(t, idle)

			file := &stalling{once: sync.OnceFunc(p.fillAll)}
			require.NoError(t, p.all()[0].admin.Backup(t.Context(), file, false))
			got, head := contents(t, file.Bytes())
			require.True(t, head.Consistent)
			require.ElementsMatch(t, want, got)
		})
	}
}

// interrupted is a coordinator that does something before each request to an owner.
type interrupted struct {
	backup.Cluster
	before func(node sharding.NodeID, r backup.Request)
}

func (c interrupted) Ask(ctx context.Context, node sharding.Member, r backup.Request) (backup.Page, error) {
	c.before(node.Node, r)
	return c.Cluster.Ask(context.WithoutCancel(ctx), node, r)
}

// breakCuts writes to jars in the middle of the first attempt of a backup, in three ways. It must be discarded.
func (p *pantry) breakCuts() {
	t := p.t
	// backUp calls interrupt before the nth step that node b is asked to take.
	backUp := func(p *pantry, nth int32, interrupt func()) {
		var steps atomic.Int32
		var file bytes.Buffer
		c := interrupted{p.all()[0].backups, func(node sharding.NodeID, r backup.Request) {
			if node == "b" && r.Do == "step" && steps.Add(1) == nth {
				interrupt()
			}
		}}
		require.NoError(p.t, backup.Take(p.t.Context(), c, &file, backup.Options{}))
		idle, err := p.backUp()
		require.NoError(p.t, err)
		want, _ := contents(p.t, idle)
		got, _ := contents(p.t, file.Bytes())
		require.ElementsMatch(p.t, want, got)
	}

	// Two shards have never been used, and so have no owner that could pause them.
	backUp(p, 1, func() {
		for i := range jarCount {
			if sharding.ShardOf(fmt.Sprint(i), jarShards) >= 2 {
				p.ask(jarFill, i, 1)
			}
		}
	})

	// The coordinator stalls while b is paused, as if it had died. The writes return because b resumes by itself.
	backUp(p, 2, p.fillAll)

	m := p.all()[0]
	backUp(p, 2, func() {
		assert.NoError(t, m.admin.MoveShard(t.Context(), "jar", 1, "a"))
		assert.Eventually(t, func() bool { return m.data.Record("jar", 1).Owner.Node == "a" }, patience, poll)
		p.fillAll()
	})
}
