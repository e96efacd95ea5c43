//go:build unix

package node

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/backup/location"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// The last replica has every acknowledged write, and so has its backup, although min_replicas blocks the shard.
func TestBackupOfTheLastReplica(t *testing.T) {
	for _, lost := range []string{"owner", "standby"} {
		bubble.Run(t, lost, func(t *testing.T) {
			f := newFleet(t)
			for _, name := range []string{"a", "b", "c"} {
				c := f.replicating(name)
				c.Types[0].Standby, c.Types[0].Require = 1, "name in (a, b)"
				f.start(c)
				f.settled()
			}
			all := f.all()
			i := slices.IndexFunc(all, func(m *member) bool { return m.cfg.Name == "c" })
			through, hosts := all[i], slices.Delete(slices.Clone(all), i, i+1)
			through.put(t, "first", 10)
			through.awaitStandbys(t, 1)
			through.put(t, "last", 10)
			if owns := hosts[0].self == through.data.Record("kv", 0).Owner; owns != (lost == "owner") {
				slices.Reverse(hosts)
			}
			require.NoError(t, f.stop(hosts[0]))
			require.Error(t, through.tryPut("blocked", 10))

			var file bytes.Buffer
			require.NoError(t, through.backups.Backup(t.Context(), &file, true))
			rows, head := contents(t, file.Bytes())
			assert.True(t, head.Consistent)
			for _, id := range []string{"first", "last"} {
				assert.True(t, slices.ContainsFunc(rows, func(r backup.Row) bool { return string(r.Entity) == id }), id)
			}
		})
	}
}

// A copy of a cluster's disks writes under the same cluster ID. No restore chooses, and no retention crosses over.
func TestACopyOfAClusterForksItsBackups(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const every = 10 * time.Second
		f, dir, image := newFleet(t), t.TempDir(), t.TempDir()
		c := f.replicating("a")
		c.Backup = config.Backup{To: dir, Every: every, Keep: every}
		run := func() (m *member, newest string) {
			m = f.start(c)
			f.settled()
			bubble.Sleep(3*every + every/2)
			return m, m.scheduledBackups(t).LastSuccess.Path
		}
		m, _ := run()
		require.NoError(t, f.stop(m))
		require.NoError(t, os.CopyFS(image, os.DirFS(c.DataDir)))
		m, original := run()
		assert.Empty(t, m.scheduledBackups(t).Warnings)
		require.NoError(t, f.stop(m))
		chosen, err := location.Open(t.Context(), dir, "", "")
		require.NoError(t, err, "a restart is no fork")
		assert.Equal(t, original, chosen.Path)
		require.NoError(t, chosen.Close())

		c.DataDir = image
		m, copied := run()
		assert.FileExists(t, original)
		_, err = location.Open(t.Context(), dir, "", "")
		assert.ErrorContains(t, err, original)
		assert.ErrorContains(t, err, copied)
		assert.Contains(t, scrape(t, m.addr.HTTP), "\ndrover_backup_warning 1\n")
	})
}

func TestAScheduledBackupWithoutARemovedTypeIsNotHealthy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		c := f.replicating("a")
		c.Backup = config.Backup{To: t.TempDir(), Every: 10 * time.Second, Keep: 10 * time.Second}
		c.Types = append(c.Types[:1:1], c.Types[0])
		c.Types[1].Name = "other"
		c.Types[0].Standby, c.Types[0].MinReplicas = 0, 1
		m := f.start(c)
		f.settled()
		m.put(t, "x", 10)
		bubble.Sleep(15 * time.Second)
		complete := m.scheduledBackups(t).LastSuccess.Path
		require.NoError(t, f.stop(m))

		c.Types = c.Types[1:]
		m = f.start(c)
		f.settled()
		bubble.Sleep(time.Minute)
		assert.True(t, m.scheduledBackups(t).Failing)
		assert.Contains(t, scrape(t, m.addr.HTTP), "\ndrover_backup_omitted_types 1\n")
		assert.FileExists(t, complete, "incomplete backups do not replace it")
	})
}

func TestAVanishedBackupDirectoryIsNotCreatedAgain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f, dir := newFleet(t), filepath.Join(t.TempDir(), "mount", "backups")
		c := f.replicating("a")
		c.Backup = config.Backup{To: dir, Every: 10 * time.Second}
		m := f.start(c)
		f.settled()
		require.Eventually(t, func() bool { return m.scheduledBackups(t).LastSuccess != nil }, patience, poll)
		require.NoError(t, f.stop(m))
		require.NoError(t, os.RemoveAll(dir))
		m = f.start(c)
		f.settled()
		bubble.Sleep(15 * time.Second)
		assert.NoDirExists(t, dir)
		assert.True(t, m.scheduledBackups(t).Failing)
	})
}

// Expired backups go although none succeeds, as in a full location. The newest stay.
func TestCleanUpWithoutASuccess(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f, dir := newFleet(t), t.TempDir()
		c := f.config("a") // it keeps no state, so its backups fail
		c.Backup = config.Backup{To: dir, Every: time.Hour, Keep: 24 * time.Hour}
		m := f.start(c)
		f.settled()
		cluster := f.oneCluster().String()
		for days := 2; days < 9; days++ {
			name := location.Name(time.Now().AddDate(0, 0, -days), cluster)
			require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte("x"), 0o600))
		}
		bubble.Sleep(20 * time.Second)
		v := m.scheduledBackups(t)
		assert.Nil(t, v.LastSuccess)
		assert.Len(t, v.Backups, 3)
	})
}

// An interrupted restore can only be finished with its own backup, so retention must spare that.
func TestNoCleanUpDuringARestore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f, dir := newFleet(t), t.TempDir()
		c := f.keeping("a")
		c.Backup = config.Backup{To: dir, Every: 10 * time.Second, Keep: time.Minute}
		m := f.start(c)
		f.settled()
		bubble.Sleep(c.Backup.Keep)
		oldest := m.scheduledBackups(t).Backups[1].Path
		restore := protocol.Restore{Backup: sharding.NewIncarnation(), Stage: protocol.RestoreFilling}
		require.NoError(t, m.backups.Advance(t.Context(), restore))
		bubble.Sleep(c.Backup.Keep)
		assert.FileExists(t, oldest)
	})
}

// After an accident that deletes all entities, their tombstones must not push out the backups that have them.
func TestBackupsOfDeletedEntitiesAreEmpty(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDesk(t)
		d.configure = func(c *Config) {
			c.Backup = config.Backup{To: t.TempDir(), Every: 10 * time.Second, Keep: 20 * time.Second}
		}
		m := d.open("a").all()[0]
		d.ask("ticket", "t", "write", "1")
		d.ask("ticket", "t", "append", "1")
		bubble.Sleep(30 * time.Second)
		d.ask("ticket", "t", "delete", "null")
		bubble.Sleep(time.Minute)
		backups := m.scheduledBackups(t).Backups
		assert.False(t, backups[0].Empty)
		assert.True(t, backups[len(backups)-1].Empty)
	})
}
