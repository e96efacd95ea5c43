package pebblestore

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/droverhq/drover/internal/storage/flat"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// A replica keeps a record only until it is applied, and changes its heads with every record. As keys of their own,
// these would be two thirds of all keys written. So a batch puts them, for all shards, into one entry of the node log.
// Rows are written directly, in the same atomic batch, so no reader of rows needs the log.
//
// The log overrides the keys of heads and records. Truncating it writes the latest heads and the records that are still
// unapplied to their keys, and deletes all entries. That happens when the log is full, at least once a second (see
// tend), on Close, and at the start of every batch that does more than append and apply records. So wipes, purges,
// repairs and changes of epoch work on the keys alone.
//
// The store's own head names the live entries, so a missing entry is detected and a stale one is ignored. An entry has
// one item for each write, in the encoding of package flat:
//
//	type, shard, head of the replica, removed records (count, positions), new records, position, epoch
//
// The position and the epoch are the head of the shard's log, or 0 and 0 if the write applies no rows.
type nodeLog struct {
	entries logRange
	bytes   int
	shards  map[place]*logged
}

// logRange has the numbers of the live entries: from first up to, but not including, next.
type logRange struct{ first, next uint64 }

// logged is what the node log says about one shard.
type logged struct {
	replica *replication.Head
	records []replication.Record // by position; the shard may have others under their own keys
	head    head                 // zero: unchanged
}

const (
	// logShare is the part of a memtable that fills the log. Most entries are deleted before they reach a table.
	logShare = 8
	// maxLogged is the size of the largest record in the log. A larger one would fill it quickly, and saves little.
	maxLogged = 2 << 10
)

// UseNodeLog tells the store that the cluster can no longer return to a release before format 4. It must be called
// after each Open.
func (s *Store) UseNodeLog() { s.usesLog.Store(true) }

func entryKey(n uint64) []byte { return binary.BigEndian.AppendUint64([]byte{keyLog}, n) }

func (l *nodeLog) isEmpty() bool { return l.entries.first == l.entries.next }

func (l *nodeLog) shard(p place) *logged {
	s := l.shards[p]
	if s == nil {
		if s = (&logged{}); l.shards == nil {
			l.shards = map[place]*logged{}
		}
		l.shards[p] = s
	}
	return s
}

// remove reports whether the log had the record.
func (s *logged) remove(at replication.Position) bool {
	if len(s.records) > 1 && s.records[0].Mark.At == at { // the usual case, without moving the others
		s.records[0], s.records = replication.Record{}, s.records[1:]
		return true
	}
	i, found := slices.BinarySearchFunc(s.records, at, func(r replication.Record, at replication.Position) int {
		return cmp.Compare(r.Mark.At, at)
	})
	if found {
		s.records = slices.Delete(s.records, i, i+1)
	}
	return found
}

// canLog reports whether a batch may use the node log.
func (w *writing) canLog(records []*journal.Record) bool {
	return w.store.usesLog.Load() && !slices.ContainsFunc(records, func(r *journal.Record) bool {
		if r.Copy == nil || r.Copy.Wipe {
			return true
		}
		return r.Copy.Head == nil && w.db.log.shards[w.placeOf(r.Copy.Place)] != nil
	})
}

// logChange adds the records and heads of a write to the batch's entry. The write's rows are in the batch already.
func (w *writing) logChange(p place, c *replication.Write) {
	s := w.db.log.shard(p)
	s.replica = c.Head
	b := flat.AppendHead(binary.AppendUvarint(binary.AppendUvarint(w.entry, uint64(p.kind)), uint64(p.shard)), c.Head)
	b = binary.AppendUvarint(b, uint64(len(c.Unlog)))
	for _, at := range c.Unlog {
		b = binary.AppendUvarint(b, uint64(at))
		wasLogged := s.remove(at)
		if !wasLogged {
			must(w.batch.Delete(p.record(at), nil))
		}
	}
	before := len(s.records)
	for i := range c.Log {
		if replication.Size(c.Log[i].Rows) <= maxLogged {
			s.records = append(s.records, c.Log[i])
		} else {
			w.putRecord(p, &c.Log[i])
		}
	}
	h, applied := w.heads[p]
	if applied {
		s.head = h
	}
	b = flat.AppendRecords(b, s.records[before:])
	w.entry = binary.AppendUvarint(binary.AppendUvarint(b, uint64(h.at)), uint64(h.epoch))
}

// putEntry adds the entry to the batch. The first one raises the store's format.
func (w *writing) putEntry() {
	if len(w.entry) == 0 {
		return
	}
	l := &w.db.log
	must(w.batch.Set(entryKey(l.entries.next), w.entry, nil))
	l.entries.next++
	if l.bytes += len(w.entry); !w.db.hasLog {
		w.db.hasLog = true
		w.db.hasCopies.Store(true)
		w.putFormat()
	}
}

// truncateLog moves the contents of the node log to their keys. It has to come first in a batch.
func (w *writing) truncateLog() {
	l := &w.db.log
	for p, s := range l.shards { // unordered: the batch is written as one
		w.copies[p] = s.replica
		for i := range s.records {
			w.putRecord(p, &s.records[i])
		}
		if s.head != (head{}) {
			must(w.batch.Set(p.key(keyHead), s.head.encode(), nil))
		}
	}
	for ; !l.isEmpty(); l.entries.first++ {
		must(w.batch.Delete(entryKey(l.entries.first), nil))
	}
	l.shards, l.bytes = nil, 0
}

// emptyLog truncates the node log in a batch of its own.
func (s *Store) emptyLog(d *database) {
	if !d.log.isEmpty() {
		w := s.newWriting(d)
		w.waits = true
		w.truncateLog()
		must(w.commit())
	}
}

// rangeAt is where the range of live entries begins in the store's own head. Formats before 4 end there.
const rangeAt = headSize + checkpointSize

func (r logRange) appendTo(b []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, r.first), r.next)
}

// readLog replays the node log. The view must not change meanwhile.
func readLog(view pebble.Reader) (l nodeLog, err error) {
	own, err := read(view, ownLog.key(keyHead))
	if len(own) < rangeAt+16 {
		return l, err
	}
	l.entries = logRange{binary.BigEndian.Uint64(own[rangeAt:]), binary.BigEndian.Uint64(own[rangeAt+8:])}
	for n := l.entries.first; n < l.entries.next; n++ {
		entry, err := read(view, entryKey(n))
		if err != nil {
			return nodeLog{}, err
		}
		if err := l.replay(entry); err != nil {
			return nodeLog{}, fmt.Errorf("%w: entry %d of the node log: %w", journal.ErrDamaged, n, err)
		}
	}
	return l, nil
}

func (l *nodeLog) replay(entry []byte) error {
	if len(entry) == 0 {
		return errors.New("it is missing")
	}
	l.bytes += len(entry)
	r := flat.NewReader(entry)
	for r.More() {
		s := l.shard(place{uint32(r.Number()), sharding.ShardID(r.Number())})
		s.replica = r.Head()
		for range r.Count(1) {
			s.remove(replication.Position(r.Number()))
		}
		s.records = append(s.records, r.Records()...)
		if h := (head{at: journal.Position(r.Number()), epoch: sharding.Epoch(r.Number())}); h != (head{}) {
			s.head = h
		}
	}
	return r.Err()
}

// loadLog gives the writer the node log of a database that has just opened.
func (d *database) loadLog() (err error) {
	if !d.hasLog {
		return nil
	}
	d.log, err = readLog(d.DB)
	for p, s := range d.log.shards { // unordered: fills a map
		if s.head != (head{}) {
			d.heads[p] = s.head
		}
	}
	return err
}
