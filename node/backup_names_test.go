package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/backup/location"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/worker"
)

// startNamed starts a node whose type poller has up to some names. It is the only type unless stored is set.
func startNamed(t *testing.T, most int, stored bool) (*fleet, *member) {
	f := newFleetWithBuiltins(t)
	c := f.withPoller("a")
	c.Types[1].Worker.Named, c.Types[1].Shards = true, most
	if !stored {
		c.Types = c.Types[1:]
	}
	a := f.start(c)
	bubble.Sleep(10 * time.Second)
	return f, a
}

func (m *member) editPollers(t *testing.T, e protocol.EditNames) {
	e.Type = "poller"
	require.NoError(t, m.raft.Commit(t.Context(), coordinator.EditNames{Body: e}))
}

func (m *member) pollerNames(t *testing.T) []backup.Name {
	names, err := m.backups.Names(t.Context())
	require.NoError(t, err)
	return names["poller"]
}

// failingPuts is a cluster that takes only the first page of names.
type failingPuts struct {
	backup.Cluster
	pages int
}

func (c *failingPuts) PutNames(ctx context.Context, p backup.NamesPage) error {
	c.pages++
	if c.pages > 1 {
		return errors.New("interrupted")
	}
	return c.Cluster.PutNames(ctx, p)
}

// A cluster with only a named type is backed up. An interrupted restore is finished by another, and starts no paused
// name, and none on a forbidden worker. A pin waits for its worker.
func TestBackUpAndRestoreNames(t *testing.T) {
	var file bytes.Buffer
	var want []backup.Name
	bubble.Test(t, func(t *testing.T) {
		f, a := startNamed(t, 1000, false)
		edit := protocol.EditNames{Pause: []string{"n1", "n199"}}
		for i := range 200 {
			edit.Put = append(edit.Put, protocol.NamedShard{Name: fmt.Sprint("n", i), Data: fmt.Append(nil, i)})
		}
		edit.Put[2].Require = "zone=west"
		// The type lacks this metric, as if it had been removed.
		edit.Put[5].Load = protocol.DeclaredLoad{{Metric: "removed", Value: protocol.FigureOf(0.25)}}
		edit.Type = "poller"
		anyMetric := protocol.EditOptions{Restored: true}
		require.NoError(t, a.raft.Commit(t.Context(), coordinator.EditNames{Body: edit, Options: anyMetric}))
		f.startPoller("w2", "west")
		bubble.Sleep(30 * time.Second)
		a.clusterSet(t, "type.poller.require", "zone")
		require.NoError(t, a.raft.Commit(t.Context(), coordinator.PinShard{Type: "poller", Name: "n3", Node: "w2"}))
		a.editPollers(t, protocol.EditNames{Delete: []string{"n4"}})
		want = a.pollerNames(t)
		require.Len(t, want, 199)
		require.Equal(t, edit.Put[5], want[4].NamedShard)
		require.NoError(t, a.backups.Scheduled(t.Context(), &file, backup.Scope{}))
	})
	assert.Equal(t, "drover backup\n\x04", file.String()[:15], "v0.9.0 must refuse it")
	entry, _, _, err := location.Identify(bytes.NewReader(file.Bytes()), time.Now(), "")
	require.NoError(t, err)
	assert.False(t, entry.Empty)

	bubble.Test(t, func(t *testing.T) {
		f, a := startNamed(t, 1000, false)
		var started sync.Map
		record := func(c *worker.Config) {
			c.Handle = func(ctx context.Context, s *worker.Shard) error {
				started.Store(s.Name()+"="+string(s.Data())+"@"+c.Name, true)
				<-ctx.Done()
				return nil
			}
		}
		has := func(start string) bool { _, found := started.Load(start); return found }
		whole := func() io.Reader { return bytes.NewReader(file.Bytes()) }
		f.startPoller("w1", "east", record)
		require.Error(t, a.backups.Restore(t.Context(), io.LimitReader(whole(), int64(file.Len()-1))))
		assert.Empty(t, a.pollerNames(t), "the backup is cut off")
		require.ErrorContains(t, backup.Restore(t.Context(), &failingPuts{Cluster: a.backups}, whole()), "interrupted")
		require.NoError(t, a.backups.Restore(t.Context(), whole()))
		assert.Equal(t, want, a.pollerNames(t))
		assert.ErrorContains(t, a.backups.Restore(t.Context(), whole()), "restored here already")

		bubble.Sleep(time.Minute)
		assert.True(t, has("n0=0@w1"))
		assert.False(t, has("n1=1@w1") || has("n199=199@w1") || has("n2=2@w1"))
		f.startPoller("w2", "west", record)
		bubble.Sleep(time.Minute)
		assert.True(t, has("n2=2@w2") && has("n3=3@w2"))
	})
}

// A full list needs several calls. It is restored only where it fits and overwrites nothing, and can be left out.
func TestRestoreOfNamesIsRefusedOrPartial(t *testing.T) {
	const count = 4090
	var file bytes.Buffer
	bubble.Test(t, func(t *testing.T) {
		_, a := startNamed(t, count, true)
		data := fmt.Appendf(nil, "%q", strings.Repeat("x", protocol.MaxShardData-2))
		var edit protocol.EditNames
		for i := range count {
			edit.Put = append(edit.Put, protocol.NamedShard{Name: fmt.Sprint("n", i), Data: data})
			if len(edit.Put) == 200 || i == count-1 {
				a.editPollers(t, edit)
				edit.Put = nil
			}
		}
		a.adds(t)
		require.NoError(t, a.backups.Backup(t.Context(), &file, false))
	})
	restore := func(t *testing.T, a *member, only ...sharding.TypeName) error {
		return a.backups.Restore(t.Context(), bytes.NewReader(file.Bytes()), only...)
	}
	bubble.Test(t, func(t *testing.T) {
		_, a := startNamed(t, count-1, true)
		assert.ErrorContains(t, restore(t, a), "permits 4089")
	})
	bubble.Test(t, func(t *testing.T) {
		_, a := startNamed(t, count, true)
		a.editPollers(t, protocol.EditNames{Put: []protocol.NamedShard{{Name: "mine"}}})
		assert.ErrorContains(t, restore(t, a), "already has names")
		require.NoError(t, restore(t, a, sharding.TypeName(a.cfg.Types[0].Name)))
		assert.Equal(t, 2, a.adds(t))
		assert.Len(t, a.pollerNames(t), 1)

		a.editPollers(t, protocol.EditNames{Delete: []string{"mine"}})
		require.NoError(t, restore(t, a, "poller"))
		assert.Len(t, a.pollerNames(t), count)
	})
}
