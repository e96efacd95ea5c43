package pebblestore

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

func cart(shard int) journal.Place {
	return journal.Place{Type: "cart", Shard: sharding.ShardID(shard)}
}

// documents returns the same incompressible rows for a shard on every call, in key order.
func documents(shard, count, size int) (rows []journal.Row) {
	random := rand.NewChaCha8([32]byte{byte(shard)})
	for i := range count {
		value := make([]byte, size)
		random.Read(value)
		rows = append(rows, journal.Row{Entity: fmt.Sprintf("e%04d", i), Key: []byte("s"), Value: value})
	}
	return rows
}

// rot flips one bit in place, so that open descriptors see it too.
func rot(t *testing.T, fs vfs.FS, name string, at int) {
	b := content(t, fs, name)
	f, err := fs.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	require.NoError(t, err)
	_, err = f.WriteAt([]byte{b[at] ^ 4}, int64(at))
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

// Verify finds damage that the block cache hides from readers, and only in the shard that has it.
func TestVerify(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, "store", fs)
	_, put, err := s.Attach(func(journal.Position, error) {})
	require.NoError(t, err)
	for shard := range 3 {
		put(&replication.Write{Place: cart(shard), Apply: []replication.Record{{Rows: documents(shard, 100, 300)}}})
	}
	require.NoError(t, s.Close())
	s = open(t, "store", fs)
	defer s.Close()
	require.NoError(t, s.Verify(t.Context(), cart(1)))
	_, _, err = s.Piece(cart(1), nil, 1<<30)
	require.NoError(t, err)

	tables := files(t, fs, ".sst")
	name := tables[len(tables)-1]
	rot(t, fs, name, len(content(t, fs, name))/2)
	_, _, err = s.Piece(cart(1), nil, 1<<30)
	require.NoError(t, err, "the block is cached")
	require.ErrorIs(t, s.Verify(t.Context(), cart(1)), journal.ErrDamaged)
	require.NoError(t, s.Verify(t.Context(), cart(0)))
	require.NoError(t, s.Verify(t.Context(), cart(2)))
	require.NoError(t, s.Verify(t.Context(), journal.Place{Type: "unknown"}))

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	require.ErrorIs(t, s.Verify(ended, cart(0)), context.Canceled)
	require.NoError(t, fs.Remove(name))
	require.ErrorIs(t, s.Verify(t.Context(), cart(0)), journal.ErrDamaged)
}
