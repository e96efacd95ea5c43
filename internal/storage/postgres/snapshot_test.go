//go:build unix

package postgres

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
)

// A backup goes at the pace of its reader, so the server's timeouts do not apply to it. They apply again afterwards.
func testSlowBackup(t *testing.T, server *pgtest.Server) {
	f := newFixture(t, server, "&idle_in_transaction_session_timeout=1min&statement_timeout=1min")
	const timeouts = `SELECT current_setting('idle_in_transaction_session_timeout') || ' ' ||
		current_setting('statement_timeout')`
	view, err := f.NewSnapshot(t.Context())
	require.NoError(t, err)
	require.NoError(t, view.Pin(t.Context()))
	f.a.Settle(t, add(t, f.a, change(2)))

	var during, after string
	var rows []journal.Row
	assert.NoError(t, view.(*snapshot).tx.QueryRow(t.Context(), timeouts).Scan(&during))
	assert.NoError(t, view.Scan(t.Context(), place, 1, func(r journal.Row) error {
		rows = append(rows, r)
		return nil
	}))
	view.Close()
	require.NoError(t, f.scans.QueryRow(t.Context(), timeouts).Scan(&after))
	assert.Equal(t, change(1), rows)
	assert.Equal(t, "0 0", during)
	assert.Equal(t, "1min 1min", after)
}

// A split scans a shard at the pace of its writes, so statement_timeout does not apply to it.
func testSlowScan(t *testing.T, server *pgtest.Server) {
	f := newFixture(t, server, "&statement_timeout=1s")
	f.exec(`ALTER TABLE drover_rows RENAME TO stored_rows;
		CREATE VIEW drover_rows AS SELECT * FROM stored_rows WHERE (SELECT pg_sleep(1.2)::text = '')`)
	var rows []journal.Row
	assert.NoError(t, f.a.Scan(t.Context(), 1, func(r journal.Row) error {
		rows = append(rows, r)
		return nil
	}))
	assert.Equal(t, change(1), rows)
}

// After an adoption, a child may copy its rows from a parent that has never been opened.
func testSnapshotOfAnUnusedShard(t *testing.T, server *pgtest.Server) {
	view, err := newFixture(t, server, "").NewSnapshot(t.Context())
	require.NoError(t, err)
	defer view.Close()
	require.NoError(t, view.Pin(t.Context()))
	unused, none := journal.Place{Type: "cart", Shard: 99}, func(journal.Row) error { return assert.AnError }
	assert.NoError(t, view.Scan(t.Context(), unused, 0, none))
	assert.ErrorContains(t, view.Scan(t.Context(), unused, 1, none), "has 0 records")
}

// A snapshot streams a shard in order. A sort would delay the first row, and copy the shard into temporary files.
func testLargeSnapshot(t *testing.T, server *pgtest.Server) {
	f := newFixture(t, server, "&effective_cache_size=64kB&work_mem=64kB&temp_file_limit=0")
	const count = 5000
	f.exec(fmt.Sprintf(`INSERT INTO drover_rows SELECT 'large', 0, md5(i::text)::bytea, 's', repeat('x', 400)::bytea
		FROM generate_series(1, %d) i; ANALYZE drover_rows`, count))
	view, err := f.NewSnapshot(t.Context())
	require.NoError(t, err)
	defer view.Close()
	require.NoError(t, view.Pin(t.Context()))
	var ids []string
	require.NoError(t, view.Scan(t.Context(), journal.Place{Type: "large"}, 0, func(r journal.Row) error {
		ids = append(ids, r.Entity)
		return nil
	}))
	assert.True(t, len(ids) == count && slices.IsSorted(ids))
}
