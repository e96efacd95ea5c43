package embedded

import (
	"encoding/binary"
	"fmt"
	"maps"
	"runtime"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/droverhq/drover/internal/journal"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/copies"
)

// write writes what waits, until the store is closed and nothing waits, or the database has failed.
func (s *Store) write(d *database) {
	defer func() {
		if p := recover(); p != nil { // the database panics where a file refuses what it must take
			d.fail(fmt.Errorf("%v", p))
			select {}
		}
	}()
	var looked time.Time
	for {
		records := s.queue.Take(func() bool { return s.db.Load() == d })
		if records == nil {
			if s.db.Load() == d {
				d.sort()
			}
			return
		}
		w := writing{
			store:   s,
			db:      d,
			batch:   d.NewBatch(),
			heads:   map[place]head{},
			answers: map[*journal.Record]error{},
		}
		for _, r := range records {
			w.add(r)
		}
		if err := w.commit(); err != nil {
			d.fail(err)
			select {}
		}
		s.queue.Written(records, w.answers)
		runtime.Gosched() // those who were told write their next records first: all of them share the next wait
		if time.Since(looked) >= lookPause {
			s.look()
			looked = time.Now()
		}
	}
}

// sortFor is how long a store that ends may take to sort what it wrote last.
const sortFor = 2 * time.Second

// sort has the latest rows written in their place, so that the next opening need not read them all in the database's
// own log. They are durable without it.
func (d *database) sort() {
	// If its log fails here, the database panics and then unlocks a mutex that it does not hold (2.1.7). No recover
	// helps against that.
	d.guard.instead.Store(new(d.fail))
	sorted, err := d.AsyncFlush()
	d.guard.instead.Store(nil)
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
	copies  map[place]*copies.Head
	waits   bool // for the disk: not all of it is lazy
	records journal.Position
	answers map[*journal.Record]error
}

// add puts a record into the batch. Errors of the database end it: the caller commits nothing then.
func (w *writing) add(r *journal.Record) {
	w.waits = w.waits || r.Copy == nil || !r.Copy.Lazy
	if r.Copy != nil {
		w.change(r.Copy)
		return
	}
	p := w.placeOf(r.Tail.Place)
	h := w.head(p)
	switch r.Order {
	case journal.Drop:
		w.wipe(p)
		return
	case journal.Begin:
		if r.Tail.Epoch < h.epoch {
			w.answers[r] = journal.ErrFenced
			return
		}
		w.store.queue.Hand(r.Tail, h.at)
		h.epoch = r.Tail.Epoch
	default:
		if r.Tail.Ended() {
			return // and its owner knows it
		}
		w.rows(p, r.Rows)
		h.at = r.At
		w.records++
	}
	w.heads[p] = h
}

func (w *writing) rows(p place, rows []journal.Row) {
	for _, row := range rows {
		key := append(p.entity(row.Entity), row.Key...)
		if row.Value == nil {
			must(w.batch.Delete(key, nil))
		} else {
			must(w.batch.Set(key, row.Value, nil))
		}
	}
}

func must(err error) {
	if err != nil {
		panic(err) // write recovers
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
		must(w.batch.Set(append([]byte{keyType}, p.Type...), binary.BigEndian.AppendUint32(nil, n), nil))
	}
	return place{n, p.Shard}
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
	for p, h := range w.heads { // unordered: the batch is written as one
		must(w.batch.Set(p.key(keyHead), h.encode(), nil))
	}
	w.putCopies()
	end := journal.Late(hangsAfter, w.store.hangs)
	err := w.batch.Commit(&pebble.WriteOptions{Sync: w.waits})
	if end() {
		w.store.answers()
	}
	if err != nil {
		return err
	}
	maps.Copy(w.db.heads, w.heads)
	w.store.known.put(w.heads)
	count := own.count()
	w.store.count.Store(&count) // before anybody hears that the records are durable
	return w.batch.Close()
}
