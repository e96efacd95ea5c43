package node

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// keeping is the configuration of a node whose counters keep their values on its disk.
func (f *fleet) keeping(name string) *Config {
	c := f.config(name)
	ty := config.DefaultType()
	ty.Name, ty.Entity, ty.Shards = "counter", "counter", 4
	ty.Strategy, ty.Budget = smallModule(f.t, "well-behaved"), time.Minute
	ty.Persistence, ty.Standby, ty.MinReplicas = config.PersistEmbedded, 0, 1
	c.Types = []config.Type{ty}
	return c
}

// adds adds one to a counter, and gives its value.
func (m *member) adds(t *testing.T) (value int) {
	t.Helper()
	require.Eventually(t, func() bool {
		r, err := bubble.Client(t).Post("http://"+m.addr.HTTP+"/entities/counter/c", "", strings.NewReader(`{"add":1}`))
		if err != nil {
			return false
		}
		defer r.Body.Close()
		b, err := io.ReadAll(r.Body)
		var answer struct{ Value int }
		if err != nil || r.StatusCode != http.StatusOK || json.Unmarshal(b, &answer) != nil {
			return false
		}
		value = answer.Value
		return true
	}, patience, poll)
	return value
}

// waitsFor waits until a node says why no coordinator takes it.
func (m *member) waitsFor(t *testing.T, why string) {
	t.Helper()
	require.Eventually(t, func() bool { return strings.Contains(fmt.Sprint(m.lacks()), why) }, patience, poll)
}

func (m *member) becomesReady(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	require.NoError(t, m.WaitReady(ctx))
}

// copyDir puts a copy of a directory in the place of another.
func copyDir(t *testing.T, from, to string) {
	t.Helper()
	require.NoError(t, os.RemoveAll(to))
	require.NoError(t, os.CopyFS(to, os.DirFS(from)))
}

// The disk of a lone node comes back as an image of yesterday, and later is not mounted at all. Each time its shards
// wait, and the node says why. It goes on with the right disk, or once an operator has given up what is missing.
func TestDiskOfYesterday(t *testing.T) { bubble.Test(t, testDiskOfYesterday) }

func testDiskOfYesterday(t *testing.T) {
	f := newFleet(t)
	c := f.keeping("a")
	store, image, newest := filepath.Join(c.DataDir, "store"), t.TempDir(), t.TempDir()
	m := f.start(c)
	require.Equal(t, 1, m.adds(t))
	require.NoError(t, f.stop(m))
	copyDir(t, store, image)
	m = f.start(c)
	require.Equal(t, 2, m.adds(t))
	require.Equal(t, 3, m.adds(t))
	require.NoError(t, f.stop(m))
	copyDir(t, store, newest)

	copyDir(t, image, store)
	m = f.start(c)
	m.waitsFor(t, "data_dir/store of node a has gone back to an old state: it has 1 record, and had 3.")
	assert.True(t, m.log.contains("drover shard recover counter "))
	waits := m.waiting(t)
	require.NoError(t, f.stop(m))

	copyDir(t, newest, store)
	m = f.start(c)
	require.Equal(t, 4, m.adds(t), "the right disk is back")
	require.NoError(t, f.stop(m))

	copyDir(t, image, store)
	m = f.start(c)
	m.waitsFor(t, "has gone back to an old state")
	m.recovers(t, waits)
	m.becomesReady(t)
	require.Equal(t, 2, m.adds(t), "what the image lacks is given up, and the rest is there")
	require.NoError(t, f.stop(m))

	copyDir(t, newest, store)
	m = f.start(c)
	m.waitsFor(t, "data_dir/store of node a is a copy, and the other one was used since it was made")
	require.NoError(t, f.stop(m))

	require.NoError(t, os.RemoveAll(store))
	require.NoError(t, os.Mkdir(store, 0o700)) // as a mount point is
	m = f.start(c)
	m.waitsFor(t, "data_dir/store of node a is empty, and had the state of 1 shard.")
	m.recovers(t, waits)
	m.becomesReady(t)
	require.Equal(t, 1, m.adds(t), "all is given up")
}

// waiting gives the shard that waits for its state.
func (m *member) waiting(t *testing.T) (shard protocol.ShardRecord) {
	t.Helper()
	m.raft.View(func() {
		for _, r := range m.raft.Machine.State().Shards("counter") {
			if r.State == protocol.Waiting {
				shard = r
			}
		}
	})
	require.Equal(t, protocol.Waiting, shard.State)
	return shard
}

// recovers gives up what a shard waits for, as soon as the coordinator has heard who is there.
func (m *member) recovers(t *testing.T, shard protocol.ShardRecord) {
	t.Helper()
	var told string
	require.Eventually(t, func() bool {
		err := m.admin.RecoverShard(t.Context(), "counter", shard.Shard)
		told = fmt.Sprint(err)
		return err == nil
	}, patience, poll, told)
}

// A store that was put into the data_dir of another node is refused, by the node itself if it knows its own.
func TestStoreOfAnother(t *testing.T) { bubble.Test(t, testStoreOfAnother) }

func testStoreOfAnother(t *testing.T) {
	f := newFleet(t)
	f.alone = true
	a, b := f.keeping("a"), f.keeping("b")
	for _, c := range []*Config{a, b} {
		m := f.start(c)
		require.Equal(t, 1, m.adds(t))
		require.NoError(t, f.stop(m))
	}
	its := filepath.Join(b.DataDir, "store")
	own := filepath.Join(a.DataDir, "store")
	copyDir(t, its, own)
	_, err := f.tryStart(a)
	require.ErrorContains(t, err, own+" is not the store of node a, but one of another data_dir")
	assert.Contains(t, nextStep(t, err), "return the directory to its node")

	fresh := f.keeping("a")
	copyDir(t, its, filepath.Join(fresh.DataDir, "store"))
	m := f.start(fresh)
	f.awaitEnd(m)
	var refused *RefusedError
	require.ErrorAs(t, m.err, &refused)
	assert.Contains(t, refused.Detail, "node a has state in data_dir/store of which this cluster knows "+
		"nothing, so it is that of another cluster: bring the node's own disk, or move the directory")
}

// nextStep is what drover run shows below an error.
func nextStep(t *testing.T, err error) string {
	t.Helper()
	var h interface{ Hint() string }
	require.ErrorAs(t, err, &h)
	return h.Hint()
}

// Files of the store are missing. The start ends and says what to do, and that works: what was in the store is given
// up, and the node goes on.
func TestDamagedStore(t *testing.T) { bubble.Test(t, testDamagedStore) }

func testDamagedStore(t *testing.T) {
	f := newFleet(t)
	c := f.keeping("a")
	m := f.start(c)
	require.Equal(t, 1, m.adds(t))
	require.NoError(t, f.stop(m))

	store := filepath.Join(c.DataDir, "store")
	tables, err := filepath.Glob(filepath.Join(store, "*.sst"))
	require.NoError(t, err)
	require.NotEmpty(t, tables)
	require.NoError(t, os.Remove(tables[0]))
	_, err = f.tryStart(c)
	require.ErrorContains(t, err, fmt.Sprintf("files of the store in %q are damaged or missing", store))
	assert.NotContains(t, err.Error(), "\n")
	assert.Contains(t, nextStep(t, err), "move the directory elsewhere, start the node, and run drover shard recover")

	require.NoError(t, os.Rename(store, filepath.Join(bubble.TempDir(t), "elsewhere")))
	m = f.start(c)
	m.waitsFor(t, "data_dir/store of node a is empty")
	m.recovers(t, m.waiting(t))
	m.becomesReady(t)
	require.Equal(t, 1, m.adds(t), "all is given up")
}
