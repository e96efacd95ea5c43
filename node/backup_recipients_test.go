package node

import (
	"io"
	"testing"

	"filippo.io/age"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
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
