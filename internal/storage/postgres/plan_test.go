//go:build unix

package postgres

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/journal/journaltest"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
	"github.com/droverhq/drover/sharding"
)

// A deletion reads about as many rows as it deletes, although the planner expects its shard to be nearly empty.
func testDeletionsWithPoorStatistics(t *testing.T, server *pgtest.Server) {
	const insert = `INSERT INTO drover_rows SELECT '%s', %s, n::text::bytea, 's', '' FROM generate_series(1, 10000) n;`
	m := &many{shards: map[journal.Place]*shardMove{}, rows: map[rowKey][]byte{}}
	m.shards[place] = &shardMove{tail: &journal.Tail{Epoch: 1}, from: 1, to: 2}
	for n := range rowsPerDelete {
		m.rows[rowKey{place, fmt.Sprint(n + 1), "s"}] = nil
	}
	moves, upserts, deletes := m.arguments()
	deletions := map[string]func(pgx.Tx) error{
		"one statement": func(tx pgx.Tx) error {
			_, err := tx.Exec(t.Context(), combinedStatement, slices.Concat(moves, upserts, deletes)...)
			return err
		},
		"two statements": func(tx pgx.Tx) error {
			_, err := tx.Exec(t.Context(), deleteStatement, slices.Concat(moves, deletes)...)
			return err
		},
		"a dropped type": func(tx pgx.Tx) error {
			p := purge{drop: protocol.Drop{Type: place.Type, Fence: 2}, shard: -1, entity: []byte{}, key: []byte{}}
			_, err := p.deleteSome(t.Context(), tx)
			return err
		},
	}
	for statistics, setUp := range map[string]string{
		"none":              "",
		"of an empty table": "VACUUM ANALYZE",
		"of another type":   fmt.Sprintf(insert, "user", "n") + "ANALYZE;",
	} {
		for _, plans := range []string{"force_generic_plan", "force_custom_plan"} {
			t.Run(statistics+", "+plans, func(t *testing.T) {
				f := newFixture(t, server, "&plan_cache_mode="+plans)
				f.exec(`ALTER TABLE drover_rows SET (autovacuum_enabled = off);
					DELETE FROM drover_rows WHERE type <> ''`)
				f.exec(setUp)
				f.exec(fmt.Sprintf(insert, place.Type, fmt.Sprint(place.Shard)))
				for name, deletion := range deletions {
					read, deleted := f.countRows(t, deletion)
					assert.Equal(t, rowsPerDelete, deleted, name)
					assert.Less(t, read, 3*deleted, name)
				}
			})
		}
	}
}

// Opening shards and looking for their alarms read a few rows for each, also after a time with nearly empty tables.
func testOpensAfterGrowth(t *testing.T, server *pgtest.Server) {
	const count = 500
	f := newFixture(t, server, "&pool_max_conns=1")
	f.exec(`ALTER TABLE drover_rows SET (autovacuum_enabled = off);
		ALTER TABLE drover_shards SET (autovacuum_enabled = off); ANALYZE`)
	openShards := func(n int) []sharding.ShardID {
		var ids []sharding.ShardID
		var numbers []int64
		for i := range n {
			ids, numbers = append(ids, sharding.ShardID(i)), append(numbers, int64(i))
		}
		_, err := f.raiseEpochs(slices.Repeat([]string{"user"}, n), numbers, slices.Repeat([]int64{1}, n))
		require.NoError(t, err)
		withAlarms, err := f.Stirring(t.Context(), "user", ids)
		require.NoError(t, err)
		return withAlarms
	}
	rowsRead := func(table string) (n int) {
		_, err := f.pool.Exec(t.Context(), `SELECT pg_stat_force_next_flush()`)
		require.NoError(t, err)
		require.NoError(t, f.pool.QueryRow(t.Context(),
			`SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_user_tables WHERE relname = $1`, table).Scan(&n))
		return n
	}
	for range 10 { // the server may keep a plan from the sixth call on
		require.Empty(t, openShards(10))
	}
	f.exec(`INSERT INTO drover_rows SELECT 'user', 3, '', n::text::bytea, '' FROM generate_series(1, 30000) n;
		INSERT INTO drover_shards SELECT 'other', n, 1, 0 FROM generate_series(1, 2000) n`)
	assert.Equal(t, []sharding.ShardID{3}, openShards(count))
	assert.Less(t, rowsRead("drover_rows"), 10*count)
	assert.Less(t, rowsRead("drover_shards"), 100*count) // the periodic check of the open logs reads it too
}

// countRows returns how many rows of drover_rows a transaction reads and deletes. It rolls the transaction back.
func (f *fixture) countRows(t *testing.T, do func(pgx.Tx) error) (read, deleted int) {
	tx, err := f.pool.Begin(t.Context())
	require.NoError(t, err)
	defer func() { require.NoError(t, tx.Rollback(t.Context())) }()
	const count = `SELECT seq_tup_read + pg_stat_get_xact_tuples_returned('drover_rows_pkey'::regclass) - $1,
		n_tup_del - $2 FROM pg_stat_xact_user_tables WHERE relname = 'drover_rows'`
	require.NoError(t, tx.QueryRow(t.Context(), count, 0, 0).Scan(&read, &deleted))
	require.NoError(t, do(tx))
	require.NoError(t, tx.QueryRow(t.Context(), count, read, deleted).Scan(&read, &deleted))
	return read, deleted
}

// Statements that have run on tiny, analyzed tables read few rows once those have grown.
func testGrowthAfterATrial(t *testing.T, server *pgtest.Server) {
	for _, c := range []struct {
		rows   int
		pooled bool
	}{{0, false}, {30, false}, {150, false}, {30, true}} {
		url := server.URL
		if c.pooled {
			url = pgtest.StartBouncer(t, server).URL
		}
		s := open(t, url+"&pool_max_conns=1")
		l := journaltest.Own(t, s, place, 1)
		const insert = `INSERT INTO drover_rows SELECT 'cart', 7, int4send(n), 's', '' FROM generate_series(%d, %d) n;`
		server.SQL(`ALTER TABLE drover_rows SET (autovacuum_enabled = off); DELETE FROM drover_rows WHERE type <> ''`)
		server.SQL(`VACUUM FULL drover_rows`)
		server.SQL(fmt.Sprintf(insert, 1, c.rows) + `ANALYZE`)
		key := []byte("s")
		read := &reading{ctx: t.Context(), place: place, entity: "new", from: []byte{}, limit: math.MaxInt64}
		statements := map[string]func() (any, error){
			"load":  func() (any, error) { return s.readAlone(read) },
			"loads": func() (any, error) { return nil, s.readBatch([]*reading{read, read}) },
			"entries": func() (any, error) {
				return l.Select(t.Context(), "new", journal.Query{Keys: [][]byte{key}, Limit: 1, Bytes: 1})
			},
			"deletion": func() (any, error) {
				l.Settle(t, add(t, l, []journal.Row{{Entity: "new", Key: key}, {Entity: "old", Key: key}}))
				return nil, nil
			},
		}
		rowsRead := func() (n int) {
			_, err := s.pool.Exec(t.Context(), `SELECT pg_stat_force_next_flush()`)
			require.NoError(t, err)
			require.NoError(t, s.pool.QueryRow(t.Context(), `SELECT pg_stat_get_tuples_returned('drover_rows'::regclass)
				+ pg_stat_get_tuples_returned('drover_rows_pkey'::regclass)`).Scan(&n))
			return n
		}
		for _, run := range statements {
			for range 10 { // the server may keep a plan from the sixth call on
				_, err := run()
				require.NoError(t, err)
			}
		}
		server.SQL(fmt.Sprintf(insert, 1000, 6000))
		if c.rows == 0 { // as watch does within a second
			require.True(t, s.checkSizes(t.Context()))
		}
		for name, run := range statements {
			before := rowsRead()
			_, err := run()
			require.NoError(t, err)
			assert.Less(t, rowsRead()-before, 2500, "%s, %+v", name, c)
		}
		require.NoError(t, s.Close())
	}
}

func testOldSnapshot(t *testing.T, server *pgtest.Server) {
	s, log := openLoud(t, server.URL)
	defer s.Close()
	holder, err := pgx.Connect(t.Context(), server.URL+"&application_name=report")
	require.NoError(t, err)
	defer holder.Close(t.Context())
	_, err = holder.Exec(t.Context(), `BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1`)
	require.NoError(t, err)
	server.SQL(`DO $$ BEGIN FOR i IN 1..1000 LOOP PERFORM txid_current(); COMMIT; END LOOP; END $$`)
	var w snapshotWatch
	for _, after := range []time.Duration{0, time.Minute, 2 * time.Minute} {
		s.checkSnapshots(t.Context(), &w, time.Now().Add(after))
	}
	assert.Regexp(t, fmt.Sprintf(`^.*snapshot.* age=\w+ .*pid=%d application=report.*\n$`, holder.PgConn().PID()),
		log.String(), "one warning")
}
