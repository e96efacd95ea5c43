//go:build unix

package pgtest

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"
)

// Prepare returns a function that runs a query on one connection, and returns the number of rows that it has read.
func (s *Server) Prepare(t testing.TB, sql string) func(args ...any) (int, error) {
	conn, err := pgx.Connect(t.Context(), s.URL)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, conn.Close(context.Background())) })
	return func(args ...any) (int, error) {
		rows, _ := conn.Query(t.Context(), sql, args...) // CollectRows returns the error
		found, err := pgx.CollectRows(rows, pgx.RowToMap)
		return len(found), err
	}
}
