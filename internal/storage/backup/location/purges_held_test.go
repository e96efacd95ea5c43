package location

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/sharding"
)

// A manual backup of a drill may lie beside those of production, and must erase nothing from them.
func TestPastPurgesOfADrillDoNotCountForOthers(t *testing.T) {
	for _, held := range []bool{false, true} {
		l, err := New(t.TempDir(), "")
		require.NoError(t, err)
		sum := &backup.Summary{PastPurges: []backup.Purge{{}}}
		sum.Cluster, sum.Held = sharding.NewIncarnation(), held
		manual := Entry{Began: time.Now(), Cluster: sum.Cluster.String(), Timeline: 1, Number: 1, Manual: true}
		require.NoError(t, os.WriteFile(l.Path(manual.name()), nil, 0o600))
		require.NoError(t, l.RecordPastPurges(t.Context(), sum))
		own, err := l.Purges(t.Context(), sum.Cluster.String())
		require.NoError(t, err)
		assert.Len(t, own, 1)
		others, err := l.Purges(t.Context(), sharding.NewIncarnation().String())
		require.NoError(t, err)
		assert.Equal(t, held, len(others) == 0)

		sum.Held = false
		require.NoError(t, l.RecordPastPurges(t.Context(), sum))
		others, err = l.Purges(t.Context(), sharding.NewIncarnation().String())
		require.NoError(t, err)
		assert.Len(t, others, 1, "after a release")
	}
}
