package pebblestore

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"runtime"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// remainder is what a writer leaves behind: the batch that it has not answered.
type remainder struct {
	records []*journal.Record
	answers map[*journal.Record]error
	repairs []string // if there are any, the batch is durable, and is answered once they are in place
	reopens bool     // likewise, but no table has to be replaced
}

// write writes what waits, until the store is closed and nothing waits, the database has failed, or a repaired table
// has to be put in place.
func (s *Store) write(d *database) (left remainder) {
	defer func() {
		switch p := recover().(type) {
		case nil:
		case aborted:
			d.guard.fail(p.error)
		default:
			d.wedge(fmt.Errorf("%v", p))
		}
	}()
	var looked time.Time
	concurrent := false
	for {
		if left.records = s.nextBatch(d, concurrent); left.records == nil {
			if d.guard.err() == nil {
				s.emptyLog(d)
				d.sort()
			}
			return left
		}
		w := s.newWriting(d)
		s.erasures.runJob(w)
		if w.logs = w.canLog(left.records); !w.logs || d.log.bytes >= int(d.memTable/logShare) {
			w.truncateLog()
		}
		for _, r := range left.records {
			w.add(r)
		}
		concurrent = w.awaited >= concurrentRecords
		must(w.commit())
		left.answers, left.repairs, left.reopens = w.answers, s.prepareRepairs(d, w.wiped), w.reopens
		if left.repairs != nil || left.reopens {
			return left
		}
		s.queue.Written(left.records, left.answers)
		left = remainder{}
		runtime.Gosched() // those who were told write their next records first: all of them share the next wait
		if time.Since(looked) >= lookPause {
			s.look()
			looked = time.Now()
		}
	}
}

// BeforeBatch sets a function that the writer calls before it takes each batch. What the function writes is part of
// that batch.
func (s *Store) BeforeBatch(prepare func()) { s.prepare.Store(&prepare) }

// RequestBatch has the writer call the function of BeforeBatch, even if no write waits.
func (s *Store) RequestBatch() {
	if !s.requested.Swap(true) {
		s.queue.Wake()
	}
}

// nextBatch waits for writes. It returns nil if the database has failed, or the store is closed and none waits.
func (s *Store) nextBatch(d *database, concurrent bool) []*journal.Record {
	healthy := func() bool { return d.guard.err() == nil }
	for healthy() {
		s.queue.Wait(func() bool { return s.requested.Load() || !healthy() })
		if concurrent {
			awaitWriters()
		}
		s.requested.Store(false)
		if prepare := s.prepare.Load(); prepare != nil {
			(*prepare)()
		}
		if s.queue.Wait(func() bool { return true }) {
			return s.queue.Take(healthy)
		}
	}
	return nil
}

// sortFor is how long a store that ends may take to sort what it wrote last.
const sortFor = 2 * time.Second

// sort has the latest rows written in their place, so that the next opening need not read them all in the database's
// own log. They are durable without it.
func (d *database) sort() {
	sorted, err := d.AsyncFlush()
	if err != nil {
		return
	}
	select {
	case <-sorted:
	case <-time.After(sortFor):
	}
}

// writing is a row of records that become durable together.
type writing struct {
	store   *Store
	db      *database
	batch   *pebble.Batch
	heads   map[place]head // of the logs that it changes, as they will be
	copies  map[place]*replication.Head
	logs    bool   // records and heads of replicas go to the node log
	entry   []byte // of the node log
	key     []byte // memory for the key of a row
	waits   bool   // for the disk: not all of it is lazy
	awaited int    // how many of its records are not lazy
	changes bool   // it has more than a journal.Sync
	records journal.Position
	answers map[*journal.Record]error
	lost    spans              // as they will be
	wiped   map[place][]string // see Store.wiped
	reopens bool               // the database is reopened after the batch
}

// maxReusedBatch is the most memory that a batch leaves to the next. It covers the largest that the queue forms.
const maxReusedBatch = 8 << 20

func (s *Store) newWriting(d *database) *writing {
	return &writing{
		store:   s,
		db:      d,
		batch:   d.NewBatch(pebble.WithMaxRetainedSizeBytes(maxReusedBatch)),
		entry:   d.entry[:0],
		heads:   map[place]head{},
		copies:  map[place]*replication.Head{},
		answers: map[*journal.Record]error{},
		lost:    *d.lost.Load(),
		wiped:   map[place][]string{},
	}
}

// add puts a record into the batch. Errors of the database end it: the caller commits nothing then.
func (w *writing) add(r *journal.Record) {
	if r.Copy == nil || !r.Copy.Lazy {
		w.waits = true
		w.awaited++
	}
	if r.Order == journal.Sync {
		return
	}
	if w.changes = true; r.Copy != nil {
		w.change(r.Copy)
		return
	}
	if r.Order == journal.Purge {
		w.answers[r] = w.purge(r.Tail.Place, r.Tail.Epoch, r.Life)
		return
	}
	p := w.placeOf(r.Tail.Place)
	if r.Order == journal.Drop {
		w.wipe(p)
		w.db.changes.Wipe(r.Tail.Place)
		return
	}
	h := w.head(p) // journal.Begin
	if r.Tail.Epoch < h.epoch {
		w.answers[r] = journal.ErrFenced
		return
	}
	w.store.queue.Hand(r.Tail, h.at)
	h.epoch = r.Tail.Epoch
	w.heads[p] = h
}

func (w *writing) rows(p place, rows []journal.Row) {
	for _, row := range rows {
		if journal.IsErase(row) {
			w.requestErasure(p, row.Entity != "")
			continue
		}
		w.key = append(p.appendEntity(w.key[:0], row.Entity), row.Key...)
		if row.Value == nil {
			must(w.batch.Delete(w.key, nil))
		} else {
			must(w.batch.Set(w.key, row.Value, nil))
		}
	}
}

// aborted is the panic that ends a batch after an error.
type aborted struct{ error }

func must(err error) {
	if err != nil {
		panic(aborted{err}) // write recovers
	}
}

// placeOf gives a shard's place, and its type a number if it is new.
func (w *writing) placeOf(p journal.Place) place {
	if p.Type == "" {
		return ownLog
	}
	n, known := w.db.kinds[p.Type]
	if !known {
		n = uint32(len(w.db.kinds)) + 1
		w.db.naming.Lock()
		w.db.kinds[p.Type] = n
		w.db.naming.Unlock()
		w.putKind(p.Type, n)
	}
	return place{n, p.Shard}
}

func (w *writing) putKind(name sharding.TypeName, number uint32) {
	must(w.batch.Set(append([]byte{keyType}, name...), binary.BigEndian.AppendUint32(nil, number), nil))
}

// head gives the end of a log, records before this one included.
func (w *writing) head(p place) head {
	if h, changed := w.heads[p]; changed {
		return h
	}
	if h, known := w.db.heads[p]; known {
		return h
	}
	if p == ownLog {
		c := w.store.Count()
		return head{sharding.Epoch(c.Start), journal.Position(c.Records)}
	}
	b, err := read(w.db.DB, p.key(keyHead))
	if isDamage(err) {
		return w.store.known.get(p)
	}
	must(err)
	if b == nil {
		return head{}
	}
	h, err := decodeHead(b)
	must(err)
	return h
}

// commit writes the batch and waits for the disk.
func (w *writing) commit() error {
	own := w.head(ownLog)
	own.at += w.records
	w.heads[ownLog] = own
	w.db.checkpoint.Start = own.count().Start
	w.db.checkpoint.Batches++
	if w.putEntry(); cap(w.entry) <= 1<<20 {
		w.db.entry = w.entry
	}
	for p, h := range w.heads { // unordered: the batch is written as one
		if w.db.log.shards[p] != nil {
			continue
		}
		value := h.encode()
		if p == ownLog {
			if value = appendCheckpoint(value, w.db.checkpoint); w.db.hasLog {
				value = w.db.log.entries.appendTo(value)
			}
		}
		must(w.batch.Set(p.key(keyHead), value, nil))
	}
	w.putCopies()
	must(w.batch.LogData(w.db.guard.wal.marker(), nil))
	w.db.unmarked.Store(w.changes)
	end := journal.Late(hangsAfter, w.store.hangs)
	err := w.batch.Commit(&pebble.WriteOptions{Sync: w.waits})
	if end() {
		w.store.answers()
	}
	if err = cmp.Or(w.db.guard.err(), err); err != nil {
		return err
	}
	if w.waits {
		w.store.witness.record(w.db.checkpoint)
	}
	w.store.gauge.Apply(&w.db.changes)
	w.db.lost.Store(new(w.lost))
	maps.Copy(w.store.wiped, w.wiped)
	maps.Copy(w.db.heads, w.heads)
	w.store.known.put(w.heads)
	count := own.count()
	w.store.count.Store(&count) // before anybody hears that the records are durable
	return w.batch.Close()
}
