//go:build unix

package postgres

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/journal/journaltest"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
)

// fixture is a store on a database of its own, with two logs that have one record each.
type fixture struct {
	*Store
	log  *said
	a, b *journaltest.Owner
	exec func(sql string) // as an administrator
}

func newFixture(t *testing.T, server *pgtest.Server, options string) *fixture {
	url := fresh(t, server)
	admin, err := pgx.Connect(t.Context(), url)
	require.NoError(t, err)
	f := &fixture{exec: func(sql string) {
		_, err := admin.Exec(t.Context(), sql)
		require.NoError(t, err)
	}}
	f.Store, f.log = openLoud(t, url+options)
	t.Cleanup(func() {
		admin.Close(context.Background())
		f.end()
		f.Close()
	})
	f.a, f.b = journaltest.Own(t, f, place, 1), journaltest.Own(t, f, journal.Place{Type: "cart", Shard: 8}, 1)
	f.a.Settle(t, add(t, f.a, change(1)))
	f.b.Settle(t, add(t, f.b, change(1)))
	return f
}

func add(t *testing.T, l journal.Log, rows []journal.Row) journal.Position {
	at, err := l.Append(rows)
	require.NoError(t, err)
	return at
}

// demote makes the store's present connections read-only. New ones can write.
func (f *fixture) demote(t *testing.T) {
	c, err := f.pool.Acquire(t.Context()) // the pool has only one
	require.NoError(t, err)
	defer c.Release()
	_, err = c.Exec(t.Context(), `SET default_transaction_read_only = on`)
	require.NoError(t, err)
}

func TestDatabaseFaults(t *testing.T) {
	if testing.Short() {
		t.Skip("starts PostgreSQL")
	}
	t.Parallel()
	server := pgtest.Start(t)
	for name, test := range map[string]func(*testing.T, *pgtest.Server){
		"PgBouncer":                          testPgBouncer,
		"a role without CREATE":              testRoleWithoutCreate,
		"the first host hangs":               testFirstHostHangs,
		"a row security policy":              testRowSecurityPolicy,
		"two clusters":                       testTwoClusters,
		"released with drover cluster adopt": testAdopt,
		"serialization failures":             testSerializationFailures,
		"a write is cut off":                 testWriteCutOff,
		"a write stalls":                     testStalledWrite,
		"a write comes late":                 testLateWriteAfterFailover,
		"an open stalls":                     testStalledOpen,
		"a locked shard":                     testLockedShard,
		"many opens":                         testManyOpens,
		"a mixed batch of opens":             testMixedOpens,
		"a batch of reads":                   testBatchOfReads,
		"one change of a table":              testOneChangeOfATable,
		"concurrent first starts":            testConcurrentFirstStarts,
		"growth after a trial":               testGrowthAfterATrial,
		"an old snapshot":                    testOldSnapshot,
		"opens after growth":                 testOpensAfterGrowth,
		"a deletion locks its shard":         testDeletionLocksItsShard,
		"deletions with poor statistics":     testDeletionsWithPoorStatistics,
		"half of the tables":                 testHalfOfTheTables,
		"new rows raise the version":         testNewRowsRaiseTheVersion,
		"unusual bytes":                      testUnusualBytes,
		"a restricted purge":                 testRestrictedPurge,
		"a purge that stalls":                testStalledPurge,
		"a slow backup":                      testSlowBackup,
		"a large snapshot":                   testLargeSnapshot,
		"a slow scan":                        testSlowScan,
		"an unused shard":                    testSnapshotOfAnUnusedShard,
		"search_path in a pooler":            testSearchPathThroughPgBouncer,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, server.NewDatabase(t))
		})
	}
	run := func(name, options string, test func(*testing.T, *fixture)) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, newFixture(t, server, options))
		})
	}

	run("a write leaves a read-only server", "&pool_max_conns=1", func(t *testing.T, f *fixture) {
		f.demote(t)
		f.a.Settle(t, add(t, f.a, change(2)))
	})
	run("opening a log leaves a read-only server", "&pool_max_conns=1", func(t *testing.T, f *fixture) {
		f.demote(t)
		require.Eventually(t, func() bool {
			_, err := f.Open(t.Context(), journal.Place{Type: "cart", Shard: 9}, 1, func(journal.Position, error) {})
			return err == nil
		}, patience, 10*time.Millisecond)
	})

	for name, check := range map[string]string{
		"a constraint":      `entity <> 'bad'`,
		"statement_timeout": `CASE WHEN entity = 'bad' THEN pg_sleep(60)::text = '' ELSE true END`,
	} {
		run(name+" ends only the rejected log", "", func(t *testing.T, f *fixture) {
			f.exec(`ALTER TABLE drover_rows ADD CHECK (` + check + `)`)
			f.exec(`DO $$ BEGIN
				EXECUTE format('ALTER DATABASE %I SET statement_timeout = 400', current_database()); END $$`)
			f.pool.Reset()
			f.writing <- struct{}{} // the last two records share a batch, unless the writer takes all three
			add(t, f.b, change(2))
			add(t, f.a, append(change(2), journal.Row{Entity: "bad", Key: []byte("n"), Value: []byte("1")}))
			at := add(t, f.b, change(3))
			<-f.writing
			require.ErrorIs(t, f.a.Ended(t), journal.ErrLost)
			f.b.Settle(t, at)
			assert.EqualValues(t, 1, f.a.Durable())
			assert.Contains(t, f.log.String(), "the database rejects a write")
			require.NoError(t, f.Refuses())
			got, err := journaltest.Own(t, f, place, 1).Rows(t.Context(), 0, "ada", nil, 0)
			require.NoError(t, err)
			assert.Equal(t, change(1), got)
		})
	}

	run("a read does not wait for a write that is stuck", "", func(t *testing.T, f *fixture) {
		f.exec(`ALTER TABLE drover_shards RENAME TO away`)
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		_, err := f.a.Rows(ctx, add(t, f.a, change(2)), "ada", nil, 0)
		require.ErrorIs(t, err, journal.ErrUnavailable)
		f.exec(`ALTER TABLE away RENAME TO drover_shards`)
		resumed(t, f.Store, f.a, 2)
	})

	run("a log that went back ends without a write", "", func(t *testing.T, f *fixture) {
		f.exec(`UPDATE drover_shards SET position = 0 WHERE shard = 7`)
		f.exec(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity
			WHERE datname = current_database() AND application_name = 'drover'`)
		require.ErrorIs(t, f.a.Ended(t), journal.ErrLost)
		assert.Contains(t, f.log.String(), "the database has lost acknowledged writes")
		f.b.Settle(t, add(t, f.b, change(2)))
	})

	run("a log that went back ends although no connection did", "&pool_max_conns=1", func(t *testing.T, f *fixture) {
		require.Eventually(t, func() bool { return !f.connected.Load() }, patience, time.Millisecond)
		f.b.Settle(t, add(t, f.b, change(2)))
		f.exec(`UPDATE drover_shards SET position = 0 WHERE shard = 7`)
		require.ErrorIs(t, f.a.Ended(t), journal.ErrLost)
	})
}
