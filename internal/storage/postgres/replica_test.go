//go:build unix

package postgres

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal/journaltest"
	"github.com/droverhq/drover/internal/storage/postgres/pgtest"
)

// The URL names a primary and its synchronous replica, and has no options for them. Its sessions hide warnings.
func TestSynchronousReplica(t *testing.T) {
	if testing.Short() {
		t.Skip("starts PostgreSQL")
	}
	t.Parallel()
	pair := pgtest.StartPair(t)
	s := open(t, pair.URL+"&client_min_messages=error")
	defer s.Close()
	defer s.end()
	l := journaltest.Own(t, s, place, 1)
	l.Settle(t, add(t, l, change(1)))

	// The old primary stays up, read-only, as the first host.
	pair.Primary.Demote()
	pair.Promote()
	at := add(t, l, change(2))

	// The new primary has no replica yet. A commit whose wait is canceled succeeds with a warning.
	cancelWait := func() {
		pair.Primary.Await(`SELECT count(pg_cancel_backend(pid)) > 0 FROM pg_stat_activity
			WHERE wait_event = 'SyncRep' AND query LIKE '%WITH ours%'`)
		pair.Primary.Await(`SELECT count(*) > 0 FROM pg_stat_activity
			WHERE wait_event = 'SyncRep' AND query LIKE 'SELECT epoch, position%'`)
		require.Less(t, l.Durable(), at, "only one server has it")
		pair.Rebuild()
		resumed(t, s, l, int(at))
	}
	cancelWait()

	// The same holds for a write of two statements.
	pair.Primary.SQL(refuseTwoChanges)
	pair.Replica.Crash()
	at = add(t, l, replace("n", "z"))
	cancelWait()
}
