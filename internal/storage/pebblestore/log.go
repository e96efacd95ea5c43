package pebblestore

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// shardLog implements journal.Reader.
type shardLog struct {
	*journal.Tail
	store *Store
	at    place
}

// Open persists the epoch of a shard's owner, fences earlier owners, and returns a reader of the shard's rows. Its
// Durable is the number of records that had been applied by then. All records are written through Attach.
func (s *Store) Open(ctx context.Context, p journal.Place, e sharding.Epoch) (journal.Reader, error) {
	t := s.queue.Tail(p, e, func(journal.Position, error) {})
	if err := s.queue.Do(ctx, t, journal.Begin); err != nil {
		t.Close() // the writer may still hand it over
		return nil, err
	}
	db, done, err := s.hold()
	if err != nil {
		t.Close()
		return nil, err
	}
	defer done()
	at, _ := db.find(p) // Begin has given the type its number
	return &shardLog{Tail: t, store: s, at: at}, nil
}

// hold gives the database, which is not closed before done is called.
func (s *Store) hold() (db *database, done func(), err error) {
	s.swap.RLock()
	defer s.swap.RUnlock()
	if db = s.db.Load(); db == nil || s.ctx.Err() != nil {
		return nil, nil, errShut
	}
	db.users.Add(1)
	return db, db.users.Done, nil
}

// find tells where a shard's keys are; false: its type has none.
func (d *database) find(p journal.Place) (at place, known bool) {
	d.naming.RLock()
	defer d.naming.RUnlock()
	number, known := d.kinds[p.Type]
	return place{number, p.Shard}, known
}

// Stirring returns those of the shards that have rows of their own. A shard whose rows are damaged may have some.
func (s *Store) Stirring(_ context.Context, t sharding.TypeName, shards []sharding.ShardID) (
	out []sharding.ShardID, err error,
) {
	db, done, err := s.hold()
	if err != nil {
		return nil, err
	}
	defer done()
	at, known := db.find(journal.Place{Type: t})
	if !known {
		return nil, nil
	}
	it, err := db.NewIter(nil)
	if err != nil {
		return nil, brief{err}
	}
	for _, at.shard = range shards {
		own := at.entity("")
		if db.intact(prefixSpan(own)) != nil || it.SeekGE(own) && bytes.HasPrefix(it.Key(), own) &&
			!journal.IsAside(it.Key()[len(own):]) {
			out = append(out, at.shard)
		} else if it.Error() != nil {
			out = append(out, at.shard)
			_ = it.Close() // says the same
			if it, err = db.NewIter(nil); err != nil {
				return nil, brief{err}
			}
		}
	}
	if err := it.Close(); err != nil {
		return nil, brief{err}
	}
	return out, nil
}

// readsPerCPU bounds the concurrent calls of Rows. Each holds a block of every level in memory, outside of the cache.
const readsPerCPU = 8

// holdForRead is hold, once fewer than that many reads are in progress.
func (s *Store) holdForRead(ctx context.Context) (_ *database, done func(), err error) {
	select {
	case s.reads <- struct{}{}:
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	}
	db, release, err := s.hold()
	if err != nil {
		<-s.reads
		return nil, nil, err
	}
	return db, func() {
		release()
		<-s.reads
	}, nil
}

// Rows implements journal.Reader.
func (l *shardLog) Rows(ctx context.Context, after journal.Position, entity string, from []byte, most int) (
	out []journal.Row, err error,
) {
	if err := l.Await(ctx, after); err != nil {
		return nil, err
	}
	db, done, err := l.store.holdForRead(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	prefix := l.at.entity(entity)
	until := end(prefix)
	if !journal.IsAside(from) {
		until = append(bytes.Clone(prefix), sharding.Aside)
	}
	what := fmt.Sprintf("%s/%s", l.Place.Type, entity)
	if entity == "" {
		what = "what is due in " + l.Place.String()
	}
	it, err := db.rowIter(span{prefix, until})
	if err != nil {
		return nil, unread(what, err)
	}
	for ok := it.SeekGE(append(bytes.Clone(prefix), from...)); ok; ok = it.Next() {
		value, err := it.ValueAndErr()
		if err != nil {
			break // Close has it too
		}
		out = append(out, journal.Row{
			Entity: entity,
			Key:    bytes.Clone(it.Key()[len(prefix):]),
			Value:  append([]byte{}, value...),
		})
		if len(out) == most {
			break
		}
	}
	if err := it.Close(); err != nil {
		return nil, unread(what, err)
	}
	return out, nil
}

// Entities implements journal.Reader. Its order is that of the keys: by length, more or less, and then by bytes.
func (l *shardLog) Entities(ctx context.Context, after string, most int) (out []string, err error) {
	if err := l.Await(ctx, 0); err != nil {
		return nil, err
	}
	db, done, err := l.store.hold()
	if err != nil {
		return nil, err
	}
	defer done()
	what := "a part of " + l.Place.String()
	it, err := db.rowIter(prefixSpan(l.at.key(keyRow)))
	if err != nil {
		return nil, unread(what, err)
	}
	for len(out) < most && it.SeekGE(end(l.at.entity(after))) {
		if after, err = idIn(it.Key()); err != nil {
			break
		}
		out = append(out, after)
	}
	return out, errors.Join(err, unread(what, it.Close()))
}
