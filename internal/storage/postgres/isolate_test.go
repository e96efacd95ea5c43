//go:build unix

package postgres

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/journal/journaltest"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
)

// A row security policy rejects a row with the code of a missing privilege. Only the former ends a log.
func testRowSecurityPolicy(t *testing.T, server *pgtest.Server) {
	server.SQL(`CREATE ROLE tenant LOGIN; GRANT CREATE ON SCHEMA public TO tenant`)
	s := open(t, server.URL+"&user=tenant")
	defer s.Close()
	defer s.end()
	a, b := journaltest.Own(t, s, place, 1), journaltest.Own(t, s, journal.Place{Type: "cart", Shard: 8}, 1)
	server.SQL(`ALTER TABLE drover_rows ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
		CREATE POLICY good ON drover_rows USING (entity <> 'bad')`)
	add(t, a, []journal.Row{{Entity: "bad", Key: []byte("n"), Value: []byte("1")}})
	require.ErrorIs(t, a.Ended(t), journal.ErrLost)
	b.Settle(t, add(t, b, change(1)))

	server.SQL(`REVOKE INSERT ON drover_rows FROM tenant`)
	n := 1
	require.ErrorContains(t, refused(t, b, &n), "permission denied")
	server.SQL(`GRANT INSERT ON drover_rows TO tenant`)
	resumed(t, s, b, n)
}
