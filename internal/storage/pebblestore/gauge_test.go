package pebblestore

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/gauge"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
)

// The figure is that of the live rows, whatever the files hold, and the same after a restart.
func TestGauge(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, "store", fs)
	a, err := attach(s)
	require.NoError(t, err)
	random := rand.NewChaCha8([32]byte{})
	var live int64
	all := make([]journal.Row, 6000)
	for i := range all {
		all[i] = journal.Row{Entity: fmt.Sprint("e", i/2), Key: []byte{byte(i % 2)}, Value: make([]byte, 500)}
		_, _ = random.Read(all[i].Value[:100]) // the rest compresses
		live += int64(rowSize(all[i]))
	}
	require.NoError(t, a.write(&replication.Write{Place: place7, Wipe: true}))
	require.NoError(t, a.write(apply(place7, all...)))
	want := s.Gauge().Bytes()
	require.InEpsilon(t, live, want, 0.1)
	require.NoError(t, s.db.Load().Flush())
	require.NoError(t, a.write(apply(place7, all...)))
	require.NoError(t, a.write(apply(cart(8), all[:100]...)))
	require.Equal(t, want, s.Gauge().Bytes())
	require.NoError(t, s.db.Load().Flush())
	require.NoError(t, s.Close())

	s = open(t, "store", fs)
	defer s.Close()
	var page gauge.Page
	done, err := s.readPage(t.Context(), place7, &page)
	require.NoError(t, err)
	require.False(t, done)
	require.InEpsilon(t, live, page.Estimate, 0.15, "the first page sees through garbage and compression")
	for !done {
		done, err = s.readPage(t.Context(), place7, &page)
		require.NoError(t, err)
	}
	require.Equal(t, live, page.Bytes, "each row is read once")

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go s.Gauge().Run(ctx)
	s.Gauge().Follow(place7, true)
	require.Eventually(t, func() bool { return s.Gauge().Bytes() == want }, patience, poll)
	require.NoError(t, s.Drop(t.Context(), place7))
	require.Zero(t, s.Gauge().Bytes())
}
