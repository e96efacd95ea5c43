//go:build unix

package postgres

import (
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
