package node

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/events"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/storage/backup/location"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

func (m *member) scheduledBackups(t *testing.T) spec.BackupsView {
	v, err := client.Call(t.Context(), m.api(t), spec.Backups, spec.BackupsRequest{List: true})
	require.NoError(t, err)
	return v
}

func TestScheduledBackups(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const every = 20 * time.Second
		dir := filepath.Join(t.TempDir(), "backups")
		require.NoError(t, os.Mkdir(dir, 0o700))
		old := time.Now().Add(-time.Hour)
		foreign := []string{location.Name(old, ""), location.Name(old, "aaaaaaaa-0000-0000-0000-000000000001")}
		for _, name := range foreign {
			require.NoError(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
		}
		f, _, _, _ := replicatedThree(t, func(c *Config) {
			c.Backup = config.Backup{To: dir, Every: every, Keep: 3*every + every/2}
		})
		// An empty cluster would leave a location with another's backups alone.
		_, err := f.leader().api(t).Ask(t.Context(), "kv", "a", []byte(`{"put":1}`), "", patience)
		require.NoError(t, err)
		midInterval := func(n int) {
			bubble.Sleep(time.Until(time.Now().Truncate(every).Add(time.Duration(n)*every + every/2)))
		}

		midInterval(4) // so the first backup, which may be an interval late, expires before the check
		require.NoError(t, f.stop(f.leader()))
		midInterval(2)
		m := f.leader()
		v := m.scheduledBackups(t)
		assert.Empty(t, v.Warnings)
		require.Len(t, v.Backups, len(foreign)+4, "retention spares the backups of others")
		for i, b := range v.Backups[len(foreign):] {
			began, err := time.Parse(time.RFC3339, b.Began)
			require.NoError(t, err)
			assert.WithinDuration(t, time.Now().Add(time.Duration(i-3)*every-every/2), began, 2*time.Second)
		}
		assert.Equal(t, v.LastSuccess.Path, v.Backups[len(v.Backups)-1].Path)
		m.awaitEvent(t, events.BackupTaken, ".*"+filepath.Base(v.LastSuccess.Path))

		require.NoError(t, os.Rename(dir, dir+".away"))
		require.NoError(t, os.WriteFile(dir, nil, 0o600))
		midInterval(1)
		failing := m.scheduledBackups(t)
		assert.Equal(t, v.LastSuccess, failing.LastSuccess)
		assert.Contains(t, failing.LastFailure.Error, dir)
		assert.NotEmpty(t, failing.Warnings)
		assert.True(t, failing.Failing)
		m.awaitEvent(t, events.BackupFailed, "")

		require.NoError(t, os.Remove(dir))
		require.NoError(t, os.Mkdir(dir, 0o700))
		require.Eventually(t, func() bool { return len(m.scheduledBackups(t).Backups) > 0 }, 2*every, time.Second)
		bubble.Sleep(time.Second)
		assert.Len(t, m.scheduledBackups(t).Warnings, 1, "the backup before it is missing")
		assert.False(t, m.scheduledBackups(t).Failing)
		midInterval(1)
		assert.Empty(t, m.scheduledBackups(t).Warnings)
	})
}

// The backup of the new, empty cluster must not stand for the restored state until the next interval.
func TestARestoreIsFollowedByAScheduledBackup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var archive bytes.Buffer
		start := func(to string) (*fleet, *member) {
			f := newFleet(t)
			c := f.replicating("a")
			c.Backup = config.Backup{To: to, Every: 1000 * time.Hour}
			m := f.start(c)
			f.settled()
			return f, m
		}
		f, old := start("")
		old.put(t, "x", 1000)
		require.NoError(t, old.backups.Backup(t.Context(), &archive, true))
		require.NoError(t, f.stop(old))

		_, m := start(t.TempDir())
		require.Eventually(t, func() bool { return m.scheduledBackups(t).LastSuccess != nil }, patience, poll)
		require.NoError(t, m.backups.Restore(t.Context(), &archive))
		bubble.Sleep(30 * time.Second)
		backups := m.scheduledBackups(t).Backups
		require.Len(t, backups, 2)
		assert.Greater(t, backups[1].Bytes, backups[0].Bytes)
	})
}

// A backup in the former location does not stand for one in the present location.
func TestAChangeOfTheBackupLocation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		c := f.replicating("a")
		c.Backup = config.Backup{To: t.TempDir(), Every: 1000 * time.Hour}
		m := f.start(c)
		f.settled()
		require.Eventually(t, func() bool { return m.scheduledBackups(t).LastSuccess != nil }, patience, poll)
		assert.False(t, m.scheduledBackups(t).Failing)
		require.NoError(t, f.stop(m))

		c.Backup.To = filepath.Join(os.DevNull, "backups")
		m = f.start(c)
		f.settled()
		v := m.scheduledBackups(t)
		assert.Nil(t, v.LastSuccess)
		assert.True(t, v.Failing)
		assert.Contains(t, scrape(t, m.addr.HTTP), "\ndrover_backup_success_timestamp_seconds 0\n")
	})
}
