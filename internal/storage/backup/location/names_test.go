package location

import (
	"bytes"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/backup"
	"github.com/droverhq/drover/sharding"
)

// A backup with too many deleted entities to look through must not pass for one that has data.
func TestABackupOfManyDeletedEntitiesIsSparse(t *testing.T) {
	var file bytes.Buffer
	w, err := backup.NewWriter(&file, backup.Head{
		ID: sharding.NewIncarnation(), Cluster: sharding.NewIncarnation(), Types: []backup.Type{{Name: "t", Shards: 1}},
		Lineage: &protocol.BackupLineage{Last: 1, Timelines: []protocol.BackupTimeline{{ID: 1, First: 1}}},
	})
	require.NoError(t, err)
	random, saved := rand.NewChaCha8([32]byte{}), make([]byte, 1<<20)
	for range maxLookahead>>20 + 1 {
		_, _ = random.Read(saved)
		row := backup.Row{Entity: "e", Key: []byte(keeper.PastPrefix + "1"), Value: saved}
		require.NoError(t, w.Add(backup.Page{Type: "t", Rows: []backup.Row{row}}))
	}
	e, _, _, err := Identify(&file, time.Now(), "")
	require.NoError(t, err)
	listed, ok := parseName(e.Name)
	require.True(t, ok)
	require.True(t, listed.Sparse)
	listed.Bytes = 1
	require.Less(t, listed.quality(), Entry{Bytes: 1}.quality())
}
