package schedule

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/storage/backup/location"
)

const cluster = "aaaaaaaa-0000-0000-0000-000000000001"

type emptyLog struct{}

func (emptyLog) Leads() bool                                       { return true }
func (emptyLog) ViewState(func(*metadata.State))                   {}
func (emptyLog) Commit(context.Context, coordinator.Request) error { return nil }

func TestCleanUpPassesOverUndeletableFiles(t *testing.T) {
	dir, now := t.TempDir(), time.Now()
	to, err := location.New(dir, "")
	require.NoError(t, err)
	s := &Schedule{To: to, Every: time.Hour, Keep: 24 * time.Hour, Now: time.Now, Raft: emptyLog{}}
	for hour := range 9 {
		name := location.Name(now.Add(time.Duration(hour-100)*time.Hour), cluster)
		require.NoError(t, os.WriteFile(to.Path(name), []byte("x"), 0o600))
	}
	backups, err := to.List(t.Context())
	require.NoError(t, err)
	stuck := to.Path(backups[0].Name)
	require.NoError(t, os.Remove(stuck))
	require.NoError(t, os.MkdirAll(filepath.Join(stuck, "in the way"), 0o700))
	assert.ErrorContains(t, s.remove(t.Context(), backups[:2]), stuck)
	assert.NoFileExists(t, to.Path(backups[1].Name))

	assert.Empty(t, s.cleanUp(t.Context(), status{Cluster: cluster}, now))
	left, err := to.List(t.Context())
	require.NoError(t, err)
	assert.Equal(t, backups[6:], left, "the newest stay, although all have expired")
}
