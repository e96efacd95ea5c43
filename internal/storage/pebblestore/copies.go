package pebblestore

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// The store is the disk of the machine of copies. All its writes, of whatever shard, go through one tail, so the
// machine hears of a whole batch at once.

// Attach gives the copies that the store has, and the function that takes the machine's writes. done tells how many
// of those are done in all, or that the rest is lost: then the machine has to attach anew.
func (s *Store) Attach(done func(journal.Position, error)) (
	kept []replication.Kept, put func(*replication.Write), err error,
) {
	t := s.queue.Tail(journal.Place{Shard: 1}, 0, done)
	s.queue.Hand(t, 0) // first: a database that fails from now on ends it
	db, release, err := s.hold()
	if err == nil {
		defer release()
		kept, err = db.copies()
	}
	if err != nil {
		t.Close()
		return nil, nil, unread("the list of the store's copies", err)
	}
	return kept, t.Put, nil
}

// copies returns the replicas of the store, in the order of their keys.
func (d *database) copies() (kept []replication.Kept, err error) {
	if !d.hasCopies.Load() {
		return nil, nil
	}
	view := d.NewSnapshot()
	defer view.Close()
	log, err := readLog(view)
	if err != nil {
		return nil, err
	}
	names := map[uint32]sharding.TypeName{}
	d.naming.RLock()
	for name, number := range d.kinds {
		names[number] = name
	}
	d.naming.RUnlock()
	nameOf := func(p place) replication.Place { return replication.Place{Type: names[p.kind], Shard: p.shard} }
	if err := log.addKeys(view, nameOf); err != nil {
		return nil, err
	}
	for _, p := range slices.SortedFunc(maps.Keys(log.shards), place.compare) {
		s := log.shards[p]
		slices.SortFunc(s.records, func(a, b replication.Record) int { return cmp.Compare(a.Mark.At, b.Mark.At) })
		for i, r := range s.records {
			if s.replica == nil || r.Mark.At != s.replica.Applied.At+replication.Position(i)+1 {
				return nil, fmt.Errorf("%w: record %d of %s follows no other", journal.ErrDamaged, r.Mark.At, nameOf(p))
			}
		}
		records := append([]replication.Record(nil), s.records...)
		kept = append(kept, replication.Kept{Place: nameOf(p), Head: *s.replica, Log: records})
	}
	return kept, nil
}

// addKeys adds the records that have keys of their own, and the heads that the log does not override.
func (l *nodeLog) addKeys(view pebble.Reader, nameOf func(place) replication.Place) (err error) {
	it, err := view.NewIter(&pebble.IterOptions{LowerBound: []byte{keyCopy}, UpperBound: []byte{keyCopy + 1}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, it.Close()) }()
	for it.First(); it.Valid(); it.Next() {
		key := it.Key()
		p := placeIn(key)
		if s := l.shard(p); len(key) > shardPrefix {
			var r *replication.Record
			if r, err = replication.Decode[replication.Record](it.Value()); err == nil {
				s.records = append(s.records, *r)
			}
		} else if s.replica == nil {
			s.replica, err = replication.Decode[replication.Head](it.Value())
		}
		if err != nil {
			return fmt.Errorf("%s: %w", nameOf(p), err)
		}
	}
	return nil
}

// roster gives the zero roster if the store has none.
func (d *database) roster() (replication.Roster, error) {
	if err := d.intact(rosterKey); err != nil {
		return replication.Roster{}, err
	}
	b, err := read(d.DB, []byte{keyRoster})
	if b == nil {
		return replication.Roster{}, err
	}
	r, err := replication.Decode[replication.Roster](b)
	if err != nil {
		return replication.Roster{}, err
	}
	if b, _ = read(d.DB, rosterRevisionKey); len(b) == 8 { // without it, the roster holds for its own revision
		r.Revision = max(r.Revision, binary.BigEndian.Uint64(b))
	}
	return *r, nil
}

// Holders returns the stores of the roster, or nil if it cannot be read.
func (s *Store) Holders() []replication.Holder {
	db, done, err := s.hold()
	if err != nil {
		return nil
	}
	defer done()
	r, _ := db.roster() // they only supply names for messages
	return r.Stores
}

// Seen gives the revision of the newest map that the store has noted. It gives 0 if the store has no state to protect,
// or cannot tell: one damaged block must not keep a node from serving the rest.
func (s *Store) Seen() uint64 {
	db, done, err := s.hold()
	if err != nil {
		return 0
	}
	defer done()
	if r, err := db.roster(); err == nil && s.Count().Records > 0 {
		return r.Revision
	}
	return 0
}

func (p place) record(at replication.Position) []byte {
	return binary.BigEndian.AppendUint64(p.key(keyCopy), uint64(at))
}

// change puts a write of the machine into the batch.
func (w *writing) change(c *replication.Write) {
	if c.Roster != nil {
		must(w.batch.Set([]byte{keyRoster}, replication.Encode(c.Roster), nil))
		must(w.batch.Delete(rosterRevisionKey, nil))
		w.replaced(rosterKey)
	}
	if c.Revision != 0 {
		must(w.batch.Set(rosterRevisionKey, binary.BigEndian.AppendUint64(nil, c.Revision), nil))
	}
	p := w.placeOf(c.Place)
	if c.Wipe {
		w.wipe(p)
		w.db.changes.Wipe(c.Place)
	}
	hasRows := replication.Record.HasRows
	for _, r := range c.Apply {
		if hasRows(r) {
			w.rows(p, r.Rows)
			w.db.changes.Add(c.Place, r.Rows)
			h := w.head(p)
			h.at++
			w.heads[p] = h
		}
	}
	if !c.Lazy && (slices.ContainsFunc(c.Apply, hasRows) || slices.ContainsFunc(c.Log, hasRows)) {
		w.records++
	}
	if w.logs && c.Head != nil {
		w.logChange(p, c)
		return
	}
	for _, at := range c.Unlog {
		must(w.batch.Delete(p.record(at), nil))
	}
	for i := range c.Log {
		w.putRecord(p, &c.Log[i])
	}
	if c.Head != nil || c.Wipe {
		w.copies[p] = c.Head
	}
}

// putCopies writes the last head of each copy that the batch changes. The first one raises the store's format.
func (w *writing) putCopies() {
	for p, head := range w.copies { // unordered: the batch is written as one
		if head == nil {
			must(w.batch.Delete(p.key(keyCopy), nil))
		} else {
			must(w.batch.Set(p.key(keyCopy), replication.Encode(head), nil))
		}
	}
	if len(w.copies) > 0 && !w.db.hasCopies.Swap(true) {
		w.putFormat()
	}
}

// fewRows are deleted one by one. Each deleted range slows all reads down until the database has sorted it in.
const fewRows = 256

// wipe deletes the rows of a shard.
func (w *writing) wipe(p place) {
	rows := p.key(keyRow)
	it, err := w.db.NewIter(&pebble.IterOptions{LowerBound: rows, UpperBound: end(rows)})
	must(err)
	more := it.First()
	if _, inBatch := w.heads[p]; more || inBatch || it.Error() != nil {
		w.requestErasure(p, false) // no later purge reaches this replica
	}
	for n := 0; more && n < fewRows; n++ {
		must(w.batch.Delete(it.Key(), nil))
		more = it.Next()
	}
	_, inBatch := w.heads[p]
	// A damaged table may hold rows that the iterator does not show, or deletions that hide some.
	if err := it.Close(); err != nil || more || inBatch || w.store.hasDamage() || len(w.lost) > 0 {
		must(w.batch.DeleteRange(rows, end(rows), nil))
		// The next key counts, since reads of the shard seek to it.
		tables, err := w.store.tables(w.db, span{rows, successor(end(rows))})
		must(err)
		w.wiped[p] = slices.Collect(maps.Keys(tables))
		w.replaced(prefixSpan(rows))
	}
}

// Piece gives rows of a shard as they are now, until they have so many bytes. It begins at what an earlier call gave
// as next, which is nil behind the last row.
func (s *Store) Piece(p journal.Place, from []byte, most int) (rows []journal.Row, next []byte, err error) {
	db, done, err := s.hold()
	if err != nil {
		return nil, nil, err
	}
	defer done()
	at, _ := db.find(p)
	prefix := at.key(keyRow)
	it, err := db.rowIter(span{slices.Concat(prefix, from), end(prefix)})
	if err != nil {
		return nil, nil, unread(p.String(), err)
	}
	for it.First(); it.Valid(); it.Next() {
		if most <= 0 {
			next = bytes.Clone(it.Key()[shardPrefix:])
			break
		}
		var row journal.Row
		if row, err = at.rowAt(it); err != nil {
			break
		}
		rows = append(rows, row)
		most -= len(it.Key()) + len(it.Value())
	}
	return rows, next, errors.Join(err, unread("a part of "+p.String(), it.Close()))
}

// Size estimates the bytes that the rows of a shard take in the store's files, from a next of Piece on. It leaves out
// the latest 16 MiB or so that were written to the store.
func (s *Store) Size(p journal.Place, from []byte) int64 {
	db, done, err := s.hold()
	if err != nil {
		return 0
	}
	defer done()
	at, _ := db.find(p)
	prefix := at.key(keyRow)
	return int64(db.size(span{slices.Concat(prefix, from), end(prefix)}))
}

// Tight says why the store takes no new copies; nil: it does. Copies stop at twice the reserve, so that they never
// take the room of the shards that are here.
func (s *Store) Tight() error {
	u, err := s.cfg.FS.GetDiskUsage(s.cfg.Dir)
	if need := 2 * min(mostReserve, u.TotalBytes/16); err == nil && u.AvailBytes < need {
		return fmt.Errorf("its disk has less than %d MiB free: free space on it", need>>20+1)
	}
	return s.Refuses()
}
