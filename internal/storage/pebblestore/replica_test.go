package pebblestore_test

import (
	"log/slog"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/pebblestore"
	"github.com/droverhq/drover/internal/storage/replica"
	"github.com/droverhq/drover/sharding"
)

// open opens a store as a node without peers does.
func open(t testing.TB, dir string, fs vfs.FS) *replica.Store {
	log := slog.New(slog.DiscardHandler)
	disk, err := pebblestore.Open(pebblestore.Config{Dir: dir, FS: fs, Logger: log})
	require.NoError(t, err)
	s, err := replica.Open(replica.Config{
		Disk:     disk,
		Send:     func(sharding.Member, []byte, bool) {},
		ToLeader: func(protocol.Message) {},
		Now:      sys.Now,
		Logger:   log,
	})
	require.NoError(t, err)
	return s
}
