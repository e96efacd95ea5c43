package pebblestore

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"golang.org/x/sync/errgroup"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// purgesAtOnce bounds the shards in one batch, and so the delay of other writes.
const purgesAtOnce = 64

// Purge deletes the rows, logs and heads of a dropped type, and compacts their key ranges. It leaves the shards of a
// new type of that name alone, so it can run late and be repeated. It also works while the disk is at its reserve.
func (s *Store) Purge(ctx context.Context, d protocol.Drop) error {
	shards, err := s.shardsOf(d.Type)
	if err != nil {
		return brief{err}
	}
	orders, ordering := errgroup.WithContext(ctx)
	orders.SetLimit(purgesAtOnce)
	for _, p := range shards {
		orders.Go(func() error {
			if err := ordering.Err(); err != nil {
				return err
			}
			return s.queue.Purge(ordering, s.queue.Tail(journal.Place{Type: d.Type, Shard: p}, d.Fence, nil), d.Index)
		})
	}
	if err := orders.Wait(); err != nil {
		return err
	}
	return s.compactType(ctx, d.Type)
}

// typeSpan has the keys of one sort of all shards of a type.
func (p place) typeSpan(what byte) span { return prefixSpan(p.key(what)[:shardPrefix-4]) }

// shardsOf lists the shards of a type that have a head or a replica. Each shard with rows is among them.
func (s *Store) shardsOf(t sharding.TypeName) (shards []sharding.ShardID, err error) {
	db, done, err := s.hold()
	if err != nil {
		return nil, err
	}
	defer done()
	at, known := db.find(journal.Place{Type: t})
	if !known {
		return nil, nil
	}
	view := db.NewSnapshot()
	defer view.Close()
	log, err := readLog(view)
	if err != nil {
		return nil, err
	}
	for p := range log.shards { // unordered: sorted below
		if p.kind == at.kind {
			shards = append(shards, p.shard)
		}
	}
	for _, what := range []byte{keyHead, keyCopy} {
		keys := at.typeSpan(what)
		it, err := view.NewIter(&pebble.IterOptions{LowerBound: keys.Start, UpperBound: keys.End})
		if err != nil {
			return nil, err
		}
		for more := it.First(); more; more = it.SeekGE(end(it.Key()[:shardPrefix])) {
			shards = append(shards, sharding.ShardID(binary.BigEndian.Uint32(it.Key()[shardPrefix-4:])))
		}
		if err := it.Close(); err != nil {
			return nil, err
		}
	}
	slices.Sort(shards)
	return slices.Compact(shards), nil
}

func (s *Store) compactType(ctx context.Context, t sharding.TypeName) (err error) {
	db, done, err := s.hold()
	if err != nil {
		return err
	}
	defer done()
	at, known := db.find(journal.Place{Type: t})
	if !known {
		return nil
	}
	for _, what := range []byte{keyRow, keyCopy, keyHead} {
		keys := at.typeSpan(what)
		err = errors.Join(err, db.Compact(ctx, keys.Start, keys.End, true))
	}
	if err = cmp.Or(db.guard.err(), err); err != nil { // Pebble does not see a failure of the disk
		return brief{err}
	}
	return nil
}

// purge deletes a shard unless its replica has at least the given Life. It runs in the writer, so no write of a new
// type can come between the check and the deletion.
func (w *writing) purge(name journal.Place, fence sharding.Epoch, life uint64) error {
	p := w.placeOf(name)
	replica, inBatch := w.copies[p]
	if !inBatch {
		b, err := read(w.db.DB, p.key(keyCopy))
		if b != nil {
			replica, err = replication.Decode[replication.Head](b)
		}
		if err != nil {
			return brief{err}
		}
	}
	if replica != nil && replica.Life >= life {
		return nil
	}
	w.wipe(p)
	w.db.changes.Wipe(name)
	if replica != nil {
		log := prefixSpan(p.key(keyCopy))
		must(w.batch.DeleteRange(log.Start, log.End, nil))
		delete(w.copies, p)
	}
	if w.head(p).epoch < fence { // otherwise a new owner has just opened the log
		must(w.batch.Delete(p.key(keyHead), nil))
		delete(w.heads, p)
		delete(w.db.heads, p)
	}
	return nil
}
