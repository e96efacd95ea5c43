package postgres

import (
	"context"
	"math/bits"

	"github.com/jackc/pgx/v5"
)

// preferIndexes keeps a session from caching a plan that scans a table, which is the cheapest while that is tiny. The
// penalty for a scan that cannot be avoided would start the JIT compiler, so that is off too.
//
// A pooler's sessions are shared with other programs, and keep no plans of ours: see isPooled.
func preferIndexes(ctx context.Context, conn *pgx.Conn) error {
	ctx, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	if conn.Config().DefaultQueryExecMode != pgx.QueryExecModeCacheStatement {
		return nil
	}
	_, err := conn.Exec(ctx, `SELECT set_config(name, 'off', false)
		FROM unnest(ARRAY['enable_seqscan', 'jit']) AS settings (name) WHERE current_setting(name, true) = 'on'`)
	if hasCode(err, featureNotSupported) {
		return nil
	}
	return err
}

// checkSizes outdates the cached plans when a table has doubled. Despite preferIndexes, a join with a table of one or
// two rows is planned to read its whole index. It reports whether the engine can tell the sizes.
func (s *Store) checkSizes(ctx context.Context) (supported bool) {
	var rows, shards uint64
	err := s.pool.QueryRow(ctx, `SELECT pg_relation_size('drover_rows'), pg_relation_size('drover_shards')`).
		Scan(&rows, &shards)
	if err == nil {
		s.sizeClass.Store(int64(bits.Len64(rows)<<8 | bits.Len64(shards)))
	}
	return !hasCode(err, insufficientPrivilege, featureNotSupported, undefinedFunction)
}

// discardOutdatedPlans runs before each use of a connection, and reports whether that is still open.
func (s *Store) discardOutdatedPlans(ctx context.Context, conn *pgx.Conn) (bool, error) {
	const key = "size class"
	data, class := conn.PgConn().CustomData(), s.sizeClass.Load()
	if planned, _ := data[key].(int64); planned != class {
		data[key] = class
		_, _ = conn.Exec(ctx, `DISCARD PLANS`) // not every engine has it
	}
	return !conn.IsClosed(), nil
}
