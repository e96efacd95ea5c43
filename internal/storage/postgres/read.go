package postgres

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// maxReads is how many reads share a statement.
const maxReads = 256

// reading is a call of Rows.
type reading struct {
	ctx    context.Context
	place  journal.Place
	entity string
	from   []byte
	limit  int64

	found []journal.Row
	done  chan bool // false if its batch has failed
}

// reads limits the statements that load entities and alarms. Reads beyond the limit wait, and then share a statement.
type reads struct {
	mu      sync.Mutex
	free    int // statements that may still start
	waiting []*reading
}

// enter reports whether r may run now, and queues it otherwise.
func (q *reads) enter(r *reading) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.free > 0 {
		q.free--
		return true
	}
	r.done = make(chan bool, 1)
	q.waiting = append(q.waiting, r)
	return false
}

// next follows each statement. It returns the batch that takes its place, or nil if no read waits.
func (q *reads) next() []*reading {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.waiting = slices.DeleteFunc(q.waiting, func(r *reading) bool { return r.ctx.Err() != nil })
	n := min(len(q.waiting), maxReads)
	if n == 0 {
		q.free++
		return nil
	}
	batch := slices.Clone(q.waiting[:n])
	q.waiting = slices.Delete(q.waiting, 0, n)
	return batch
}

// Rows implements journal.Log.
func (l *shardLog) Rows(ctx context.Context, after journal.Position, entity string, from []byte, most int) (
	[]journal.Row, error,
) {
	if err := l.AwaitAvailable(ctx, after); err != nil {
		return nil, err
	}
	if from == nil {
		from = []byte{}
	}
	ctx, cancel := context.WithTimeout(ctx, answerIn)
	defer cancel()
	found, err := l.store.read(&reading{
		ctx: ctx, place: l.Place, entity: entity, from: from, limit: cmp.Or(int64(most), math.MaxInt64),
	})
	if err != nil {
		return nil, l.store.unread(err)
	}
	l.use.Read(replication.Size(found))
	return found, nil
}

func (s *Store) read(r *reading) ([]journal.Row, error) {
	if journal.IsAside(r.from) {
		return s.readAlone(r)
	}
	if s.reads.enter(r) {
		defer s.readWaiting()
		return s.readAlone(r)
	}
	select {
	case ok := <-r.done:
		if !ok { // another read may have been the cause
			return s.readAlone(r)
		}
		return r.found, nil
	case <-r.ctx.Done():
		return nil, r.ctx.Err()
	}
}

func (s *Store) readAlone(r *reading) ([]journal.Row, error) {
	until, args := "", []any{string(r.place.Type), int64(r.place.Shard), []byte(r.entity), r.from, r.limit}
	if !journal.IsAside(r.from) {
		until, args = `AND key < $6`, append(args, []byte{sharding.Aside})
	}
	row := func(c pgx.CollectableRow) (journal.Row, error) {
		out := journal.Row{Entity: r.entity}
		err := c.Scan(&out.Key, &out.Value)
		return out, err
	}
	return collect(r.ctx, s.pool, row, `
		SELECT key, value FROM drover_rows WHERE type = $1 AND shard = $2 AND entity = $3 AND key >= $4 `+until+`
		ORDER BY key LIMIT $5`, args...)
}

// readWaiting starts the next batch, if reads wait.
func (s *Store) readWaiting() {
	batch := s.reads.next()
	if batch == nil {
		return
	}
	go func() {
		defer s.readWaiting()
		err := s.readBatch(batch)
		for _, r := range batch {
			r.done <- err == nil
		}
	}()
}

func (s *Store) readBatch(batch []*reading) error {
	ctx, cancel := context.WithTimeout(s.ctx, answerIn)
	defer cancel()
	var types []string
	var shards, limits []int64
	var entities, from [][]byte
	for _, r := range batch {
		types, shards = append(types, string(r.place.Type)), append(shards, int64(r.place.Shard))
		entities, from, limits = append(entities, []byte(r.entity)), append(from, r.from), append(limits, r.limit)
	}
	rows, _ := s.pool.Query(ctx, `
		SELECT b.n - 1, r.key, r.value
		FROM unnest($1::text[], $2::bigint[], $3::bytea[], $4::bytea[], $5::bigint[])
			WITH ORDINALITY AS b (type, shard, entity, start, most, n),
		LATERAL (
			SELECT key, value FROM drover_rows
			WHERE type = b.type AND shard = b.shard AND entity = b.entity AND key >= b.start AND key < $6
			ORDER BY key LIMIT b.most
		) r`, types, shards, entities, from, limits, []byte{sharding.Aside}) // rows has the error too
	var i int
	var key, value []byte
	_, err := pgx.ForEachRow(rows, []any{&i, &key, &value}, func() error {
		batch[i].found = append(batch[i].found, journal.Row{Entity: batch[i].entity, Key: key, Value: value})
		return nil
	})
	for _, r := range batch { // here, so that the server need not sort the values
		slices.SortFunc(r.found, func(a, b journal.Row) int { return slices.Compare(a.Key, b.Key) })
	}
	return err
}
