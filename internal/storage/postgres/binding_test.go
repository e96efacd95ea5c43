//go:build unix

package postgres

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/journal/journaltest"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
	"github.com/droverhq/drover/sharding"
)

// join opens a store for a node of a new cluster. stopped receives the reason for which the node would stop.
func join(t *testing.T, url, name string) (s *Store, stopped chan error) {
	stopped = make(chan error, 100)
	s, err := Open(t.Context(), Config{
		URL: url, Logger: slog.New(slog.DiscardHandler), Cluster: Cluster{Name: name},
		OnMismatch: func(err error) { stopped <- err },
	})
	require.NoError(t, err)
	t.Cleanup(func() { s.Close() })
	require.ErrorIs(t, tryOpen(t, s), errNoCluster)
	s.Join(sharding.NewIncarnation())
	return s, stopped
}

func tryOpen(t *testing.T, s *Store) error {
	_, err := s.Open(t.Context(), place, 1, func(journal.Position, error) {})
	return err
}

func testTwoClusters(t *testing.T, server *pgtest.Server) {
	a, _ := join(t, server.URL, "shop")
	l := journaltest.Own(t, a, place, 1)

	b, stopped := join(t, server.URL, "staging")
	want := fmt.Sprintf(`it belongs to cluster "shop" (%s), and this node to cluster "staging" (%s)`,
		a.cluster.Load().ID, b.cluster.Load().ID)
	require.ErrorContains(t, tryOpen(t, b), want)
	require.ErrorContains(t, <-stopped, want)
	_, err := b.List(t.Context(), journal.Listing{Type: "cart", Limit: 1})
	require.ErrorContains(t, err, want)
	_, err = Open(t.Context(), Config{URL: server.URL, Logger: slog.Default(), Cluster: *b.cluster.Load()})
	require.ErrorContains(t, err, want, "a node that knows its cluster does not start")
	l.Settle(t, add(t, l, change(1)))
}
