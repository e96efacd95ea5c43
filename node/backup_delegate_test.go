package node

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/internal/storage/backup/location"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// backupsWith returns the heads of the backups in a directory that have a type, oldest first.
func backupsWith(t *testing.T, dir string, name sharding.TypeName) (heads []backup.Head) {
	l, err := location.New(dir, "")
	require.NoError(t, err)
	entries, err := l.List(t.Context())
	require.NoError(t, err)
	for _, e := range entries {
		head, err := l.Head(t.Context(), e.Name)
		require.NoError(t, err)
		if slices.ContainsFunc(head.Types, func(t backup.Type) bool { return t.Name == name }) {
			heads = append(heads, head)
		}
	}
	return heads
}

const backupInterval = 6 * time.Second

// passIntervals returns in the middle of an interval, when no backup is being taken.
func passIntervals(n time.Duration) {
	bubble.Sleep(time.Until(time.Now().Truncate(backupInterval).Add(n*backupInterval + backupInterval/2)))
}

func TestAPermittedNodeTakesTheScheduledBackup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const taken = "a scheduled backup is complete"
		dir := t.TempDir()
		f, nodes := inRegions(t, func(c *Config) {
			c.Types[0].Require = "region=eu"
			if c.Name != "b" { // b declines
				c.Types[0].Backup = config.Backup{To: dir, Every: backupInterval, Keep: 3 * backupInterval / 2}
			}
			if c.Name != "a" {
				c.Roles = []string{"compute"}
			}
		}, "us", "eu", "eu", "eu")
		leader := nodes[0]
		leader.put(t, "x", 10)
		passIntervals(4)
		assert.Empty(t, leader.scheduledBackups(t).Warnings)
		assert.Len(t, backupsWith(t, dir, "kv"), 2, "the delegate deletes old backups")
		assert.Empty(t, backupsWith(t, dir, "notes"))
		assert.True(t, nodes[2].log.contains(taken))
		assert.False(t, nodes[3].log.contains(taken))

		require.NoError(t, f.stop(nodes[2]))
		passIntervals(2)
		assert.True(t, nodes[3].log.contains(taken))
		assert.Empty(t, leader.scheduledBackups(t).Warnings)

		require.NoError(t, f.stop(nodes[3]))
		passIntervals(2)
		assert.True(t, leader.scheduledBackups(t).Failing)
		assert.False(t, leader.log.contains(taken))
	})
}

func TestNoBackupPassesThroughAForbiddenLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		f, _ := inRegions(t, func(c *Config) {
			c.Types[0].Require, c.Types[1].Require = "region=eu", "region=us"
			c.Backup = config.Backup{To: dir, Every: backupInterval}
		}, "us", "eu")
		passIntervals(2)
		v := f.leader().scheduledBackups(t)
		assert.True(t, v.Failing)
		assert.NotNil(t, v.LastFailure)
		assert.Empty(t, backupsWith(t, dir, "kv"))
	})
}

func TestATypeKeepsItsBackupsUntilItsOwnScheduleWorks(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		general, own := t.TempDir(), filepath.Join(t.TempDir(), "own")
		var c *Config
		f, nodes := inRegions(t, func(file *Config) {
			c, file.Backup = file, config.Backup{To: general, Every: backupInterval, Keep: backupInterval / 2}
		}, "eu")
		m := nodes[0]
		m.put(t, "x", 10)
		_, err := m.AskEntity(t.Context(), "notes", "x", []byte("\x01"+`{"put":1}`))
		require.NoError(t, err)
		passIntervals(2)
		require.NoError(t, f.stop(m))

		require.NoError(t, os.WriteFile(own, nil, 0o600))
		c.Types[0].Backup = config.Backup{To: own, Every: 2 * backupInterval}
		m = f.start(c)
		f.settled()
		passIntervals(3)
		assert.Contains(t, scrape(t, m.addr.HTTP), "\ndrover_backup_failing 1\n")
		assert.Len(t, backupsWith(t, general, "kv"), 1)
		heads := backupsWith(t, general, "notes")
		require.Len(t, heads, 2, "other backups still expire")
		assert.Equal(t, []sharding.TypeName{"kv"}, heads[1].Separate)

		require.NoError(t, os.Remove(own))
		passIntervals(5)
		assert.Empty(t, backupsWith(t, general, "kv"))
		v := m.scheduledBackups(t)
		assert.Empty(t, v.Warnings, "gaps in the numbers are no fork")
		require.NoError(t, f.stop(m))

		_, nodes = inRegions(t, func(*Config) {}, "eu")
		for _, path := range []string{v.LastSuccess.Path, v.TypeSchedules[0].LastSuccess.Path} {
			file, err := os.Open(path)
			require.NoError(t, err)
			assert.NoError(t, nodes[0].backups.Restore(t.Context(), file))
			require.NoError(t, file.Close())
		}
	})
}

func TestATypeKeepsItsBackupsUntilTheGeneralScheduleHasIt(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		general := config.Backup{To: t.TempDir(), Every: 1e6 * time.Hour} // no interval ends during the test
		own := config.Backup{To: t.TempDir(), Every: 2 * backupInterval, Keep: backupInterval}
		var c *Config
		f, nodes := inRegions(t, func(file *Config) {
			c, file.Types = file, append(file.Types, file.Types[1])
			c.Types[2].Name = "other"
			c.Backup, c.Types[0].Backup, c.Types[1].Backup = general, own, own
			c.Backup.Every = time.Second // so its last backup is the newest of all
		}, "eu")
		nodes[0].put(t, "x", 10)
		_, err := nodes[0].AskEntity(t.Context(), "notes", "x", []byte("\x01"+`{"put":1}`))
		require.NoError(t, err)
		passIntervals(2)
		require.NoError(t, f.stop(nodes[0]))

		c.Backup, c.Types[0].Backup = general, config.Backup{}
		m := f.start(c)
		f.settled()
		passIntervals(4)
		require.Empty(t, backupsWith(t, general.To, "kv"), "none is due yet")
		assert.NotEmpty(t, backupsWith(t, own.To, "kv"))
		require.NoError(t, f.stop(m))

		c.Backup.Every = backupInterval
		f.start(c)
		f.settled()
		passIntervals(4)
		assert.Empty(t, backupsWith(t, own.To, "kv"))
	})
}
