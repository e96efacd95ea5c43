//go:build unix

package postgres

import (
	"context"
	"log/slog"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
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

// A drop works through PgBouncer, with a role that may only read and write rows, and with bytea_output = escape.
func testRestrictedPurge(t *testing.T, server *pgtest.Server) {
	s := open(t, server.URL)
	journaltest.Own(t, s, place, 1)
	require.NoError(t, s.RecordKind(t.Context(), "cart", "kv"))
	require.NoError(t, s.Close())
	server.SQL(`
		INSERT INTO drover_rows SELECT t, i % 2, int4send(i), '\x5c00ff', 'v'
		FROM generate_series(1, 2500) i, unnest(ARRAY['cart', 'cart2']) t;
		CREATE ROLE purger;
		GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO purger;
		DO $$ BEGIN
			EXECUTE format('ALTER DATABASE %I SET bytea_output = escape', current_database());
			EXECUTE format('ALTER ROLE postgres IN DATABASE %I SET role = purger', current_database());
		END $$`)
	require.Equal(t, "purger", server.SQL(`SELECT current_user`))
	d := protocol.Drop{Type: "cart", Fence: 5, Database: s.ID()}
	require.NoError(t, Purge(t.Context(), pgtest.StartBouncer(t, server).URL, Cluster{ID: testCluster}, d))
	assert.Equal(t, "cart2 2500", server.SQL(`
		SELECT type || ' ' || count(*) FROM drover_rows WHERE type <> '' GROUP BY type`))
	assert.Equal(t, "0", server.SQL(`SELECT count(*) FROM drover_kinds`))
}

// A step of a drop locks the claim, which each node writes when it starts. The server must end the transaction of a
// node that has vanished.
func testStalledPurge(t *testing.T, server *pgtest.Server) {
	require.NoError(t, open(t, server.URL).Close())
	conn, err := pgx.Connect(t.Context(), server.URL)
	require.NoError(t, err)
	defer conn.Close(t.Context())
	var timeout string
	p := &purge{conn: conn, drop: protocol.Drop{Type: "cart"}}
	require.NoError(t, p.transact(t.Context(), func(ctx context.Context, tx pgx.Tx) error {
		return tx.QueryRow(ctx, `SHOW idle_in_transaction_session_timeout`).Scan(&timeout)
	}))
	assert.Equal(t, answerIn.String(), timeout)
}
