// Package embedded keeps logs in one pebble database in a node's data_dir.
//
// One goroutine writes. It takes all records that wait, of whatever shards, writes them together and waits for the
// disk once. Meanwhile the next ones gather. So each shard's records become durable in order, and many of them share
// one fsync.
//
// The database ends its process when it cannot write. A store must not, so guard.go stands between the two: a full
// disk holds writes up, and after a real error the database is given up and opened anew over the same files. What was
// on its way is lost for those who sent it: they hear journal.ErrLost.
//
// Goroutines: keep, which opens databases; one writer for each; both end with Close. A database that was given up
// leaves its own behind, which can change nothing any more.
package embedded

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/droverhq/drover/internal/journal"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// DirName is the name of the store's directory in data_dir.
const DirName = "store"

// Config opens a Store.
type Config struct {
	Dir    string               // made if it is missing; nobody else may use it
	ID     sharding.Incarnation // of a store that is made; zero: it gets one of its own
	Logger *slog.Logger
	FS     vfs.FS // nil: the machine's
}

// againAfter is the pause before a database is opened anew.
const againAfter = time.Second

// A store has the first format until it takes part in copying. So the release before that can still open it as long
// as the cluster can go back.
const (
	firstFormat    = 1
	formatOfCopies = 2
)

// Store implements journal.Store.
type Store struct {
	reads chan struct{} // one element for each running read; see readsPerCPU
	cfg   Config
	id    sharding.Incarnation
	ctx   context.Context // ends with Close
	end   context.CancelFunc
	done  sync.WaitGroup
	lock  io.Closer
	queue *journal.Queue
	count atomic.Pointer[protocol.StoreCount]
	db    atomic.Pointer[database] // nil while there is none
	using sync.RWMutex             // held for reading by those who read the database: nobody closes it under them
	known heads                    // as they are durable
}

// database is one opening of the files.
type database struct {
	*pebble.DB
	guard  *guard
	sorter *sorter
	id     sharding.Incarnation
	naming sync.RWMutex                 // of kinds, which the writer alone changes
	kinds  map[sharding.TypeName]uint32 // the numbers of the types
	heads  map[place]head               // the writer's: of the logs that it has written to
	once   sync.Once
	failed chan struct{}
	why    error // set before failed is closed

	hasCopies atomic.Bool // by its format
}

// Open opens the store in a directory, or makes it.
func Open(cfg Config) (*Store, error) {
	if cfg.FS == nil {
		cfg.FS = vfs.Default
	}
	s := &Store{cfg: cfg, queue: journal.NewQueue()}
	s.reads = make(chan struct{}, readsPerCPU*runtime.GOMAXPROCS(0))
	s.ctx, s.end = context.WithCancel(context.Background())
	if err := s.claim(); err != nil {
		return nil, err
	}
	db, err := s.open()
	if err != nil {
		return nil, errors.Join(err, s.lock.Close())
	}
	s.db.Store(db)
	s.id = db.id
	s.done.Go(func() { s.keep(db) })
	return s, nil
}

// claim locks the directory. data_dir has a lock of its own, but two of them may have one disk mounted as their store.
func (s *Store) claim() (err error) {
	if err = s.cfg.FS.MkdirAll(s.cfg.Dir, 0o700); err == nil {
		s.lock, err = s.cfg.FS.Lock(s.cfg.FS.PathJoin(s.cfg.Dir, "LOCK"))
	}
	if err != nil {
		return fmt.Errorf("the store in %q cannot be locked (%w): if another process uses it, stop that "+
			"one, or give this node a disk of its own", s.cfg.Dir, err)
	}
	return nil
}

// ID is that of the store, for as long as its directory lives.
func (s *Store) ID() sharding.Incarnation { return s.id }

func newDatabase(g *guard) *database {
	return &database{
		guard:  g,
		kinds:  map[sharding.TypeName]uint32{},
		heads:  map[place]head{},
		failed: make(chan struct{}),
		sorter: newSorter(),
	}
}

// open opens the files.
func (s *Store) open() (*database, error) {
	d := newDatabase(newGuard(s.cfg.FS, s.cfg.Dir, s.fills))
	if err := d.guard.check(); err != nil {
		return nil, unopened(s.cfg.Dir, err)
	}
	o := &pebble.Options{
		FS:                 d.guard,
		FormatMajorVersion: pebble.FormatTableFormatV6,
		MemTableSize:       16 << 20,
		CacheSize:          64 << 20, // two or three of those tables count against it, and blocks get the rest
		Logger:             &logger{to: s.cfg.Logger, fatal: d.fail},
		EventListener:      s.listen(d),
		// The database refuses to write while it has so many files that are not sorted. A damaged one may never be.
		L0StopWritesThreshold: 1000,
	}
	o.Experimental.CompactionScheduler = d.sorter
	db, err := pebble.Open(s.cfg.Dir, o)
	if err != nil {
		return nil, unopened(s.cfg.Dir, err)
	}
	d.DB = db
	if err = d.load(s.cfg.ID); err == nil {
		err = s.recount(d)
	}
	if err != nil {
		if pebble.IsCorruptionError(err) {
			err = unopened(s.cfg.Dir, err)
		} else {
			err = fmt.Errorf("the store in %q: %w", s.cfg.Dir, err)
		}
		return nil, errors.Join(err, db.Close())
	}
	d.guard.patient.Store(true)
	return d, nil
}

// load reads what the store is, and names a new one.
func (d *database) load(id sharding.Incarnation) error {
	is, err := read(d.DB, []byte{keyStore})
	switch {
	case err != nil:
		return err
	case is == nil:
		if id.IsZero() {
			id = sharding.NewIncarnation()
		}
		is = append([]byte{firstFormat}, id[:]...)
		if err := d.Set([]byte{keyStore}, is, pebble.Sync); err != nil {
			return err
		}
	case is[0] < firstFormat || is[0] > formatOfCopies || len(is) != 1+len(d.id):
		return fmt.Errorf(
			"its format has version %d, and this release reads up to version %d: start the release that wrote it",
			is[0],
			formatOfCopies,
		)
	}
	copy(d.id[:], is[1:])
	d.hasCopies.Store(is[0] >= formatOfCopies)
	names := []byte{keyType}
	it, err := d.NewIter(&pebble.IterOptions{LowerBound: names, UpperBound: end(names)})
	if err != nil {
		return err
	}
	for it.First(); it.Valid(); it.Next() {
		d.kinds[sharding.TypeName(it.Key()[1:])] = binary.BigEndian.Uint32(it.Value())
	}
	return it.Close()
}

// fail gives the database up. The caller may be any of its goroutines.
func (d *database) fail(why error) {
	d.once.Do(func() {
		d.why = brief{why}
		close(d.failed)
	})
}

// keep has a writer run for as long as the store lives, and opens a new database when one has failed.
func (s *Store) keep(d *database) {
	for {
		written := make(chan struct{})
		go func() {
			defer close(written)
			s.write(d)
		}()
		select {
		case <-written: // closed, and all is durable
			s.using.Lock()
			defer s.using.Unlock()
			if err := d.Close(); err != nil {
				s.cfg.Logger.Warn("the store was not closed in order", "error", brief{err})
			}
			return
		case <-d.failed:
		}
		if !d.guard.isClosed() { // else Close has given it up
			s.cfg.Logger.Error("the store has failed and is opened anew: what was not acknowledged yet may be lost",
				"error", d.why, "hint", "check the disk of data_dir")
		}
		s.db.Store(nil)
		s.queue.Lose(fmt.Errorf("%w: the store has failed: %w", journal.ErrUnavailable, d.why))
		d.guard.close()
		for d = nil; d == nil; {
			select {
			case <-time.After(againAfter):
			case <-s.ctx.Done():
				return
			}
			var err error
			if d, err = s.open(); err != nil {
				s.cfg.Logger.Error("the store is still away", "error", err)
			}
		}
		s.db.Store(d)
		s.queue.Refuse(journal.Broken, nil)
		s.cfg.Logger.Info("the store is back")
	}
}

// Refuses implements journal.Store.
func (s *Store) Refuses() error { return s.queue.Refuses() }

// Drop implements journal.Store.
func (s *Store) Drop(ctx context.Context, p journal.Place) error {
	return s.queue.Do(ctx, s.queue.Tail(p, 0, nil), journal.Drop)
}

// Close implements journal.Store. Where the disk is full or hangs it gives the files up and says why: all that was
// acknowledged is there.
func (s *Store) Close() error {
	trouble := s.queue.Refuses()
	s.queue.Close()
	s.end()
	if trouble == nil {
		trouble = s.awaitEnd()
	}
	if trouble != nil {
		db := s.db.Load()
		go func() { // may take as long as the disk hangs
			if db != nil {
				db.guard.close()
			}
			_ = s.lock.Close() // it ends with the process at the latest
		}()
		return trouble
	}
	return s.lock.Close()
}

// awaitEnd waits for the last writes, unless they find the disk full.
func (s *Store) awaitEnd() error {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		s.done.Wait()
	}()
	for !s.waitsForRoom() {
		select {
		case <-ended:
			return nil
		case <-time.After(lookEvery):
		}
	}
	return fmt.Errorf("%w: %s", journal.ErrUnavailable, journal.DiskFull)
}
