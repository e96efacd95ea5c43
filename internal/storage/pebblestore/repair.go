package pebblestore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/droverhq/drover/sharding"
)

// Deleting a damaged shard does not remove its damaged block. Compactions read the block and fail, and so do reads
// that seek past the deletion into it. Pebble's Excise is no remedy: it takes a read error at the edge of the range
// for the end of the table, and drops the rest (2.1.7).
//
// So the store repairs a damaged table itself, after a wipe that overlaps it or a compaction that has failed:
//
//  1. The writer rewrites the table without the damaged blocks, under a temporary name (table.go), and verifies it.
//  2. It commits which keys are lost by that (lost.go). Those of shards that were wiped since are not.
//  3. The store swaps the files and reopens the database. Reads and writes wait meanwhile, and none is lost.
//
// A crash between the steps leaves the damaged table in place, to be found again. A repair that fails is
// retried (retry.go).

// Upgrade tells the store that the cluster can no longer return to a release before format 3. From then on, it also
// repairs tables in which the damage reaches beyond wiped shards. It must be called after each Open.
func (s *Store) Upgrade() { s.upgraded.Store(true) }

// Repaired receives a value after tables were repaired. A repair may lose rows of shards that were readable until
// then, so all shards should be verified again.
func (s *Store) Repaired() <-chan struct{} { return s.repaired }

const repairedSuffix = ".repaired"

var errNotUpgraded = errors.New("the damage reaches other shards, and the cluster version does not allow that yet")

// hasDamage reports whether a table is known to be damaged.
func (s *Store) hasDamage() bool {
	for range s.damaged.Range {
		return true
	}
	return false
}

// resumesRepairs reports whether a repair that was refused is allowed by now. A compaction may find damage while the
// node starts, before it knows the cluster version, and Pebble may not try that compaction again for minutes.
func (s *Store) resumesRepairs(d *database) bool { return d.deferred.Load() && s.upgraded.Load() }

// prepareRepairs does steps 1 and 2 after a batch, and returns the tables to swap.
func (s *Store) prepareRepairs(d *database, wiped map[place][]string) (paths []string) {
	blocked := d.blocked.Swap(false) && time.Since(d.repairRefused) > sortAgain/2
	if s.resumesRepairs(d) {
		blocked = true
		d.deferred.Store(false)
	}
	if !s.hasDamage() || !blocked && len(wiped) == 0 && !s.repairs.isDue(time.Now()) {
		return nil
	}
	s.emptyLog(d)
	tables, err := s.tables(d, allKeys)
	must(err)
	w := s.newWriting(d)
	for key := range s.damaged.Range {
		path := key.(string)
		bounds, live := tables[path]
		if !live {
			s.damaged.Delete(path)
			s.repairs.cancel(path)
			continue
		}
		asked := false
		for _, tables := range wiped { // unordered: any will do
			asked = asked || slices.Contains(tables, path)
		}
		if !s.repairs.begin(path, asked || blocked, time.Now()) {
			continue
		}
		err := w.repair(path, bounds)
		if errors.Is(err, errNotUpgraded) {
			d.repairRefused = time.Now() // Pebble may report the damage again at once, and for ever
			d.deferred.Store(true)
		}
		if s.finishRepair(path, err, asked); err == nil {
			paths = append(paths, path)
		}
	}
	if len(paths) > 0 {
		w.waits = true
		must(w.commit())
	}
	return paths
}

// finishRepair schedules the next attempt, and logs a failure.
func (s *Store) finishRepair(path string, err error, afterWipe bool) {
	switch {
	case errors.Is(err, errNotUpgraded): // no attempt: it succeeds once the other shards are wiped too
		if s.repairs.cancel(path); afterWipe {
			s.cfg.Logger.Warn("a damaged file of the store cannot be repaired yet", "file", path, "error", err,
				"hint", "run drover cluster upgrade")
		}
	case s.repairs.finish(path, err, time.Now()):
		s.cfg.Logger.Warn("the repair of a damaged file failed and will be retried", "file", path, "error", brief{err})
	case err != nil:
		s.cfg.Logger.Error("a damaged file of the store cannot be repaired", "file", path, "error", brief{err},
			"attempts", maxRepairs, "hint", "drain the node, and replace its disk")
	}
}

// repair writes the replacement of a table, and adds to the batch what the replacement lacks.
func (w *writing) repair(path string, bounds span) error {
	s := w.store
	damaged, err := readSectors(s.cfg.FS, path)
	if err != nil {
		return err
	}
	table, missing, err := rewriteTable(damaged, bounds)
	if err != nil {
		return err
	}
	if missing.overlaps(prefixSpan([]byte{keyCopy})) {
		return errors.New("it has the list of the store's replicas")
	}
	roster, err := read(w.db.DB, []byte{keyRoster})
	lost := w.lostRows(path, missing)
	if err != nil {
		lost = append(lost, missing.within(rosterKey)...)
	}
	if len(lost) > 0 {
		if !s.upgraded.Load() {
			return errNotUpgraded
		}
		// The only copy of some rows may be in it.
		if err := vfs.LinkOrCopy(s.cfg.FS, path, path+".damaged"); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	if err := writeFile(s.cfg.FS, path+repairedSuffix, table); err != nil {
		return err
	}
	if err := verifyTable(s.ctx, s.cfg.FS, path+repairedSuffix, allKeys); err != nil {
		_ = s.cfg.FS.Remove(path + repairedSuffix) // the next attempt replaces it otherwise
		return fmt.Errorf("verify the repaired file: %w", err)
	}
	if roster != nil {
		must(w.batch.Set([]byte{keyRoster}, roster, nil))
	}
	for name, number := range w.db.kinds { // unordered: the batch is written as one
		w.putKind(name, number)
	}
	s.known.copyTo(w.heads)
	w.setLost(slices.Concat(w.lost, lost))
	return nil
}

// readSectors reads a file. Pages that the disk cannot read stay zero, so that their blocks fail their checksums.
func readSectors(files vfs.FS, path string) ([]byte, error) {
	f, err := files.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	b, at, bad := make([]byte, info.Size()), int64(0), 0
	for page := range slices.Chunk(b, 4<<10) {
		if _, err = f.ReadAt(page, at); isDamage(err) {
			_, err = f.ReadAt(page, at) // the error may be transient
		}
		if err != nil {
			if bad++; !isDamage(err) || bad > 16 { // more than a few: the disk has failed, not the file
				return nil, err
			}
		}
		at += int64(len(page))
	}
	return b, nil
}

// lostRows returns those of the missing keys that shards of this store may still need. Lost heads count, because they
// tell which shards it has.
func (w *writing) lostRows(path string, missing spans) (lost spans) {
	rows, heads := missing.within(prefixSpan([]byte{keyRow})), prefixSpan([]byte{keyHead})
	for p, tables := range w.store.wiped { // unordered: all are subtracted
		if slices.Contains(tables, path) {
			rows = rows.without(prefixSpan(p.key(keyRow)))
		}
	}
	it, err := w.db.rowIter(heads)
	if err != nil {
		return rows
	}
	for it.First(); it.Valid(); it.Next() {
		key := it.Key()[1:]
		p := place{binary.BigEndian.Uint32(key), sharding.ShardID(binary.BigEndian.Uint32(key[4:]))}
		lost = append(lost, rows.within(prefixSpan(p.key(keyRow)))...)
	}
	if it.Close() != nil || missing.overlaps(heads) {
		return append(rows, missing.within(heads)...)
	}
	return lost
}

// readersFor is how long a swap waits for running reads. Longer ones, such as backups, may then fail.
const readersFor = time.Second

// swapTables is step 3. It returns the next database, which is in use by then.
func (s *Store) swapTables(d *database, paths []string) (*database, error) {
	s.swap.Lock()
	defer s.swap.Unlock()
	s.db.Store(nil)
	idle := make(chan struct{})
	s.done.Go(func() {
		d.users.Wait()
		close(idle)
	})
	select {
	case <-idle:
	case <-time.After(readersFor):
	}
	d.guard.fail(errShut)
	d.guard.drain()
	for _, path := range paths {
		if err := s.cfg.FS.Rename(path+repairedSuffix, path); err != nil {
			return nil, fmt.Errorf("replace a damaged file: %w", err)
		}
		s.damaged.Delete(path)
		s.cfg.Logger.Info("a damaged file of the store was repaired", "file", path)
	}
	next, err := s.open() // syncs the directory
	s.db.Store(next)
	if len(paths) > 0 {
		signal(s.repaired)
	}
	return next, err
}
