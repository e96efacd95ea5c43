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
}
