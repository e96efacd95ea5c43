//go:build unix

package node

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// openBackedUp starts a cluster with a backup location. Only its first node is a coordinator, and knows of that.
func (d *desk) openBackedUp(dir string, names ...string) *desk {
	d.keepHistory(time.Hour, 1)
	configure := d.configure
	d.configure = func(c *Config) {
		configure(c)
		if c.Name == names[0] {
			c.Backup = config.Backup{To: dir, Every: 1e5 * time.Hour}
		} else {
			c.Roles = []string{"compute"}
		}
	}
	return d.open(names...)
}

func (d *desk) shutDown() {
	for _, m := range d.all() {
		require.NoError(d.t, d.stop(m))
	}
}

func (d *desk) purgeThrough(m *member, id string) error {
	r := spec.PurgeRequest{Type: "ticket", ID: id, AcceptDataLoss: true}
	_, err := client.Call(d.t.Context(), m.api(d.t), spec.Purge, r)
	return err
}

func TestARestoreAppliesLaterPurges(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir, address := t.TempDir(), `"`+secretAddress+`"`
		keyed := func(d *desk) error {
			_, err := d.api().Ask(t.Context(), "ticket", "acme/1", []byte(`{"write":`+address+`}`), "key", patience)
			return err
		}
		d := newDesk(t).openBackedUp(dir, "a", "b")
		require.NoError(t, keyed(d))
		d.run("1", "acme/1", "1", "acme/gone", address, "acme/gone", "", "ada", address, "other", "2", "again", "3")
		d.ask("ticket", "acme/1", "append", address)
		d.ask("ticket", "acme/1", "arm", address)
		require.NoError(t, d.purgeThrough(d.all()[0], "again"))
		d.ask("ticket", "again", "write", "4")
		file := d.backUp()
		d.purge(spec.PurgeAllRequest{Type: "ticket", Prefix: "acme/"})
		require.NoError(t, d.purgeThrough(d.all()[1], "ada"))
		d.shutDown()

		records, _ := filepath.Glob(filepath.Join(dir, "drover-purges-*"))
		for _, path := range records {
			content, err := os.ReadFile(path)
			require.NoError(t, err)
			assert.NotContains(t, string(content), "acme")
		}

		// Another cluster with the same location has other entities.
		d.openBackedUp(dir, "staging")
		d.ask("ticket", "other", "write", "5")
		require.NoError(t, d.purgeThrough(d.all()[0], "other"))
		d.shutDown()

		d.openBackedUp(dir, "drill")
		require.NoError(t, d.api().RestoreHeld(t.Context(), bytes.NewReader(file)))
		require.NoError(t, d.purgeThrough(d.all()[0], "other"))
		d.shutDown()

		d.openBackedUp(dir, "new")
		require.NoError(t, d.api().Restore(t.Context(), bytes.NewReader(file)))
		assert.Equal(t, map[string]string{"other": "2", "again": "4"}, d.states("ticket"))
		assert.Error(t, keyed(d), "a retry does not write the data again")
		assert.Zero(t, strings.Count(string(d.backUp()), secretAddress))
		d.ask("ticket", "acme/1", "append", "6")
		d.ask("ticket", "acme/1", "write", "7")
		later := d.backUp()
		require.NoError(t, d.purgeThrough(d.all()[0], "again"))
		d.shutDown()

		d.openBackedUp(dir, "newer")
		require.NoError(t, d.api().Restore(t.Context(), bytes.NewReader(later)))
		assert.Equal(t, map[string]string{"other": "2", "acme/1": "7"}, d.states("ticket"))
	})
}

func TestErasureWaitsForTheRecordOfAPurge(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "backups")
		d := newDesk(t).openBackedUp(dir, "a")
		m := d.all()[0]
		d.ask("ticket", "ada", "write", "1")
		require.Eventually(t, func() bool { return m.scheduledBackups(t).LastSuccess != nil }, patience, poll)
		done := func() bool {
			v, err := client.Get(t.Context(), d.api(), spec.Erasure)
			return err == nil && v.Done
		}
		require.NoError(t, os.Rename(dir, dir+".away"))
		require.Error(t, d.purgeThrough(m, "ada"))
		assert.Never(t, done, time.Minute, 5*time.Second)

		require.NoError(t, os.Rename(dir+".away", dir))
		require.Eventually(t, done, time.Minute, time.Second)
		records, _ := filepath.Glob(filepath.Join(dir, "drover-purges-*"))
		assert.Len(t, records, 1)
	})
}

// The leader needs no access to the location of a type whose require excludes it.
func TestAPermittedNodeRecordsAPurge(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		f, nodes := inRegions(t, func(c *Config) {
			c.Types[0].Require, c.Types[0].Backup = "region=eu", config.Backup{To: dir, Every: time.Hour}
			if c.Name != "a" {
				c.Roles = []string{"compute"}
			}
		}, "us", "eu")
		nodes[0].put(t, "x", 10)
		_, err := nodes[0].AskEntity(t.Context(), "notes", "x", []byte("\x01"+`{"put":1}`))
		require.NoError(t, err)
		purge := func() error {
			r := spec.PurgeRequest{Type: "notes", ID: "x", AcceptDataLoss: true}
			_, err := client.Call(t.Context(), nodes[0].api(t), spec.Purge, r)
			return err
		}
		require.NoError(t, purge())
		records, _ := filepath.Glob(filepath.Join(dir, "drover-purges-*"))
		assert.Len(t, records, 1)

		require.NoError(t, nodes[0].admin.MoveShard(t.Context(), "notes", 0, "a"))
		bubble.Sleep(5 * time.Second)
		require.NoError(t, f.stop(nodes[1]))
		assert.ErrorContains(t, purge(), dir)
	})
}

func TestAPurgeOfAnUnknownIDLeavesNoRecord(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		d := newDesk(t).openBackedUp(dir, "a")
		require.NoError(t, d.purgeThrough(d.all()[0], "nobody"))
		records, _ := filepath.Glob(filepath.Join(dir, "drover-purges-*"))
		assert.Empty(t, records)
	})
}

func TestTheScheduleRemovesInterruptedRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		leave := func(digit string, age time.Duration) string {
			path := filepath.Join(dir, "drover-purges-"+strings.Repeat(digit, 32)+".123.partial")
			require.NoError(t, os.WriteFile(path, nil, 0o600))
			require.NoError(t, os.Chtimes(path, time.Time{}, time.Now().Add(-age)))
			return path
		}
		old, recent := leave("0", 2*time.Hour), leave("1", 0)
		m := newDesk(t).openBackedUp(dir, "a").all()[0]
		require.Eventually(t, func() bool { return m.scheduledBackups(t).LastSuccess != nil }, patience, poll)
		assert.NoFileExists(t, old)
		assert.FileExists(t, recent, "another node may be writing it")
	})
}

// During a rollout, only some files have the schedule.
func TestALeaderWithoutTheScheduleRecordsAPurge(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir, scheduled := t.TempDir(), true
		d := newDesk(t)
		d.keepHistory(time.Hour, 1)
		configure := d.configure
		d.configure = func(c *Config) {
			if configure(c); c.Name == "a" && scheduled {
				c.Backup = config.Backup{To: dir, Every: 1e5 * time.Hour}
			}
		}
		a := d.open("a").all()[0]
		require.Eventually(t, func() bool { return a.scheduledBackups(t).LastSuccess != nil }, patience, poll)
		b := d.open("b", "c").all()[1]
		d.run("1", "ada", "1", "bob", "2", "eve", "3")
		bubble.Sleep(time.Minute) // the others become voters
		records := func() int {
			files, _ := filepath.Glob(filepath.Join(dir, "drover-purges-*"))
			return len(files)
		}
		stopA := func() {
			for shard := range sharding.ShardID(4) {
				require.NoError(t, b.admin.MoveShard(t.Context(), "ticket", shard, "b"))
			}
			bubble.Sleep(10 * time.Second)
			require.NoError(t, d.stop(d.all()[0]))
			bubble.Sleep(10 * time.Second)
		}

		stopA()
		assert.ErrorContains(t, d.purgeThrough(b, "ada"), dir)
		d.open("a")
		assert.Eventually(t, func() bool { return records() == 1 }, time.Minute, time.Second)
		require.False(t, d.all()[0].raft.Leads())
		require.NoError(t, d.purgeThrough(b, "bob"))
		assert.Equal(t, 2, records())

		scheduled = false
		stopA()
		d.open("a")
		require.NoError(t, d.purgeThrough(b, "eve"), "no node has the schedule any more")
		assert.Equal(t, 2, records())
	})
}
