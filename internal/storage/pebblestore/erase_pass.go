package pebblestore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"slices"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/droverhq/drover/internal/base/iolock"
	"github.com/droverhq/drover/internal/base/wait"
)

// Deleted data can be in four kinds of files, and a pass takes them in this order:
//
//  1. Live tables have it as rows, as records and in the node log. Compactions drop it, unless an older snapshot is
//     open. Pebble does not rewrite a table that no newer one overlaps, so the pass writes to those that need it.
//  2. Write-ahead logs are recycled with their contents. The pass removes them instead.
//  3. Replaced tables stay until their last reader has finished.
//  4. The manifest has the first and the last key of each table (erase_manifest.go).

const (
	// A pass waits for readers for readersTimeout. Then it fails, so that the status names them.
	readersTimeout = time.Minute
	readersPoll    = 100 * time.Millisecond
)

var errReaders = errors.New("a backup, an export or another long read still uses the old data")

func (s *Store) erasePass(shards []place) error {
	var stale bool
	err := s.withDatabase(func(ctx context.Context, d *database) (err error) {
		if err := s.rewriteTables(ctx, d, shards); err != nil {
			return err
		}
		if err := s.removeLogs(ctx, d); err != nil {
			return err
		}
		if err := s.awaitReplacedTables(ctx, d); err != nil {
			return err
		}
		stale, err = s.manifestHasDeletedKey(d, shards)
		if stale {
			return s.awaitReopenable(ctx, d)
		}
		return err
	})
	if err == nil && stale {
		err = s.inWriter(s.ctx, func(w *writing) { w.reopens = true })
	}
	if err != nil {
		return err
	}
	return s.withDatabase(s.removeOldManifests)
}

// withDatabase calls f with a context that ends if the database fails.
func (s *Store) withDatabase(f func(context.Context, *database) error) error {
	d, done, err := s.hold()
	if err != nil {
		return err
	}
	defer done()
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	go func() {
		select {
		case <-d.guard.shut:
			cancel()
		case <-ctx.Done():
		}
	}()
	err = f(ctx, d)
	return cmp.Or(d.guard.err(), err) // Pebble does not see a failure of the disk
}

func awaitReaders(ctx context.Context, finished func() bool) error {
	for began := time.Now(); !finished(); {
		if time.Since(began) > readersTimeout {
			return errReaders
		}
		if err := wait.For(ctx, readersPoll); err != nil {
			return err
		}
	}
	return nil
}

// flush writes the memtable to tables, and starts a new write-ahead log.
func (d *database) flush(ctx context.Context) error {
	flushed, err := d.AsyncFlush()
	if err != nil {
		return err
	}
	select {
	case <-flushed:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// awaitSnapshots returns once every open snapshot is newer than all that was written before the call.
func (s *Store) awaitSnapshots(ctx context.Context, d *database) error {
	if err := s.inWriter(ctx, func(*writing) {}); err != nil {
		return err
	}
	if err := d.flush(ctx); err != nil {
		return err
	}
	levels, err := d.SSTables()
	if err != nil {
		return err
	}
	var latest pebble.SeqNum
	for _, t := range slices.Concat(levels...) {
		latest = max(latest, t.LargestSeqNum)
	}
	return awaitReaders(ctx, func() bool {
		snapshots := d.Metrics().Snapshots
		return snapshots.Count == 0 || snapshots.EarliestSeqNum > latest
	})
}

// rewriteTables is step 1.
func (s *Store) rewriteTables(ctx context.Context, d *database, shards []place) error {
	if err := s.awaitSnapshots(ctx, d); err != nil {
		return err
	}
	all := []span{prefixSpan([]byte{keyLog})}
	for _, p := range shards {
		all = append(all, prefixSpan(p.key(keyCopy)), prefixSpan(p.key(keyRow)))
	}
	for _, keys := range d.merged(all) {
		if err := d.Compact(ctx, keys.Start, keys.End, true); err != nil {
			return err
		}
		touched, err := s.touchTables(ctx, d, keys, hasDeletedData)
		if err == nil && touched {
			err = d.Compact(ctx, keys.Start, keys.End, true)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// merged joins neighboring spans, since each call of Compact may flush the memtable. A compaction needs room for its
// output, so the spans stay smaller than the reserve where they can.
func (d *database) merged(all []span) (out []span) {
	slices.SortFunc(all, func(a, b span) int { return bytes.Compare(a.Start, b.Start) })
	for _, s := range all {
		n := len(out) - 1
		if n < 0 || !out[n].overlaps(s) && d.size(span{out[n].Start, s.End}) > 4*d.memTable {
			out = append(out, s)
		} else if less(out[n].End, s.End) {
			out[n].End = s.End
		}
	}
	return out
}

// hasOldValues reports whether a table has overwritten values, which a snapshot needed when it was written.
func hasOldValues(t pebble.SSTableInfo) bool { return t.Properties.SnapshotPinnedKeys > 0 }

func hasDeletedData(t pebble.SSTableInfo) bool {
	return t.Properties.NumDeletions > 0 || hasOldValues(t)
}

// touchTables repeats one key of each table that matches, so that the next compaction of the keys rewrites it.
func (s *Store) touchTables(ctx context.Context, d *database, keys span, matches func(pebble.SSTableInfo) bool) (
	touched bool, _ error,
) {
	levels, err := d.SSTables(pebble.WithKeyRangeFilter(keys.Start, keys.End), pebble.WithProperties())
	if err != nil {
		return false, err
	}
	for _, t := range slices.Concat(levels...) {
		if !matches(t) {
			continue
		}
		key, unread := t.Smallest.UserKey, error(nil)
		if less(key, keys.Start) {
			key = keys.Start
		}
		if err := s.inWriter(ctx, func(w *writing) { unread = w.repeat(key) }); err != nil {
			return false, err
		}
		if unread != nil {
			return false, unread
		}
		touched = true
	}
	return touched, nil
}

// repeat writes a key as it is. It has to come first in a batch.
func (w *writing) repeat(key []byte) error {
	value, closer, err := w.db.Get(key)
	if errors.Is(err, pebble.ErrNotFound) {
		return w.batch.Delete(key, nil)
	} else if err != nil {
		return err
	}
	defer closer.Close()
	return w.batch.Set(key, value, nil)
}

// recycling keeps Pebble from reusing the write-ahead logs that an erasure removes.
type recycling struct {
	latest atomic.Uint32 // the number of the log in use

	mu      iolock.Mutex // held while a log is reused
	retired uint32       // logs up to this number are not reused
}

// removeLogs is step 2.
func (s *Store) removeLogs(ctx context.Context, d *database) error {
	r := &d.guard.recycling
	r.mu.Lock()
	retired := r.latest.Load()
	r.retired = retired
	r.mu.Unlock()
	if err := d.flush(ctx); err != nil {
		return err
	}
	return s.removeFiles(d, func(name string) bool { return isLog(name) && logNumber(name) <= retired })
}

func (s *Store) removeFiles(d *database, matches func(name string) bool) error {
	names, err := s.cfg.FS.List(s.cfg.Dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if !matches(name) {
			continue
		}
		err := d.guard.Remove(s.cfg.FS.PathJoin(s.cfg.Dir, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return d.guard.synced.syncDir()
}

// awaitReplacedTables is step 3. It waits until each present table is live, or gone.
func (s *Store) awaitReplacedTables(ctx context.Context, d *database) error {
	names, err := s.cfg.FS.List(s.cfg.Dir)
	if err != nil {
		return err
	}
	return awaitReaders(ctx, func() bool {
		live, _ := s.tables(d, allKeys) // after an error, none counts as live
		names = slices.DeleteFunc(names, func(name string) bool {
			path := s.cfg.FS.PathJoin(s.cfg.Dir, name)
			if _, isLive := live[path]; isLive || !isTable(name) {
				return true
			}
			_, err := s.cfg.FS.Stat(path)
			return errors.Is(err, fs.ErrNotExist)
		})
		return len(names) == 0
	})
}
