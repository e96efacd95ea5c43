package replica

import (
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/storage/pebblestore"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// resizable is a disk that is full once it has a size.
type resizable struct {
	vfs.FS
	size atomic.Uint64
}

func (f *resizable) GetDiskUsage(string) (vfs.DiskUsage, error) {
	if size := f.size.Load(); size > 0 {
		return vfs.DiskUsage{AvailBytes: size / 20, TotalBytes: size}, nil
	}
	return vfs.DiskUsage{AvailBytes: 1 << 40, TotalBytes: 1 << 40}, nil
}

// The error names the reserve, which depends on the disk's size. The fault keeps the former text until the next tick.
func TestFullDiskKeepsItsReasonWhenItsSizeChanges(t *testing.T) {
	fs, log := &resizable{FS: vfs.NewMem()}, slog.New(slog.DiscardHandler)
	disk, err := pebblestore.Open(pebblestore.Config{Dir: "store", FS: fs, Logger: log})
	require.NoError(t, err)
	var now atomic.Int64
	s, err := Open(Config{
		Machine: replication.Config{Self: sharding.Member{Node: "a", Incarnation: disk.ID()}, Timeout: timeout},
		Disk:    disk,
		Now:     func() sharding.Instant { return sharding.Instant(1).Add(time.Duration(now.Load())) },
		Logger:  log,
	})
	require.NoError(t, err)
	defer s.Close()
	resize := func(size uint64) {
		fs.size.Store(size)
		disk.Notice(0)
		s.poll()
	}
	require.Equal(t, reason.None, s.Health().Reason)

	resize(1 << 30)
	for range 8 { // the machine takes a longer step for a pause of the process
		now.Add(int64(timeout / 4))
		s.post(replication.Ticked{})
	}
	require.Equal(t, reason.DiskFull, s.Health().Reason)

	resize(1 << 29)
	h := s.Health()
	require.Equal(t, reason.DiskFull, h.Reason, h.Fault)
}
