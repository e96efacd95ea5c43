package node

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"filippo.io/age"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/storage/backup/location"
	"github.com/droverhq/drover/internal/testkit/bubble"
)

// While backup.recipients is rolled out, the leader may be the last node to get it.
func TestRecipientsThatTheLeaderLacks(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		key, err := age.GenerateHybridIdentity()
		require.NoError(t, err)
		f, _, _, _ := replicatedThree(t, func(*Config) {})
		cfg := f.replicating("d")
		cfg.BackupRecipients = []string{key.Recipient().String()}
		d := f.start(cfg)
		f.settled()

		assert.Equal(t, cfg.BackupRecipients, d.scheduledBackups(t).Recipients)
		require.NoError(t, d.api(t).Backup(t.Context(), func(body client.BackupStream) error {
			assert.Equal(t, spec.RecipientsRequired, body.Recipients)
			_, err := io.Copy(io.Discard, body)
			return err
		}))
	})
}

func TestEncryptionEndsOnlyOnPurpose(t *testing.T) {
	for _, moved := range []bool{false, true} {
		bubble.Run(t, fmt.Sprint(moved), func(t *testing.T) {
			key, err := age.GenerateHybridIdentity()
			require.NoError(t, err)
			f := newFleet(t)
			c := f.replicating("a")
			c.Backup = config.Backup{To: t.TempDir(), Every: 5 * time.Second}
			run := func() (v spec.BackupsView) {
				m := f.start(c)
				f.settled()
				bubble.Sleep(17 * time.Second)
				v = m.scheduledBackups(t)
				require.NoError(t, f.stop(m))
				return v
			}
			c.BackupRecipients = []string{key.Recipient().String()}
			require.Empty(t, run().Warnings)

			c.BackupRecipients = nil
			if moved {
				c.Backup.To = t.TempDir() // the log knows of the encryption
			}
			before, _ := os.ReadDir(c.Backup.To)
			v := run()
			require.True(t, v.Failing)
			assert.Contains(t, v.LastFailure.Error, "backup.recipients")
			assert.Len(t, v.Backups, len(before))

			for _, c.BackupAllowUnencrypted = range []bool{true, false} {
				assert.Empty(t, run().Warnings)
			}
		})
	}
}

// Whichever node is asked, commands and metrics report the keys on which the files disagree.
func TestFilesThatDiffer(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		key, err := age.GenerateHybridIdentity()
		require.NoError(t, err)
		dir := t.TempDir()
		f, owner, _, third := replicatedThree(t, func(c *Config) {
			c.Backup, c.Types[0].Standby = config.Backup{To: dir, Every: time.Hour}, 1
			if c.Name == "b" {
				c.BackupRecipients = []string{key.Recipient().String()}
				c.Types[0].History, c.Types[0].Standby = time.Hour, 2
			}
		})
		for _, m := range f.all() {
			settings, err := client.Get(t.Context(), m.api(t), spec.Settings)
			require.NoError(t, err)
			members, err := client.Get(t.Context(), m.api(t), spec.Members)
			require.NoError(t, err)
			var names []string
			for _, d := range settings.Differences {
				names = append(names, d.Name)
				assert.Contains(t, members.Warnings, d.Warning())
			}
			assert.Equal(t, []string{"backup.recipients", "type.kv.history", "type.kv.standby"}, names)
			v := m.scheduledBackups(t)
			assert.True(t, v.Failing && v.RecipientsDiffer)
			assert.EqualValues(t, 1, m.gaugeSum(t, "drover_backup_warning"))
		}
		assert.EqualValues(t, 3, f.leader().gaugeSum(t, "drover_settings_differing"))

		require.Equal(t, "a", owner.cfg.Name, "its own file asks for one standby")
		require.NoError(t, f.stop(third))
		owner.put(t, "second", 10)
		owner.awaitStandbys(t, 1)
		assert.EqualValues(t, 1, owner.gaugeSum(t, "drover_shards_under_replicated"))
	})
}

func TestAnotherClusterWritesToTheLocation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f := newFleet(t)
		c := f.replicating("a")
		c.Backup = config.Backup{To: t.TempDir(), Every: 5 * time.Second}
		m := f.start(c)
		f.settled()
		bubble.Sleep(12 * time.Second)
		foreign := location.Name(time.Now(), "aaaaaaaa-0000-0000-0000-000000000001")
		require.NoError(t, os.WriteFile(filepath.Join(c.Backup.To, foreign), nil, 0o600))
		bubble.Sleep(7 * time.Second)
		assert.Contains(t, fmt.Sprint(m.scheduledBackups(t).Warnings), foreign)
		assert.EqualValues(t, 1, m.gaugeSum(t, "drover_backup_warning"))
	})
}
