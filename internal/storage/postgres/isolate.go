package postgres

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/droverhq/drover/internal/storage/journal"
)

// reopenAfter is how long a shard stays closed after a rejected write. An alarm or a redelivery may repeat that write
// as soon as the shard is open.
const reopenAfter = time.Second

// isRejected reports whether the rows of m may be the cause of err, so that a retry would fail too. A canceled
// statement gets one retry.
func (m *many) isRejected(err error) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		return false
	}
	if e.Code == "57014" { // query_canceled, as by statement_timeout
		again := m.canceled
		m.canceled = true
		return again
	}
	// Data exception, constraint violation, program limit exceeded, exception in a trigger, row security policy.
	for _, class := range [...]string{"22", "23", "54", "P0", insufficientPrivilege} {
		if strings.HasPrefix(e.Code, class) {
			return true
		}
	}
	return false
}

// isolate keeps a rejected write from blocking other shards. Several shards are written one by one. A single shard's
// records are discarded, none of which was acknowledged, and its log ends.
//
// Before that, the shard's position is moved without any rows. If that fails too, the rows were not the cause, and the
// write is retried. If it succeeds, no delayed earlier attempt can commit any more. The new position lies beyond that
// of the records, so that settle never takes them for written.
func (s *Store) isolate(m *many, why error) error {
	if len(m.shards) > 1 {
		for _, part := range m.split() { // unordered: shards are independent
			s.commit(part)
		}
		clear(m.shards)
		return nil
	}
	for p, move := range m.shards { // unordered: there is one
		skip := &shardMove{tail: move.tail, from: move.from, to: move.to + 1}
		moved, err := s.send(&many{shards: map[journal.Place]*shardMove{p: skip}})
		if err != nil {
			return err
		}
		if len(moved) == 0 {
			return s.settle(m)
		}
		s.cfg.Logger.Error("the database rejects a write: the shard restarts without its unacknowledged changes",
			"type", p.Type, "shard", p.Shard, "reason", why,
			"hint", "check statement_timeout, and constraints and triggers on drover_rows")
		s.rejected.Store(p, time.Now().Add(reopenAfter))
		s.queue.End(move.tail, journal.ErrLost)
	}
	clear(m.shards)
	return nil
}

// split returns one write for each shard.
func (m *many) split() map[journal.Place]*many {
	parts := map[journal.Place]*many{}
	for p, move := range m.shards { // unordered: fills a map
		parts[p] = &many{shards: map[journal.Place]*shardMove{p: move}, rows: map[rowKey][]byte{}}
	}
	for k, value := range m.rows { // unordered: likewise
		if part := parts[k.place]; part != nil {
			part.rows[k] = value
		}
	}
	return parts
}

// backOff waits until a shard whose write was rejected may reopen.
func (s *Store) backOff(ctx context.Context, p journal.Place) {
	if at, ok := s.rejected.LoadAndDelete(p); ok {
		select {
		case <-time.After(time.Until(at.(time.Time))):
		case <-ctx.Done():
		}
	}
}
