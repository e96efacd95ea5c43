//go:build unix

package postgres

import (
	"log/slog"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/journal/journaltest"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
	"github.com/droverhq/drover/sharding"
)

// A role that may only read and write rows needs tables that exist, and nothing else.
func testRoleWithoutCreate(t *testing.T, server *pgtest.Server) {
	server.SQL(`CREATE ROLE app LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC`)
	url := server.URL + "&user=app"
	_, err := Open(t.Context(), Config{URL: url, Logger: slog.Default()})
	require.ErrorContains(t, err, "permission denied")

	owner := open(t, server.URL) // the first start of a node
	require.NoError(t, owner.RecordKind(t.Context(), "other", "kv"))
	require.NoError(t, owner.Close())
	server.SQL(`GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO app`)
	s := open(t, url)
	_, err = journal.CheckKind(t.Context(), s, "cart", "cart")
	require.NoError(t, err)
	l := journaltest.Own(t, s, place, 1)
	l.Settle(t, add(t, l, change(1)))
	require.NoError(t, s.Close())
}

// CREATE TABLE IF NOT EXISTS can fail if another session creates the table.
func testConcurrentFirstStarts(t *testing.T, server *pgtest.Server) {
	var starts sync.WaitGroup
	for range 4 {
		starts.Go(func() {
			s, err := Open(t.Context(), Config{URL: server.URL, Logger: slog.Default()})
			if assert.NoError(t, err) {
				assert.NoError(t, s.Close())
			}
		})
	}
	starts.Wait()
}

// An engine that commits each schema change at once keeps the tables of a first start that was interrupted.
func testHalfOfTheTables(t *testing.T, server *pgtest.Server) {
	require.NoError(t, open(t, server.URL).Close())
	server.SQL(`DROP TABLE drover_rows; DELETE FROM drover_schema`)
	require.NoError(t, open(t, server.URL).Close())
	assert.Equal(t, "1", server.SQL(`SELECT version FROM drover_schema`))
}

// An older release would export a state without its deltas, so it must refuse tables that this one has written.
func testNewRowsRaiseTheVersion(t *testing.T, server *pgtest.Server) {
	require.NoError(t, open(t, server.URL).Close())
	server.SQL(`CREATE ROLE narrow LOGIN; GRANT ALL ON ALL TABLES IN SCHEMA public TO narrow;
		REVOKE UPDATE ON drover_schema FROM narrow`)
	for i, c := range []struct{ user, version string }{
		{"&user=narrow", "1"}, // the write succeeds all the same
		{"", "5"},
	} {
		server.SQL(`UPDATE drover_schema SET version = 1`)
		s := open(t, server.URL+c.user)
		l := journaltest.Own(t, s, place, sharding.Epoch(i+1))
		l.Settle(t, add(t, l, []journal.Row{{Entity: "ada", Key: []byte("s"), Value: []byte{1}}}))
		assert.Equal(t, c.version, server.SQL(`SELECT version FROM drover_schema`), "%#v", c)
		require.NoError(t, s.Close())
	}

	require.NoError(t, open(t, server.URL).Close())
}

// A restore from a dump takes the version back, and breaks no connection.
func TestVersionIsRaisedAgainAfterARestore(t *testing.T) {
	if testing.Short() {
		t.Skip("starts PostgreSQL")
	}
	t.Parallel()
	server := pgtest.Start(t)
	s := open(t, server.URL)
	defer s.Close()
	for epoch := range sharding.Epoch(3) {
		l := journaltest.Own(t, s, place, epoch+1)
		l.Settle(t, add(t, l, []journal.Row{{Entity: "ada", Key: []byte("t\x00"), Value: []byte{1}}}))
		require.Equal(t, "5", server.SQL(`SELECT version FROM drover_schema`))
		server.SQL(`UPDATE drover_schema SET version = 1;
			DELETE FROM drover_rows WHERE type = 'cart'; DELETE FROM drover_shards WHERE type = 'cart'`)
		require.True(t, s.verify(t.Context()))
		require.ErrorIs(t, l.Ended(t), journal.ErrLost)
	}
}
