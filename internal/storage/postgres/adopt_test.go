//go:build unix

package postgres

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/journal/journaltest"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
	"github.com/droverhq/drover/sharding"
)

// A node of the former cluster still runs, and has the same epoch as the new owner.
func testAdopt(t *testing.T, server *pgtest.Server) {
	_, err := Adopt(t.Context(), server.URL, AdoptOptions{})
	require.ErrorContains(t, err, "it has no tables of Drover")

	former, stopped := join(t, server.URL, "lost")
	old, other := journaltest.Own(t, former, place, 1), journal.Place{Type: "cart", Shard: 8}
	old.Settle(t, add(t, old, change(1)))
	journaltest.Own(t, former, other, 9)
	found, err := Adopt(t.Context(), server.URL, AdoptOptions{DryRun: true})
	require.NoError(t, err)
	assert.Equal(t, former.cluster.Load(), found.Former)
	assert.EqualValues(t, 2, found.Shards)
	require.Len(t, found.Types, 1)
	assert.Equal(t, place.Type, found.Types[0].Name)
	_, err = Adopt(t.Context(), server.URL, AdoptOptions{Accept: func([]StoredType) error { return assert.AnError }})
	require.Equal(t, assert.AnError, err)
	old.Settle(t, add(t, old, change(2)))

	id := sharding.NewIncarnation()
	_, err = Adopt(t.Context(), server.URL, AdoptOptions{ID: id})
	require.NoError(t, err)
	require.ErrorIs(t, tryOpen(t, former), errUnclaimed)
	s, _ := join(t, server.URL, "new")
	assert.Equal(t, id, s.ID())
	l := journaltest.Own(t, s, place, 1)
	journaltest.Own(t, s, other, 1)

	_, _ = old.Append(change(3)) // the store may have noticed by itself
	ended := old.Ended(t)
	require.ErrorIs(t, ended, journal.ErrLost)
	require.ErrorContains(t, ended, "drover cluster adopt")
	require.ErrorIs(t, tryOpen(t, former), journal.ErrUnavailable)
	require.ErrorContains(t, <-stopped, `it belongs to cluster "new"`)
	got, err := l.Rows(t.Context(), 0, "ada", nil, 0)
	require.NoError(t, err)
	assert.Equal(t, change(2), got)
}
