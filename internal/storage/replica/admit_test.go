package replica

import (
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
)

// filling is a disk that reaches its reserve on demand.
type filling struct {
	vfs.FS
	full atomic.Bool
}

func (f *filling) GetDiskUsage(string) (vfs.DiskUsage, error) {
	if f.full.Load() {
		return vfs.DiskUsage{AvailBytes: 100 << 20, TotalBytes: 1 << 40}, nil
	}
	return vfs.DiskUsage{AvailBytes: 1 << 40, TotalBytes: 1 << 40}, nil
}

// At its reserve a node opens shards and takes deletes, as an owner and as a standby.
func TestDeletesAtTheReserve(t *testing.T) {
	fs := &filling{FS: vfs.NewMem()}
	a := open(t, "a", fs)
	defer a.Close()
	put, remove := []journal.Row{{Entity: "x", Value: make([]byte, 100)}}, []journal.Row{{Entity: "x"}}
	log, err := a.Open(t.Context(), here, 1, ignore)
	require.NoError(t, err)
	_, err = log.Append(put)
	require.NoError(t, err)
	fs.full.Store(true)
	require.Eventually(t, func() bool { return a.Refuses() != nil }, timeout, poll)

	log, err = a.Open(t.Context(), here, 2, ignore)
	require.NoError(t, err)
	from := func(rows []journal.Row) error {
		records := []replication.Record{{Rows: rows}}
		return a.refusesMessage(&replication.Message{Kind: replication.Append, Place: here, Records: records})
	}
	require.ErrorIs(t, from(put), journal.ErrDiskFull)
	require.NoError(t, from(remove))
	_, err = log.Append(put)
	require.ErrorIs(t, err, journal.ErrDiskFull)
	at, err := log.Append(remove)
	require.NoError(t, err)
	rows, err := log.Rows(t.Context(), at, "x", nil, 0)
	require.NoError(t, err)
	require.Empty(t, rows)
}
