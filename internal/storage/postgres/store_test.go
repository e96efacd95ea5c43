//go:build unix

package postgres

import (
	"fmt"
	"log/slog"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/journal/journaltest"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
	"github.com/droverhq/drover/sharding"
)

const patience = 60 * time.Second

var testCluster = sharding.NewIncarnation()

func open(t testing.TB, url string) *Store {
	s, err := Open(t.Context(), Config{URL: url, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	s.Join(testCluster)
	return s
}

var databases atomic.Int64

// fresh gives the URL of a new database of a server.
func fresh(t testing.TB, server *pgtest.Server) string {
	c, err := pgx.Connect(t.Context(), server.URL)
	require.NoError(t, err)
	defer c.Close(t.Context())
	name := fmt.Sprint("test", databases.Add(1))
	_, err = c.Exec(t.Context(), "CREATE DATABASE "+name)
	require.NoError(t, err)
	u, err := url.Parse(server.URL)
	require.NoError(t, err)
	u.Path = "/" + name
	return u.String()
}

func TestStore(t *testing.T) {
	if testing.Short() {
		t.Skip("starts PostgreSQL")
	}
	server := pgtest.Start(t)
	t.Run("gauge", func(t *testing.T) { testGauge(t, fresh(t, server)) })
	t.Run("layout", func(t *testing.T) { testLayout(t, fresh(t, server)) })
	t.Run("errors", func(t *testing.T) { testConnectErrors(t, server) })
	t.Run("purge", func(t *testing.T) { testPurge(t, fresh(t, server)) })
	journaltest.Run(t, true, func(t testing.TB) journaltest.Opener {
		url := fresh(t, server)
		return func() journal.Store { return open(t, url) }
	})
}

var place = journal.Place{Type: "cart", Shard: 7}

func change(n int) []journal.Row {
	return []journal.Row{{Entity: "ada", Key: []byte("n"), Value: []byte(fmt.Sprint(n))}}
}

// Two nodes believe that they own a shard. Only the newer owner's records count, however they interleave.
func TestTwoOwners(t *testing.T) {
	if testing.Short() {
		t.Skip("starts PostgreSQL")
	}
	url := fresh(t, pgtest.Start(t))
	a, b := open(t, url), open(t, url)
	old := journaltest.Own(t, a, place, 5)
	at, err := old.Append(change(1))
	require.NoError(t, err)
	old.Settle(t, at)
	now := journaltest.Own(t, b, place, 6)
	_, err = old.Append(change(2))
	require.NoError(t, err, "it does not know yet")
	require.ErrorIs(t, old.Ended(t), journal.ErrFenced)
	next, err := now.Append(change(3))
	require.NoError(t, err)
	assert.Equal(t, at+1, next)
	got, err := now.Rows(t.Context(), next, "ada", nil, 0)
	require.NoError(t, err)
	require.Len(t, got, 1)
	assert.Equal(t, "3", string(got[0].Value))
	require.NoError(t, a.Close())
	require.NoError(t, b.Close())
}

// The server is restarted, in order and by a crash, while records are written. Changes are refused by cause meanwhile.
// What was acknowledged is there, once, and writing goes on by itself.
func TestServerRestarts(t *testing.T) {
	if testing.Short() {
		t.Skip("starts PostgreSQL")
	}
	server := pgtest.Start(t)
	s := open(t, server.URL)
	l := journaltest.Own(t, s, place, 1)
	n := 0
	for _, end := range []func(){server.Stop, server.Kill} {
		written := make(chan struct{})
		go func() {
			defer close(written)
			for range 200 {
				if _, err := l.Append(change(n + 1)); err == nil {
					n++
				}
			}
		}()
		end()
		<-written
		require.Eventually(t, func() bool {
			_, err := l.Append(change(n + 1))
			if err == nil {
				n++
			}
			return err != nil
		}, patience, time.Millisecond)
		_, err := l.Append(change(0))
		require.ErrorIs(t, err, journal.ErrUnavailable)
		server.Run()
		l.Settle(t, journal.Position(n))
		require.Eventually(t, func() bool { return s.queue.Refuses() == nil }, patience, time.Millisecond)
	}
	got, err := l.Rows(t.Context(), 0, "ada", nil, 0)
	require.NoError(t, err)
	assert.Equal(t, fmt.Sprint(n), string(got[0].Value))
	require.NoError(t, s.Close())
}

// A database that has gone back, as after a failover to a copy that lagged, is told loudly: nobody goes on from it.
func TestDatabaseGoesBack(t *testing.T) {
	if testing.Short() {
		t.Skip("starts PostgreSQL")
	}
	url := fresh(t, pgtest.Start(t))
	s := open(t, url)
	l := journaltest.Own(t, s, place, 1)
	for n := range 5 {
		at, err := l.Append(change(n))
		require.NoError(t, err)
		l.Settle(t, at)
	}
	_, err := s.pool.Exec(t.Context(), "UPDATE drover_shards SET position = 3")
	require.NoError(t, err)
	_, err = l.Append(change(6))
	require.NoError(t, err)
	require.ErrorIs(t, l.Ended(t), journal.ErrLost)
	require.NoError(t, s.Close())
}

// What is wrong with the database is said at the start, without the password.
func TestBadDatabases(t *testing.T) {
	if testing.Short() {
		t.Skip("starts PostgreSQL")
	}
	server := pgtest.Start(t)
	for bad, want := range map[string]string{
		"nonsense://x": "postgres.url is not a PostgreSQL URL",
		"postgres://postgres:secret@127.0.0.1:1/x": `the database "x" at 127.0.0.1:1: `,
		server.URL + "&dbname=absent":              `database "absent" does not exist`,
	} {
		_, err := Open(t.Context(), Config{URL: bad, Logger: slog.Default()})
		require.ErrorContains(t, err, want)
		assert.NotContains(t, err.Error(), "secret")
	}
	url := fresh(t, server)
	s := open(t, url)
	_, err := s.pool.Exec(t.Context(), "UPDATE drover_schema SET version = 6")
	require.NoError(t, err)
	require.NoError(t, s.Close())
	_, err = Open(t.Context(), Config{URL: url, Logger: slog.Default()})
	require.ErrorContains(t, err, "its tables have version 6, and this release knows version 5")
}
