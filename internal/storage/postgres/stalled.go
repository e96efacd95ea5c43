package postgres

import (
	"context"
	"time"
)

// A statement commits only after the server has sent its result and received the message that follows it. If a node is
// paused or cut off at either point, its session keeps its row locks until the connection ends, which can take hours.
// No timeout of PostgreSQL 15 covers both. So a node that needs such a row ends that session. This is always safe: the
// other node sees a broken connection, and looks up the outcome.

// stalledAfter is how long an open waits for a lock before it looks for a stalled session.
const stalledAfter = 25 * time.Millisecond

// endStalledStatement ends the sessions of this role that wait for their client within a statement on Drover's tables,
// and either have locked one of the given shards or block another such statement. A session that is idle in an
// explicit transaction, such as an operator's, is left alone.
const endStalledStatement = `
WITH ours AS (
	SELECT * FROM pg_stat_activity
	WHERE datname = current_database() AND usename = session_user AND state = 'active'
		AND query ~ 'drover_(shards|rows)'
		AND pid IN (SELECT pid FROM pg_locks WHERE relation IN ('drover_shards'::regclass, 'drover_rows'::regclass))
)
SELECT pg_terminate_backend(pid) FROM ours
WHERE wait_event IN ('ClientRead', 'ClientWrite') AND query_start < now() - $3::bigint * interval '1 millisecond' AND (
	backend_xid IN (
		SELECT s.xmax FROM unnest($1::text[], $2::bigint[]) AS b (type, shard)
		JOIN drover_shards s ON s.type = b.type AND s.shard = b.shard)
	OR pid IN (SELECT unnest(pg_blocking_pids(pid)) FROM ours WHERE wait_event_type = 'Lock'))`

// watchForStalls looks for stalled sessions until stop is called. An open cannot skip a lock on the claim, or a
// shard's row that is being inserted.
func (s *Store) watchForStalls() (stop func()) {
	stopped := make(chan struct{})
	go func() {
		for {
			select {
			case <-time.After(stalledAfter):
				s.endStalledSoon(nil, nil)
			case <-stopped:
				return
			}
		}
	}()
	return func() { close(stopped) }
}

// endStalledSoon starts endStalled, unless it is running or has just run.
func (s *Store) endStalledSoon(types []string, shards []int64) {
	if s.endingStalled.Swap(true) {
		return
	}
	go func() {
		s.endStalled(types, shards)
		time.AfterFunc(stalledAfter/2, func() { s.endingStalled.Store(false) })
	}()
}

// endStalled uses the pool for scans, because the blocked statement may have the other pool's only connection.
func (s *Store) endStalled(types []string, shards []int64) {
	ctx, cancel := context.WithTimeout(s.ctx, slowAfter)
	defer cancel()
	ended, err := s.scans.Exec(ctx, endStalledStatement, types, shards, stalledAfter.Milliseconds())
	switch {
	case err == nil && ended.RowsAffected() > 0:
		s.cfg.Logger.Warn("ended database sessions of a stalled node, which held locks",
			"sessions", ended.RowsAffected())
	case len(shards) > 0 && hasCode(err, insufficientPrivilege, featureNotSupported, undefinedFunction):
		s.logCannotEnd.Do(func() {
			s.cfg.Logger.Warn("cannot end the database sessions of stalled nodes, so their locks may delay a failover",
				"reason", err, "hint", "allow the role to read pg_stat_activity and to call pg_terminate_backend")
		})
	}
}
