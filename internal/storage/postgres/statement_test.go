//go:build unix

package postgres

import (
	"crypto/rand"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/journal/journaltest"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
	"github.com/droverhq/drover/sharding"
)

// refuseTwoChanges makes PostgreSQL refuse a statement that changes drover_rows twice, with CockroachDB's error code.
const refuseTwoChanges = `
	CREATE FUNCTION once() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
		IF current_query() ~ 'INSERT INTO drover_rows' THEN RAISE feature_not_supported; END IF;
		RETURN NULL;
	END $$;
	CREATE TRIGGER once BEFORE DELETE ON drover_rows EXECUTE FUNCTION once()`

// replace deletes one row of the entity "ada", and writes another.
func replace(old, with string) []journal.Row {
	return []journal.Row{{Entity: "ada", Key: []byte(old)}, {Entity: "ada", Key: []byte(with), Value: []byte("1")}}
}

// A write that takes two statements is atomic and fenced too, also through a pooler.
func testOneChangeOfATable(t *testing.T, server *pgtest.Server) {
	s := open(t, pgtest.StartBouncer(t, server).URL)
	defer s.Close()
	defer s.end()
	server.SQL(refuseTwoChanges + `;
		CREATE FUNCTION reject() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE check_violation; END $$;
		CREATE CONSTRAINT TRIGGER reject AFTER INSERT ON drover_rows INITIALLY DEFERRED
			FOR EACH ROW WHEN (NEW.key = 'fails at commit') EXECUTE FUNCTION reject();
		ALTER TABLE drover_rows ADD CHECK (key <> 'fails at once')`)
	keys := func() string {
		return server.SQL(`SELECT convert_from(key, 'UTF8') FROM drover_rows WHERE entity = 'ada'`)
	}
	l := journaltest.Own(t, s, place, 1)
	l.Settle(t, add(t, l, change(1)))
	at := add(t, l, replace("n", "kept"))
	require.Eventually(t, func() bool { return l.Durable() == at || s.Refuses() != nil }, patience, time.Millisecond)
	require.NoError(t, s.Refuses())
	assert.Equal(t, "kept", keys())

	for _, key := range []string{"fails at once", "fails at commit"} {
		add(t, l, replace("kept", key))
		require.ErrorIs(t, l.Ended(t), journal.ErrLost, key)
		assert.Equal(t, "kept", keys(), key)
		s.rejected.Clear()
		l = journaltest.Own(t, s, place, 1)
	}

	server.SQL(`UPDATE drover_shards SET position = position + 5`)
	add(t, l, replace("kept", "at another position"))
	require.ErrorIs(t, l.Ended(t), journal.ErrLost)
	assert.Equal(t, "kept", keys())

	l = journaltest.Own(t, s, place, 1)
	server.SQL(`UPDATE drover_shards SET epoch = 2`)
	add(t, l, replace("kept", "fenced"))
	require.ErrorIs(t, l.Ended(t), journal.ErrFenced)
	assert.Equal(t, "kept", keys())
}

// No new owner can come between the two statements of a write.
func testDeletionLocksItsShard(t *testing.T, server *pgtest.Server) {
	f := newFixture(t, server, "")
	m := gather([]*journal.Record{{Tail: f.a.Log.(*shardLog).Tail, At: 2, Rows: replace("n", "m")}})
	moves, _, deletes := m.arguments()
	tx, err := f.pool.Begin(t.Context())
	require.NoError(t, err)
	defer func() { require.NoError(t, tx.Rollback(t.Context())) }()
	_, err = tx.Exec(t.Context(), deleteStatement, append(moves, deletes...)...)
	require.NoError(t, err)
	_, err = f.pool.Exec(t.Context(), `SELECT 1 FROM drover_shards FOR UPDATE NOWAIT`)
	assert.ErrorContains(t, err, "could not obtain lock")
}

// A node that vanishes while it sends a write holds no lock for which the next owner would wait.
func testWriteCutOff(t *testing.T, server *pgtest.Server) {
	network := pgtest.NewProxy(t, server.URL)
	s, next := open(t, network.URL+"&pool_max_conns=1"), open(t, server.URL)
	defer next.Close()
	defer s.Close()
	defer s.end()
	l := journaltest.Own(t, s, place, 1)
	l.Settle(t, add(t, l, change(1)))
	lost := network.LoseAfter(256 << 10)
	add(t, l, append(replace("n", "m"), journal.Row{Entity: "bob", Key: []byte("n"), Value: make([]byte, 1<<20)}))
	require.Eventually(t, lost, patience, time.Millisecond)

	now := journaltest.Own(t, next, place, 2)
	assert.EqualValues(t, 1, now.Durable())
	now.Settle(t, add(t, now, change(2)))
}

// IDs and keys are bytes, whatever the database's encoding and its syntax for strings. The longest ones fit the index
// although they do not compress.
func testUnusualBytes(t *testing.T, server *pgtest.Server) {
	server.SQL(`CREATE DATABASE latin ENCODING 'LATIN1' TEMPLATE template0`)
	s := open(t, server.URL+"&dbname=latin&standard_conforming_strings=off&bytea_output=escape")
	defer s.Close()
	defer s.end()
	random := func(n int) []byte {
		b := make([]byte, n)
		rand.Read(b)
		b[0] = 'z'
		return b
	}
	p := journal.Place{Type: sharding.TypeName(strings.Repeat("t", 64))}
	l := journaltest.Own(t, s, p, 1)
	ids := []string{"B", "a", "a\x00", `a\x00`, string(random(sharding.MaxEntityID)), "\xff€"}
	for _, id := range ids {
		rows := []journal.Row{{Entity: id, Key: random(1500), Value: []byte("\x00\xff")}}
		got, err := l.Rows(t.Context(), add(t, l, rows), id, nil, 0)
		require.NoError(t, err)
		require.Equal(t, rows, got)
	}
	listed, err := s.List(t.Context(), journal.Listing{Type: p.Type, Limit: 10})
	require.NoError(t, err)
	require.Len(t, listed, len(ids))
	for i, e := range listed {
		assert.Equal(t, ids[i], e.ID)
	}
}

// BenchmarkWrite measures one transaction for 8 shards, in a table of 100,000 rows.
func BenchmarkWrite(b *testing.B) {
	server := pgtest.Start(b)
	for _, name := range []string{"upserts", "deletes", "split"} {
		b.Run(name, func(b *testing.B) {
			db := server.NewDatabase(b)
			s := open(b, db.URL)
			defer s.Close()
			db.SQL(`INSERT INTO drover_rows SELECT 'cart', n % 8, n::text::bytea, 's', '1'
				FROM generate_series(1, 100000) n; ANALYZE`)
			if name == "split" {
				db.SQL(refuseTwoChanges)
			}
			var tails []*journal.Tail
			for shard := range sharding.ShardID(8) {
				l := journaltest.Own(b, s, journal.Place{Type: "cart", Shard: shard}, 1)
				tails = append(tails, l.Log.(*shardLog).Tail)
			}
			for at := journal.Position(1); b.Loop(); at++ {
				var records []*journal.Record
				for _, tail := range tails {
					rows := replace(fmt.Sprint(at-1), fmt.Sprint(at))
					if name == "upserts" {
						rows = rows[1:]
					}
					records = append(records, &journal.Record{Tail: tail, At: at, Rows: rows})
				}
				moved, err := s.send(gather(records))
				require.NoError(b, err)
				require.Len(b, moved, len(tails))
			}
		})
	}
}
