package entity

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
)

func (s *shop) loan() *shardlog.Handle {
	l, err := s.Acquire(s.t.Context(), 0, shardlog.ForLog)
	require.NoError(s.t, err)
	s.t.Cleanup(l.Close)
	return l
}

func TestSealedShardIsNotServed(t *testing.T) {
	ctx := t.Context()
	var rows []journal.Row
	keep := func(r journal.Row) error { rows = append(rows, r); return nil }
	from := newShop(t, journal.NewMemory())
	from.want(from.ask("a", "plus", 42, 0), protocol.StatusOK, "42")
	require.NoError(t, from.loan().Scan(ctx, keep))
	require.ErrorIs(t, from.loan().Seal(ctx), shardlog.ErrNotEmpty)
	require.ErrorIs(t, from.loan().Fill(ctx, rows), shardlog.ErrUnsealed)

	s := newShop(t, journal.NewMemory())
	s.want(s.ask("a", "show", "{}", 0), protocol.StatusOK, "0") // it is in memory now, without state

	// The next generation knows the seal from the store alone.
	for range 2 {
		require.NoError(t, s.loan().Seal(ctx))
		require.NoError(t, s.loan().Fill(ctx, rows))
		s.want(s.ask("a", "plus", 1, 0), protocol.StatusUnavailable, "being restored")
		require.ErrorIs(t, s.loan().Scan(ctx, keep), shardlog.ErrSealed)
		s.epoch++
		s.begin()
	}
	require.NoError(t, s.loan().Unseal(ctx))
	s.want(s.ask("a", "plus", 1, 0), protocol.StatusOK, "43")

	s.Suspend([]protocol.ShardEpoch{{Epoch: s.epoch}})
	_, err := s.Acquire(ctx, 0, shardlog.ForLog)
	require.ErrorIs(t, err, ErrNotHere, "without a lease its rows may be old")
}
