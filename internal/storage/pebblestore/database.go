package pebblestore

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/droverhq/drover/internal/base/sys"
	"github.com/droverhq/drover/internal/storage/gauge"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// A store has the first format until it takes part in copying. So the release before that can still open it as long
// as the cluster can go back.
const (
	firstFormat    = 1
	formatOfCopies = 2
	formatOfLoss   = 3 // only while it has lost keys: see lost.go
	formatOfLog    = 4 // from the first entry of the node log on: see nodelog.go
)

// database is one opening of the files.
type database struct {
	*pebble.DB
	guard    *guard
	sorter   *sorter
	memTable uint64         // its size
	users    sync.WaitGroup // those who read: see hold
	scans    atomic.Int32   // the users that read a whole shard without a snapshot
	id       sharding.Incarnation
	naming   sync.RWMutex                 // of kinds, which the writer alone changes
	kinds    map[sharding.TypeName]uint32 // the numbers of the types
	heads    map[place]head               // the writer's: of the logs that it has written to

	checkpoint    replication.Checkpoint // the writer's: of the last batch
	repairRefused time.Time              // the writer's
	changes       gauge.Batch            // the writer's: of the batch
	log           nodeLog                // the writer's
	hasLog        bool                   // the writer's: by its format
	entry         []byte                 // the writer's: memory for the next entry of the node log
	record        []byte                 // the writer's: memory for the next record with a key of its own

	wedges sync.Once
	wedged chan struct{} // closed if Pebble has found one of its invariants broken

	hasCopies atomic.Bool // by its format
	unmarked  atomic.Bool // no marker covers the last write yet
	blocked   atomic.Bool // background work has failed on damage
	deferred  atomic.Bool // a repair waits for Upgrade
	lost      atomic.Pointer[spans]
}

func newDatabase(g *guard) *database {
	return &database{
		guard:  g,
		kinds:  map[sharding.TypeName]uint32{},
		heads:  map[place]head{},
		wedged: make(chan struct{}),
		sorter: newSorter(),
	}
}

// open opens the files.
func (s *Store) open() (*database, error) {
	d := newDatabase(newGuard(s.cfg.FS, s.cfg.Dir, func() { s.fills(true) }))
	d.guard.closing, d.guard.scarce, d.memTable = s.ctx.Done(), s.scarce, s.memTableSize()
	err := d.guard.check()
	if err == nil {
		d.DB, err = pebble.Open(s.cfg.Dir, s.options(d))
	}
	if err = cmp.Or(d.guard.err(), err); err != nil {
		return nil, errors.Join(unopened(s.cfg.Dir, err), d.abandon())
	}
	if d.guard.opened(); d.guard.wal.accepted != "" {
		s.cfg.Logger.Warn("the writes after the damage in the write-ahead log were dropped, as the operator has asked",
			"file", d.guard.wal.accepted)
	}
	if err = d.load(s.cfg.ID); err == nil {
		err = s.recount(d)
	}
	if err == nil && isReplicated(s.cfg) { // Attach would fail, too late for a quarantine
		_, err = d.copies()
	}
	if err = cmp.Or(d.guard.err(), err); err == nil {
		err = s.resumeLineage(d)
	}
	switch {
	case pebble.IsCorruptionError(err):
		return nil, errors.Join(unopened(s.cfg.Dir, err), d.abandon())
	case err != nil:
		return nil, errors.Join(fmt.Errorf("the store in %q: %w", s.cfg.Dir, brief{err}), d.abandon())
	}
	s.erasures.load(d)
	d.guard.patient.Store(true)
	d.sorter.resume()
	return d, nil
}

// A compaction rewrites all rows among which the flushed ones lie, so it waits for more flushes than Pebble's two. Its
// output has to fit into the reserve of eight memtables, so the flushes and the base level together take six.
const flushesPerCompaction, baseLevelMemTables = 3, 3

// cacheSize returns the size of the block cache under a memory limit. Two or three memtables count against it.
func cacheSize(limit int64) int64 { return max(limit/8, 64<<20) }

func (s *Store) options(d *database) *pebble.Options {
	o := &pebble.Options{
		FS:                 d.guard,
		FormatMajorVersion: pebble.FormatTableFormatV6,
		MemTableSize:       d.memTable,
		LBaseMaxBytes:      baseLevelMemTables * int64(d.memTable),
		CacheSize:          cacheSize(sys.Limit()),
		Logger:             &logger{to: s.cfg.Logger, fatal: d.wedge},
		EventListener:      s.listen(d),
		// Pebble counts each overlapping flush twice.
		L0CompactionThreshold: 2 * flushesPerCompaction,
		// The database refuses to write while it has so many files that are not sorted. A damaged one may never be.
		L0StopWritesThreshold: 1000,
	}
	// Pebble's default, unless the disk is small. It bounds the output of a compaction below the base level.
	o.TargetFileSizes[0] = int64(d.memTable / 8)
	o.Experimental.CompactionScheduler = d.sorter
	d.sorter.waits = true // a compaction must not outlive an Open that fails
	return o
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
	case is[0] < firstFormat || is[0] > formatOfLog || len(is) != 1+len(d.id):
		return fmt.Errorf(
			"its format has version %d, and this release reads up to version %d: start the release that wrote it",
			is[0],
			formatOfLog,
		)
	}
	copy(d.id[:], is[1:])
	d.hasCopies.Store(is[0] >= formatOfCopies)
	d.hasLog = is[0] >= formatOfLog
	names := []byte{keyType}
	it, err := d.NewIter(&pebble.IterOptions{LowerBound: names, UpperBound: end(names)})
	if err != nil {
		return err
	}
	for it.First(); it.Valid(); it.Next() {
		d.kinds[sharding.TypeName(it.Key()[1:])] = binary.BigEndian.Uint32(it.Value())
	}
	return cmp.Or(it.Close(), d.loadLost(), d.loadLog())
}

// wedge gives the database up after Pebble has called Fatalf or panicked. No I/O error leads here. Pebble may still
// hold its locks, so the database cannot be closed.
func (d *database) wedge(why error) {
	d.guard.fail(why)
	d.wedges.Do(func() { close(d.wedged) })
}

// abandon closes a database without changing its files any further.
func (d *database) abandon() error {
	d.guard.fail(errShut)
	defer d.guard.drain()
	return d.close()
}

// close waits for the readers, and releases all that the database holds.
func (d *database) close() error {
	defer d.guard.closeFiles()
	if d.DB == nil {
		return nil
	}
	closed := make(chan error, 1)
	go func() {
		d.users.Wait() // some wait for Pebble's locks, which a wedged database never releases
		d.guard.cancelCompactions.Store(true)
		closed <- d.Close()
	}()
	select {
	case err := <-closed:
		return err
	case <-d.wedged:
		return d.guard.err()
	}
}
