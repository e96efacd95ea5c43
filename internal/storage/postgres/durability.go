package postgres

import (
	"context"

	"github.com/jackc/pgx/v5"
)

// checkDurability warns of each setting with which a crash of the database loses acknowledged writes, once for as long
// as it is off. It runs for every new connection, which may lead to another server.
func (s *Store) checkDurability(ctx context.Context, conn *pgx.Conn) {
	ctx, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	for _, name := range []string{"synchronous_commit", "fsync"} {
		var value string
		if conn.QueryRow(ctx, "SHOW "+name, pgx.QueryExecModeExec).Scan(&value) != nil {
			continue // not every engine has it
		}
		if before, _ := s.durability.Swap(name, value); value == "off" && before != value {
			s.cfg.Logger.Warn("a crash of the database can lose acknowledged writes, because a setting is off",
				"setting", name, "hint", "turn it on for the server, the database and the role")
		}
	}
	var async bool
	if conn.QueryRow(ctx, hasOnlyAsyncReplicas, pgx.QueryExecModeExec).Scan(&async) != nil {
		return
	}
	before, _ := s.durability.Swap("replication", async)
	if async && before != async {
		s.cfg.Logger.Warn("a failover to a replica of the database can lose acknowledged writes, because replication "+
			"is asynchronous", "hint", "set synchronous_standby_names, and synchronous_commit = on")
	}
}

// hasOnlyAsyncReplicas needs no privilege. It ignores logical subscribers and backups, which cannot be promoted.
const hasOnlyAsyncReplicas = `SELECT
	(current_setting('synchronous_standby_names') = '' OR current_setting('synchronous_commit') = 'local')
	AND EXISTS (SELECT FROM pg_stat_replication r WHERE application_name NOT IN ('pg_basebackup', 'pg_receivewal')
		AND NOT EXISTS (SELECT FROM pg_replication_slots WHERE active_pid = r.pid AND slot_type = 'logical'))`
