//go:build unix

package postgres

import (
	"log/slog"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/journal/journaltest"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
	"github.com/droverhq/drover/sharding"
)

// Two nodes share the server connections of a PgBouncer in transaction mode, with no option in their URL.
func testPgBouncer(t *testing.T, server *pgtest.Server) {
	bouncer := pgtest.StartBouncer(t, server)
	for shard := range sharding.ShardID(2) {
		s, log := openLoud(t, bouncer.URL)
		l := journaltest.Own(t, s, journal.Place{Type: "cart", Shard: shard}, 1)
		for n := range 10 {
			got, err := l.Rows(t.Context(), add(t, l, change(n)), "ada", nil, 0)
			require.NoError(t, err)
			require.Equal(t, change(n), got)
		}
		assert.Empty(t, log.String())
		require.NoError(t, s.Close())
	}

	direct := open(t, server.URL)
	assert.Equal(t, pgx.QueryExecModeCacheStatement, direct.pool.Config().ConnConfig.DefaultQueryExecMode,
		"without a pooler, statements are prepared once")
	require.NoError(t, direct.Close())
}

// PgBouncer refuses search_path in the URL. The error names the setting that works instead.
func testSearchPathThroughPgBouncer(t *testing.T, server *pgtest.Server) {
	server.SQL(`CREATE SCHEMA shop; DO $$ BEGIN
		EXECUTE format('ALTER ROLE postgres IN DATABASE %I SET search_path = shop', current_database()); END $$`)
	bouncer := pgtest.StartBouncer(t, server)
	_, err := Open(t.Context(), Config{URL: bouncer.URL + "&search_path=shop", Logger: slog.Default()})
	require.ErrorContains(t, err, "ALTER ROLE")
	require.NoError(t, open(t, bouncer.URL).Close())
	assert.Equal(t, "1", server.SQL(`SELECT version FROM shop.drover_schema`))
}
