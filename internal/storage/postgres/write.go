package postgres

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/droverhq/drover/internal/storage/journal"
)

// write writes what waits until the store is closed and nothing waits.
func (s *Store) write() {
	for {
		records := s.queue.Take(func() bool { return s.ctx.Err() == nil })
		if records == nil {
			return
		}
		s.writing <- struct{}{}
		s.commit(gather(records))
		if s.ctx.Err() != nil {
			<-s.writing
			s.queue.Lose(errEnding)
			return
		}
		s.measure(records)
		s.queue.Written(records, nil)
		<-s.writing
	}
}

// commit returns once every shard of m is written or has ended, or the store is closed.
func (s *Store) commit(m *many) {
	for len(m.shards) > 0 && s.ctx.Err() == nil {
		s.attempt(m)
	}
}

// shardMove takes a shard's log from one position to another.
type shardMove struct {
	tail     *journal.Tail
	from, to journal.Position
}

// rowKey names a row.
type rowKey struct {
	place       journal.Place
	entity, key string
}

// many is what is written together.
type many struct {
	shards map[journal.Place]*shardMove
	rows   map[rowKey][]byte // nil: taken away

	timeouts int  // attempts that ran out of time although the database was reachable
	canceled bool // the database has canceled an attempt
}

// timeout is how long the statement may take. It grows with the size, and doubles whenever it proved too short.
func (m *many) timeout() time.Duration {
	const bytesPerSecond, maxDoublings = 512 << 10, 5
	size := 0
	for k, value := range m.rows { // unordered: only counts
		size += len(k.entity) + len(k.key) + len(value)
	}
	return (answerIn + time.Duration(size/bytesPerSecond)*time.Second) << min(m.timeouts, maxDoublings)
}

// gather puts records together: of each shard the last position counts, and of each row the last value.
func gather(records []*journal.Record) *many {
	m := &many{shards: map[journal.Place]*shardMove{}, rows: map[rowKey][]byte{}}
	for _, r := range records {
		if r.Tail.Ended() {
			continue
		}
		p := r.Tail.Place
		move := m.shards[p]
		if move == nil {
			move = &shardMove{tail: r.Tail, from: r.At - 1}
			m.shards[p] = move
		}
		move.to = r.At
		for _, row := range r.Rows {
			m.rows[rowKey{p, row.Entity, string(row.Key)}] = row.Value
		}
	}
	return m
}

// attempt writes what is left of m. What is settled, one way or the other, is left no more.
func (s *Store) attempt(m *many) {
	end := journal.Late(slowAfter, func() { s.slow("the database has not answered for " + slowAfter.String()) })
	moved, err := s.send(m)
	end()
	if err == nil {
		for _, p := range moved {
			delete(m.shards, p)
		}
		err = s.settle(m)
	} else if m.isRejected(err) {
		err = s.isolate(m, err)
	} else if isKnown(err) {
		s.repeat(err) // it was not carried out
		return
	} else if again := s.settle(m); again != nil {
		err = again
	} else if len(m.shards) == 0 {
		err = nil // it had been carried out, and its answer was lost
	} else if errors.Is(err, context.DeadlineExceeded) {
		m.timeouts++
	}
	if err != nil {
		s.repeat(err)
		return
	}
	if s.queue.Refuse(journal.Slow, nil) {
		s.cfg.Logger.Info("durable entities accept writes again: the database answers")
	}
}

// repeat waits before the next attempt.
func (s *Store) repeat(why error) {
	s.leaveReadOnly(why)
	s.slow("the database rejects writes: " + plain(why).Error())
	select {
	case <-time.After(againAfter):
	case <-s.ctx.Done():
	}
}

func (s *Store) slow(why string) {
	if s.queue.Refuse(journal.Slow, fmt.Errorf("%w: %s", journal.ErrUnavailable, why)) {
		s.cfg.Logger.Error("durable entities reject writes", "reason", why)
	}
}

// isKnown reports whether the statement is over and almost surely had no effect. If it had, as after the code 40003 of
// a distributed engine, the next attempt moves nothing and settle finds out.
func isKnown(err error) bool {
	e := (*pgconn.PgError)(nil)
	return errors.As(err, &e) || pgconn.SafeToRetry(err)
}

// settle looks up how far the logs are that the statement has not moved, or of which nobody knows. The look takes the
// lock of each row, so it waits for a statement that is still at work. The lock is also written to the WAL, so
// the look returns only when the synchronous replica has what it saw.
func (s *Store) settle(m *many) error {
	for p, move := range m.shards { // unordered: each is judged alone
		ctx, cancel := context.WithTimeout(s.ctx, answerIn)
		var epoch, at int64
		err := s.confirmed(ctx, func() error {
			return s.pool.QueryRow(ctx,
				`SELECT epoch, position FROM drover_shards WHERE type = $1 AND shard = $2
				AND `+withWarnings+` FOR UPDATE`,
				string(p.Type), int64(p.Shard)).Scan(&epoch, &at)
		})
		cancel()
		now, ours := journal.Position(at), uint64(epoch) == uint64(move.tail.Epoch)
		switch {
		case err != nil && !errors.Is(err, pgx.ErrNoRows):
			return err
		case err == nil && uint64(epoch) > uint64(move.tail.Epoch):
			s.queue.End(move.tail, journal.ErrFenced)
		case err == nil && ours && now == move.to: // it had been carried out
		case err == nil && ours && now == move.from:
			continue // it had not: once more
		default:
			s.endLost(move.tail, move.from, now, epoch)
		}
		delete(m.shards, p)
	}
	return nil
}
