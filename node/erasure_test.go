//go:build unix

package node

import (
	"bytes"
	"crypto/rand"
	"io"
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
