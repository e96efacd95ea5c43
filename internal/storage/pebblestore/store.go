// Package pebblestore keeps logs in one pebble database in a node's data_dir.
//
// One goroutine writes. It takes all records that wait, of whatever shards, writes them together and waits for the
// disk once. Meanwhile the next ones gather. So each shard's records become durable in order, and many of them share
// one fsync.
//
// Pebble ends its process when it cannot write. A store must not, so guard.go stands between the two: a full disk
// holds writes up, and after any other error the database is closed and opened again. Writes that were not
// acknowledged end with journal.ErrLost.
//
// Goroutines, all ended by Close: keep, which opens databases; persistReplicated; persistConfirmed; erase; and
// for each database a writer, tend, reclaim, collectStats, the scheduler of compactions (sorter.go), and one that
// closes it. One waits for space while the disk is full, and one runs a repair.
package pebblestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/droverhq/drover/internal/base/malloc"
	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/gauge"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// DirName is the name of the store's directory in data_dir.
const DirName = "store"

// FS is a file system. Packages that do not import Pebble pass one on under this name.
type FS = vfs.FS

// Config opens a Store.
type Config struct {
	Dir    string               // made if it is missing; nobody else may use it
	ID     sharding.Incarnation // of a store that is made; zero: it gets one of its own
	Logger *slog.Logger
	FS     vfs.FS // nil: the machine's
	// WitnessDir is a memory-backed directory: see witness. Without one, every Open starts a new lineage.
	WitnessDir string
	// OnCorrupt, if set, is called when a running store turns out so corrupt that only a restart can replace it. It may
	// be called again, and must not block.
	OnCorrupt func(error)
}

func (c Config) withDefaults() Config {
	if c.FS == nil {
		c.FS = vfs.Default
	}
	return c
}

// The pause before a database is opened again doubles from firstRetry to lastRetry while failures follow each other.
const (
	firstRetry = 4 * time.Millisecond
	lastRetry  = time.Second
)

// Store is the disk below package replica, which makes a journal.Store of it.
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
	swap  sync.RWMutex             // held to replace db, and for reading to become its user
	gauge *gauge.Gauge
	known heads // as they are durable

	stats    atomic.Pointer[Stats]
	stalls   stalls
	witness  witness
	erasures erasures

	prepare   atomic.Pointer[func()] // see BeforeBatch
	requested atomic.Bool            // see RequestBatch

	filling sync.Mutex            // orders the changes of full and of journal.Full
	full    atomic.Pointer[error] // set from when the store reaches its reserve
	tight   atomic.Bool           // at the last look, it had no room for new copies

	usesLog  atomic.Bool // see UseNodeLog
	upgraded atomic.Bool
	damaged  sync.Map           // the paths of tables in which damage was found
	wiped    map[place][]string // the writer's: the tables whose rows of a shard its last range deletion covers
	repairs  repairSchedule
	repaired chan struct{}

	replicated        atomic.Pointer[[]sharding.TypeName] // see SetReplicated
	replicatedChanged chan struct{}
	quarantined       atomic.Pointer[[]string]

	confirmed        atomic.Pointer[protocol.ConfirmedCount] // see Confirm
	confirmedChanged chan struct{}
	diverged         atomic.Pointer[[]string]

	lastErr error // why the last database has failed, if Close has ended it; read after done
}

// openStore is Open without the quarantine.
func openStore(cfg Config) (*Store, error) {
	s := &Store{cfg: cfg, queue: journal.NewQueue(), wiped: map[place][]string{}}
	s.replicatedChanged, s.repaired = make(chan struct{}, 1), make(chan struct{}, 1)
	s.confirmedChanged = make(chan struct{}, 1)
	s.erasures.wake, s.erasures.deferred = make(chan struct{}, 1), map[place]struct{}{}
	s.erasures.busy = make(chan struct{}, 1)
	s.gauge = gauge.New(s.readPage)
	s.repairs.tables = map[string]*repairState{}
	s.reads = make(chan struct{}, readsPerCPU*runtime.GOMAXPROCS(0))
	s.ctx, s.end = context.WithCancel(context.Background())
	if err := s.claim(); err != nil {
		s.end()
		return nil, err
	}
	db, err := s.open()
	if err != nil {
		s.end()
		return nil, errors.Join(err, s.lock.Close())
	}
	s.db.Store(db)
	s.id, s.cfg.ID = db.id, db.id
	s.refreshQuarantined()
	s.done.Go(s.persistReplicated)
	s.done.Go(s.persistConfirmed)
	s.done.Go(s.erase)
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

// keep runs a writer for as long as the store lives, and opens a new database when one has failed.
func (s *Store) keep(d *database) {
	for pause := firstRetry; ; {
		opened := time.Now()
		next, failed := s.serve(d)
		if next != nil {
			d = next
			continue
		}
		if !failed || s.ctx.Err() != nil { // a database that has not failed changes its files until it is closed
			s.lastErr = d.guard.err()
			return
		}
		if time.Since(opened) > 2*lastRetry {
			pause = firstRetry
		}
		for d = nil; d == nil; pause = min(2*pause, lastRetry) {
			if wait.For(s.ctx, pause) != nil {
				return
			}
			var err error
			if d, err = s.open(); err != nil && pause == lastRetry {
				s.cfg.Logger.Error("the store cannot be reopened yet", "error", err)
				s.reportCorruption(err)
			}
		}
		s.use(d)
		s.gauge.RescanAll() // the last writes may or may not be there
		s.queue.Refuse(journal.Broken, nil)
		s.cfg.Logger.Info("the store is back")
	}
}

// use replaces the database that readers get. The previous one gets no new users afterwards.
func (s *Store) use(d *database) {
	s.swap.Lock()
	defer s.swap.Unlock()
	s.db.Store(d)
}

// serve writes to a database until it fails or the store is closed, or until a repair replaces it by next. A database
// that has failed changes no file after that.
func (s *Store) serve(d *database) (next *database, failed bool) {
	defer s.done.Go(func() { // a long scan does not delay the next database
		if err := d.close(); err != nil {
			s.cfg.Logger.Warn("the store was not closed cleanly", "error", brief{err})
		}
		if s.ctx.Err() == nil { // another database follows
			malloc.Trim()
		}
	})
	ctx, stop := context.WithCancel(s.ctx)
	d.users.Go(func() { s.tend(ctx, d) })
	d.users.Go(func() { s.reclaim(ctx, d) })
	d.users.Go(func() { s.collectStats(ctx, d) })
	var left remainder
	written := make(chan struct{})
	go func() {
		defer close(written)
		left = s.write(d)
	}()
	select {
	case <-written:
	case <-d.guard.shut:
	}
	stop()
	err := d.guard.err()
	if err == nil && (left.repairs != nil || left.reopens) {
		if next, err = s.swapTables(d, left.repairs); err == nil {
			s.queue.Written(left.records, left.answers)
			return next, false
		}
	}
	if s.use(nil); err != nil {
		why := s.lose(err)
		d.guard.drain()
		select {
		case <-written:
			journal.Reject(left.records, why)
		case <-d.wedged:
		}
	}
	return nil, err != nil
}

// lose ends all logs, and returns the error with which the store refuses changes from now on.
func (s *Store) lose(err error) error {
	if s.ctx.Err() == nil {
		s.cfg.Logger.Error("the store has failed and is being reopened: unacknowledged writes may be lost",
			"error", err, "hint", "check the disk of data_dir")
	}
	why := fmt.Errorf("%w: the store has failed: %w", journal.ErrUnavailable, err)
	s.queue.Lose(why)
	return why
}

// Drop deletes the rows of a shard.
func (s *Store) Drop(ctx context.Context, p journal.Place) error {
	return s.queue.Do(ctx, s.queue.Tail(p, 0, nil), journal.Drop)
}

// Close persists the queued writes. Where the disk is full or hangs it gives the files up and says why: all that was
// acknowledged is there.
func (s *Store) Close() error {
	trouble := s.queue.Refuses()
	s.queue.Close()
	s.end()
	release := func() error {
		s.done.Wait()
		s.closeWitness()
		return s.lock.Close()
	}
	if trouble != nil {
		go func() { _ = release() }() // takes as long as the disk hangs; the lock ends with the process at the latest
		return trouble
	}
	if err := release(); !noRoom(s.lastErr) {
		return err
	}
	return journal.ErrDiskFull
}
