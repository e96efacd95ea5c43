package postgres

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

const (
	// maxOpens is how many logs one statement opens.
	maxOpens = 4096
	// lockedPause is the pause before shards whose rows were locked are tried again.
	lockedPause = 5 * time.Millisecond
)

// openStatement raises the epochs of shards, and returns their rows. It skips locked rows: waiting for one would delay
// the other shards and this node's writes, and could deadlock with a former owner's write. It returns nothing unless
// the database belongs to the cluster; the lock on the claim orders it with an adoption.
const openStatement = `
WITH claim AS (SELECT value FROM drover_rows WHERE ` + setting + ` FOR SHARE)
INSERT INTO drover_shards AS s (type, shard, epoch, position)
SELECT b.type, b.shard, b.epoch, 0 FROM unnest($2::text[], $3::bigint[], $4::bigint[]) AS b (type, shard, epoch)
WHERE (SELECT substr(value, 1, length($5::bytea)) = $5::bytea FROM claim) AND ` + withWarnings + ` AND (
	EXISTS (SELECT 1 FROM drover_shards o WHERE o.type = b.type AND o.shard = b.shard FOR UPDATE SKIP LOCKED)
	OR (SELECT o.epoch FROM drover_shards o WHERE o.type = b.type AND o.shard = b.shard) IS NULL)
ORDER BY b.type, b.shard
ON CONFLICT (type, shard) DO UPDATE SET epoch = greatest(s.epoch, excluded.epoch)
RETURNING type, shard, epoch, position`

var (
	errNewerEpoch = fmt.Errorf("%w; if that lasts, another cluster has used this database: "+
		"take over its tables with drover cluster adopt", journal.ErrFenced)
	errLocked = fmt.Errorf("%w: another session has locked the shard's row in drover_shards", journal.ErrUnavailable)
	errEnding = fmt.Errorf("%w: the node is stopping", journal.ErrUnavailable)
)

// opening is a call of Open that waits for its result.
type opening struct {
	ctx    context.Context
	tail   *journal.Tail
	locked time.Time // when its row was first found locked
	done   chan error
}

// opens is the queue of openLogs.
type opens struct {
	added chan struct{}

	mu      sync.Mutex
	waiting []*opening
}

func (q *opens) add(o *opening) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = append(q.waiting, o)
}

func (q *opens) wake() {
	select {
	case q.added <- struct{}{}:
	default:
	}
}

// take removes the next batch, which has at most one call for each shard, and none whose caller has left.
func (q *opens) take() map[journal.Place]*opening {
	q.mu.Lock()
	defer q.mu.Unlock()
	batch := map[journal.Place]*opening{}
	q.waiting = slices.DeleteFunc(q.waiting, func(o *opening) bool {
		if o.ctx.Err() != nil {
			return true
		}
		if len(batch) == maxOpens || batch[o.tail.Place] != nil {
			return false
		}
		batch[o.tail.Place] = o
		return true
	})
	if len(q.waiting) > 0 {
		q.wake()
	}
	return batch
}

// Open implements journal.Store.
func (s *Store) Open(ctx context.Context, p journal.Place, e sharding.Epoch, durable func(journal.Position, error)) (
	journal.Log, error,
) {
	if err := s.queue.Refuses(); err != nil {
		return nil, err
	}
	if err := s.claim(ctx); err != nil {
		return nil, err
	}
	if err := s.checkLeftovers(ctx, p.Type); err != nil {
		return nil, err
	}
	s.backOff(ctx, p)
	o := &opening{ctx: ctx, tail: s.queue.Tail(p, e, durable), done: make(chan error, 1)}
	s.opens.add(o)
	s.opens.wake()
	var err error
	select {
	case err = <-o.done:
	case <-ctx.Done():
		err = fmt.Errorf("%w: %w", journal.ErrUnavailable, ctx.Err())
	case <-s.ctx.Done():
		err = errEnding
	}
	if err != nil {
		o.tail.Close() // its statement may still succeed
		return nil, err
	}
	return &shardLog{Tail: o.tail, store: s, use: s.gauge.Shard(p)}, nil
}

// openLogs serves the calls of Open until the store is closed. It takes turns with the writer.
func (s *Store) openLogs() {
	var again <-chan time.Time
	for {
		select {
		case <-s.opens.added:
		case <-again:
		case <-s.ctx.Done():
			return
		}
		// What a former owner on this node has not written by now comes too late: Hand ends its log.
		err := s.turn(s.ctx)
		batch := s.opens.take()
		if err == nil {
			err = s.openBatch(batch)
			<-s.writing
		}
		if again = nil; err == nil && len(batch) > 0 {
			s.retryLocked(batch)
			again = time.After(lockedPause)
			continue
		}
		for _, o := range batch { // unordered: each has its own caller
			o.done <- err
		}
	}
}

// openBatch answers the calls that one statement decides, and removes them from the batch.
func (s *Store) openBatch(batch map[journal.Place]*opening) error {
	if err := s.queue.Refuses(); err != nil || len(batch) == 0 {
		return err
	}
	var types []string
	var shards, epochs []int64
	overdue := false
	for p, o := range batch { // unordered: the statement sorts them
		types, shards = append(types, string(p.Type)), append(shards, int64(p.Shard))
		epochs = append(epochs, int64(o.tail.Epoch))
		overdue = overdue || !o.locked.IsZero() && time.Since(o.locked) > stalledAfter
	}
	if overdue {
		s.endStalledSoon(types, shards)
	}
	found, err := s.raiseEpochs(types, shards, epochs)
	if err != nil {
		return err
	}
	for _, r := range found {
		if r.Epoch == int64(batch[r.Place].tail.Epoch) {
			if err := s.recordSeparator(r.Type); err != nil {
				return err
			}
		}
		o := batch[r.Place]
		delete(batch, r.Place)
		if r.Epoch != int64(o.tail.Epoch) {
			o.done <- errNewerEpoch
			continue
		}
		s.queue.Hand(o.tail, journal.Position(r.Position))
		o.done <- nil
	}
	return nil
}

// retryLocked queues calls again whose rows were locked, unless that has lasted too long.
func (s *Store) retryLocked(batch map[journal.Place]*opening) {
	now := time.Now()
	for _, o := range batch { // unordered: shards are independent
		if o.locked.IsZero() {
			o.locked = now
		}
		if now.Sub(o.locked) > slowAfter {
			o.done <- errLocked
		} else {
			s.opens.add(o)
		}
	}
}
