//go:build unix

package node

import (
	"bytes"
	"crypto/rand"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/storage/pebblestore"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// storeHas reports whether a text is in a file of the node's store.
func (m *member) storeHas(t *testing.T, text string) (found bool) {
	files, dir := m.opts.platform.storeFS, m.dir.Path(pebblestore.DirName)
	names, err := files.List(dir)
	require.NoError(t, err)
	for _, name := range names {
		if f, err := files.Open(files.PathJoin(dir, name)); err == nil {
			content, _ := io.ReadAll(f)
			f.Close()
			found = found || bytes.Contains(content, []byte(text))
		}
	}
	return found
}

// The status says done only once no replica has the bytes, including one that was down during the purge.
func TestErasureOnEveryReplica(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d, secret := newDesk(t), rand.Text()
		d.storeFS = vfs.NewMem()
		d.configure = func(c *Config) { c.Types[0].Standby, c.Types[0].MinReplicas = 2, 2 }
		d.open("a", "b", "c")
		a, b, c := d.nodes["a"], d.nodes["b"], d.nodes["c"]
		done := func() bool {
			v, err := client.Get(t.Context(), a.api(t), spec.Erasure)
			return err == nil && v.Done
		}
		d.ask("ticket", "ada", "write", `"`+secret+`"`)
		bubble.Sleep(20 * time.Second)
		for _, m := range d.all() {
			require.True(t, m.storeHas(t, secret), m.cfg.Name)
		}
		d.ask("ticket", "ada", "delete", "1") // the purge then finds no row with data
		require.NoError(t, d.stop(c))
		_, err := client.Call(t.Context(), a.api(t), spec.Purge,
			spec.PurgeRequest{Type: "ticket", ID: "ada", AcceptDataLoss: true})
		require.NoError(t, err)
		bubble.Sleep(20 * time.Second)
		assert.False(t, a.storeHas(t, secret))
		assert.False(t, b.storeHas(t, secret))
		assert.False(t, done())

		c = d.start(c.cfg)
		require.Eventually(t, done, time.Minute, 50*time.Millisecond)
		assert.False(t, c.storeHas(t, secret))
	})
}

// A purge erases deltas and collections, also from a node that the shard has left, and nobody has to ask for that.
func TestErasureOfDeltasAndCollections(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDesk(t)
		d.storeFS = vfs.NewMem()
		d.configure = func(c *Config) { c.Types[1].Shards = 1 }
		d.open("a", "b")
		a, b := d.nodes["a"], d.nodes["b"]
		require.NoError(t, a.admin.Pause(t.Context(), true))
		require.NoError(t, a.admin.MoveShard(t.Context(), "archive", 0, "a"))
		bubble.Sleep(3 * time.Second)
		secrets := []string{rand.Text(), rand.Text(), rand.Text(), rand.Text()}
		for _, word := range secrets[:2] {
			d.ask("archive", "ada", "write", `"`+word+strings.Repeat("-", 2000)+`"`)
		}
		d.ask("archive", "bob", "write", "1")
		lines := strings.ReplaceAll(entryLines("ada", 2500, `"`+secrets[2]+`"`), `"key":"`, `"key":"`+secrets[3])
		require.Equal(t, [5]int{0: 2500}, d.load(spec.ImportRequest{Type: "archive"}, lines))
		require.NoError(t, a.admin.MoveShard(t.Context(), "archive", 0, "b"))
		bubble.Sleep(40 * time.Second)
		for i, secret := range secrets {
			require.True(t, a.storeHas(t, secret[4:22]), "a move alone erases nothing: %d", i)
		}
		_, err := client.Call(t.Context(), a.api(t), spec.Purge,
			spec.PurgeRequest{Type: "archive", ID: "ada", AcceptDataLoss: true})
		require.NoError(t, err)
		bubble.Sleep(35 * time.Second)
		for i, secret := range secrets {
			assert.False(t, a.storeHas(t, secret[4:22]), i)
			assert.False(t, b.storeHas(t, secret[4:22]), i)
		}
		assert.Equal(t, map[string]string{"bob": "1"}, d.states("archive"))
	})
}

// A hold does not delay the purge of a collection that takes several steps.
func TestPurgeDuringAHold(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDesk(t).open("a")
		d.ask("ticket", "ada", "write", "1")
		require.Equal(t, [5]int{0: 5000}, d.load(spec.ImportRequest{Type: "ticket"}, entryLines("ada", 5000, "1")))
		file := d.backUp()
		require.NoError(t, d.stop(d.nodes["a"]))
		d.open("drill")
		require.NoError(t, d.api().RestoreHeld(t.Context(), bytes.NewReader(file)))
		began := time.Now()
		_, err := client.Call(t.Context(), d.api(), spec.Purge,
			spec.PurgeRequest{Type: "ticket", ID: "ada", AcceptDataLoss: true})
		require.NoError(t, err)
		assert.Less(t, time.Since(began), 2*time.Second)
		assert.Empty(t, d.export(spec.ExportRequest{Type: "ticket"}))
	})
}
