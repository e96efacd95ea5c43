package postgres

import (
	"context"
	"time"
)

// Each write updates its shard's row, and steps over all versions of it that an open snapshot may still see. That
// update is the fence and the proof of a commit, also for nodes of earlier releases, so the store can only warn.
const (
	// A snapshot is old once both this time and this many transactions have passed.
	oldSnapshotAge          = 5 * time.Second
	oldSnapshotTransactions = 1000
	snapshotWarningInterval = 5 * time.Minute
)

// oldestSnapshot finds what keeps old row versions in this database: a session, a replica's feedback, a replication
// slot or a prepared transaction. The start of another role's transaction is hidden, and counts as now.
const oldestSnapshot = `
SELECT horizon::text, age(horizon), coalesce(pid, 0), coalesce(name, ''),
	coalesce(extract(epoch FROM now() - since), 0)::float8
FROM (
	SELECT coalesce(backend_xmin, backend_xid), pid, application_name, xact_start FROM pg_stat_activity
	WHERE (datname = current_database() OR datname IS NULL) AND pid <> pg_backend_pid()
		AND pid NOT IN (SELECT pid FROM pg_stat_progress_vacuum)
	UNION ALL SELECT xmin, active_pid, 'replication slot ' || slot_name, NULL FROM pg_replication_slots
	UNION ALL SELECT transaction, NULL, 'prepared transaction ' || gid, prepared FROM pg_prepared_xacts
) AS holders (horizon, pid, name, since)
WHERE age(horizon) >= $1 ORDER BY 2 DESC, since LIMIT 1`

// snapshotWatch is the state of checkSnapshots.
type snapshotWatch struct {
	horizon      string    // the oldest transaction ID that the snapshot needs
	pid          int64     // its holder
	seen, warned time.Time // when it was first found, and when any was last logged
	unsupported  bool      // the engine or the role lacks the views
}

// checkSnapshots warns of an old snapshot.
func (s *Store) checkSnapshots(ctx context.Context, w *snapshotWatch, now time.Time) {
	var horizon, name string
	var transactions, pid int64
	var seconds float64
	err := s.pool.QueryRow(ctx, oldestSnapshot, oldSnapshotTransactions).
		Scan(&horizon, &transactions, &pid, &name, &seconds)
	if err != nil { // there is none, or it cannot be found now
		w.unsupported = hasCode(err, insufficientPrivilege, featureNotSupported, undefinedFunction, undefinedTable)
		return
	}
	if horizon != w.horizon || pid != w.pid {
		w.horizon, w.pid, w.seen = horizon, pid, now
	}
	age := max(now.Sub(w.seen), time.Duration(seconds*float64(time.Second)))
	if age >= oldSnapshotAge && now.Sub(w.warned) >= snapshotWarningInterval {
		w.warned = now
		s.cfg.Logger.Warn("an old snapshot or transaction in the database slows down writes",
			"age", age.Round(time.Second), "transactions", transactions, "pid", pid, "application", name,
			"hint", "let the backup or dump finish, or end the session with pg_terminate_backend; "+
				"if pid is 0, finish the prepared transaction or drop the replication slot")
	}
}
