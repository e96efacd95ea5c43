package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/storage/commitgate"
	"github.com/droverhq/drover/internal/storage/gauge"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// shardLog implements journal.Log. It writes through the machine, and reads the rows on this node's disk.
type shardLog struct {
	store   *Store
	place   journal.Place
	epoch   sharding.Epoch
	notify  func(journal.Position, error)
	use     *gauge.Shard
	durable atomic.Uint64
	closed  atomic.Bool

	// The store's lock guards what follows.
	changed sync.Cond // see wait.go
	waiters int
	appends int            // among the waiters
	rows    journal.Reader // nil until it is open
	cursor  commitgate.Cursor
	ended   error
	timed   replication.Position // the record whose wait is measured; 0: none
	since   sharding.Instant
	traces  []replication.RecordTrace // of the records that are not committed
}

// Open implements journal.Store. It returns once the log is committed and applied up to its end, including the first
// record of the term. Every replica of the set has then stored the epoch.
func (s *Store) Open(ctx context.Context, p journal.Place, e sharding.Epoch, durable func(journal.Position, error)) (
	journal.Log, error,
) {
	if err := s.cfg.Disk.Admits(p, nil); err != nil {
		return nil, err
	}
	l := &shardLog{store: s, place: p, epoch: e, notify: durable, use: s.gauge.Shard(p)}
	l.changed.L = &s.mu
	end, err := s.take(l)
	if err != nil {
		return nil, err
	}
	rows, err := s.cfg.Disk.Open(ctx, p, e)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := l.await(ctx, end); err != nil {
		rows.Close()
		return nil, err
	}
	l.rows = rows
	l.cursor.Open(end, max(rows.Durable(), l.Durable()))
	l.durable.Store(uint64(l.cursor.Committed()))
	return l, nil
}

// take makes l the shard's log, and fences the previous one. It returns the log's end.
func (s *Store) take(l *shardLog) (replication.Position, error) {
	s.mu.Lock()
	defer s.unlock()
	if s.disk == nil {
		return 0, errReopening
	}
	s.step(replication.Opened{Place: l.place, Epoch: l.epoch})
	end, owns := s.machine.End(l.place, l.epoch)
	if !owns {
		return 0, journal.ErrFenced
	}
	if former := s.logs[l.place]; former != nil { // positions never go back
		if former.ended == nil {
			l.cursor.Continue(&former.cursor)
		}
		l.durable.Store(former.durable.Load())
		former.end(journal.ErrFenced)
	}
	s.logs[l.place] = l
	s.step(replication.Opened{Place: l.place, Epoch: l.epoch}) // tells this log how far it is
	return end, nil
}

func (l *shardLog) advance(c replication.Advanced) {
	if l == nil || l.ended != nil {
		return
	}
	l.forgetTraces(c.Committed)
	l.changed.Broadcast()
	if s := l.store; l.cursor.Advance(c.Committed, c.Applied) {
		l.durable.Store(uint64(l.cursor.Committed()))
		s.notifications = append(s.notifications, notification{log: l, at: l.cursor.Committed()})
		if l.timed != 0 && l.timed <= c.Committed {
			s.pace.waited(s.cfg.Now().Sub(l.since))
			l.timed = 0
		}
	}
}

func (l *shardLog) end(why error) {
	if l == nil || l.ended != nil {
		return
	}
	l.ended = why
	l.changed.Broadcast()
	if l.rows != nil {
		l.store.notifications = append(l.store.notifications, notification{log: l, err: why})
	}
}

// await returns once the records up to a position are applied; the store's lock is held.
func (l *shardLog) await(ctx context.Context, at replication.Position) error {
	s := l.store
	if !l.cursor.Readable(at) {
		defer context.AfterFunc(ctx, l.wake)()
	}
	for !l.cursor.Readable(at) && l.ended == nil {
		if s.ctx.Err() != nil || ctx.Err() != nil {
			return cmp.Or(ctx.Err(), s.Refuses())
		}
		if err := l.blocked(); err != nil && (l.rows == nil || l.cursor.Outer(at) > l.Durable()) {
			return err
		}
		l.wait()
	}
	return l.ended
}

// blocked returns why the shard cannot commit, or nil; the store's lock is held.
func (l *shardLog) blocked() error {
	if why := l.store.machine.Blocked(l.place); why != "" {
		code := reason.ParseReply(why) // it may quote a replica, whose refusal has no code
		return reason.With(code,
			fmt.Errorf("%w: %s: see docs/operations/recovery.md#writes-are-blocked", journal.ErrUnavailable, why))
	}
	return nil
}

// readable returns once all committed records, and those up to after, are applied.
func (l *shardLog) readable(ctx context.Context, after journal.Position) error {
	l.store.mu.Lock()
	defer l.store.mu.Unlock()
	return l.await(ctx, l.cursor.Inner(max(after, l.Durable())))
}

// Append implements journal.Log, as do the following.
func (l *shardLog) Append(rows []journal.Row) (journal.Position, error) { return l.append(rows, nil) }

func (l *shardLog) append(rows []journal.Row, traces []string) (journal.Position, error) {
	size, err := journal.CheckRows(rows)
	if err != nil {
		return 0, err
	}
	s := l.store
	refused := s.cfg.Disk.Admits(l.place, rows) // may read from the disk, so it comes before the lock
	s.mu.Lock()
	defer s.unlock()
	for {
		if err := cmp.Or(l.ended, refused, s.cfg.Disk.Admits(l.place, nil), l.blocked()); err != nil {
			return 0, err
		}
		if l.mayAppend() {
			break
		}
		l.waitForCapacity()
	}
	end, _ := s.machine.End(l.place, l.epoch)
	l.noteTraces(end+1, traces)
	first := s.machine.Batched() == 0
	s.step(replication.Appended{Place: l.place, Epoch: l.epoch, Rows: rows, Batched: true})
	s.noteBatched(first, size)
	if l.timed == 0 {
		l.timed, l.since = end+1, s.cfg.Now()
	}
	l.use.Wrote(int64(size))
	return l.cursor.Outer(end + 1), nil
}

// Durable returns the position up to which the log is committed.
func (l *shardLog) Durable() journal.Position { return journal.Position(l.durable.Load()) }

// Rows returns an entity's rows. Loading an entity does not wait until the records of other entities are applied. A
// read after a position, or of the shard's own rows, waits for all: callers use it as a barrier.
func (l *shardLog) Rows(ctx context.Context, after journal.Position, entity string, from []byte, most int) (
	[]journal.Row, error,
) {
	if after > 0 || entity == "" {
		return l.AppliedRows(ctx, max(after, l.Durable()), entity, from, most)
	}
	l.store.mu.Lock()
	after = l.store.machine.LastChange(l.place, l.epoch, entity)
	if after > 0 {
		after = l.cursor.Outer(after)
	}
	l.store.mu.Unlock()
	return l.AppliedRows(ctx, after, entity, from, most)
}

var _ journal.Lagging = (*shardLog)(nil)

// Applied implements journal.Lagging.
func (l *shardLog) Applied() journal.Position {
	l.store.mu.Lock()
	defer l.store.mu.Unlock()
	return l.cursor.Applied()
}

// AppliedRows implements journal.Lagging.
func (l *shardLog) AppliedRows(ctx context.Context, after journal.Position, entity string, from []byte, most int) (
	[]journal.Row, error,
) {
	l.store.mu.Lock()
	if after > 0 {
		after = l.cursor.Inner(after)
	}
	err := l.await(ctx, after)
	l.store.mu.Unlock()
	if err != nil {
		return nil, err
	}
	rows, err := l.rows.Rows(ctx, 0, entity, from, most)
	l.use.Read(replication.Size(rows))
	return rows, l.readError(err)
}

// Select implements journal.Reader.
func (l *shardLog) Select(ctx context.Context, entity string, q journal.Query) ([]journal.Row, error) {
	l.store.mu.Lock()
	err := l.await(ctx, 0)
	l.store.mu.Unlock()
	if err != nil {
		return nil, err
	}
	rows, err := l.rows.Select(ctx, entity, q)
	l.use.Read(replication.Size(rows))
	return rows, l.readError(err)
}

// Entities returns the IDs of the entities that have rows.
func (l *shardLog) Entities(ctx context.Context, after string, most int) ([]string, error) {
	if err := l.readable(ctx, 0); err != nil {
		return nil, err
	}
	ids, err := l.rows.Entities(ctx, after, most)
	return ids, l.readError(err)
}

// readError ends the log if its rows are fenced, which a concurrent Open under the same epoch can do.
func (l *shardLog) readError(err error) error {
	if errors.Is(err, journal.ErrFenced) {
		l.store.mu.Lock()
		defer l.store.unlock()
		l.end(err)
		return err
	}
	return l.store.readError(l.place, err)
}

// Close releases the log. Its batched records go to the disk first, so that a later drop or purge deletes them too.
func (l *shardLog) Close() {
	l.closed.Store(true)
	l.store.post(replication.Flush{})
	l.rows.Close()
}

// Stirring implements journal.Store. A record that is not in the rows yet may have set an alarm.
func (s *Store) Stirring(ctx context.Context, t sharding.TypeName, shards []sharding.ShardID) (
	[]sharding.ShardID, error,
) {
	s.mu.Lock()
	away := s.disk == nil
	behind := slices.DeleteFunc(slices.Clone(shards), func(id sharding.ShardID) bool {
		return !s.machine.Behind(journal.Place{Type: t, Shard: id})
	})
	s.mu.Unlock()
	if away {
		return nil, errReopening
	}
	stirring, err := s.cfg.Disk.Stirring(ctx, t, shards)
	stirring = append(stirring, behind...)
	slices.Sort(stirring)
	return slices.Compact(stirring), err
}
