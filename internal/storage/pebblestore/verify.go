package pebblestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/droverhq/drover/internal/storage/journal"
)

// Verify reads every block that holds rows or log records of a shard from its file, bypassing the block cache. The
// error wraps journal.ErrDamaged if a block fails its checksum or cannot be read. Writes continue meanwhile.
func (s *Store) Verify(ctx context.Context, p journal.Place) error {
	db, done, err := s.hold()
	if err != nil {
		return err
	}
	defer done()
	db.scans.Add(1)
	defer db.scans.Add(-1)
	at, known := db.find(p)
	if !known {
		return nil
	}
	for _, kind := range []byte{keyCopy, keyRow} {
		if err := s.verifySpan(ctx, db, prefixSpan(at.key(kind))); err != nil {
			return unread("a part of "+p.String(), err)
		}
	}
	return nil
}

// verifySpan checks the tables that overlap a span. A compaction may replace a table meanwhile. It has then verified
// the checksums itself, so a table that is gone counts as damage only if the database still lists it.
func (s *Store) verifySpan(ctx context.Context, d *database, keys span) error {
	tables, err := s.tables(d, keys)
	if err = cmp.Or(err, d.intact(keys)); err != nil {
		return err
	}
	for path := range tables { // unordered: all are read
		err := verifyTable(ctx, s.cfg.FS, path, keys)
		if errors.Is(err, fs.ErrNotExist) {
			var now map[string]span
			if now, err = s.tables(d, keys); now[path].Start != nil {
				err = fmt.Errorf("%w: the file is missing", pebble.ErrCorruption)
			}
		}
		if err != nil && d.guard.err() != nil { // its list of tables no longer matches the disk
			return errShut
		}
		if isDamage(err) {
			s.noteDamage(path, err)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// tables returns the paths and key ranges of the table files that overlap a span.
func (s *Store) tables(d *database, keys span) (map[string]span, error) {
	levels, err := d.SSTables(pebble.WithKeyRangeFilter(keys.Start, keys.End))
	tables := map[string]span{}
	for _, level := range levels {
		for _, t := range level {
			path := s.cfg.FS.PathJoin(s.cfg.Dir, t.BackingSSTNum.String()+".sst")
			tables[path] = span{t.Smallest.UserKey, successor(t.Largest.UserKey)}
		}
	}
	return tables, err
}

func verifyTable(ctx context.Context, files vfs.FS, path string, keys span) error {
	f, err := files.Open(path)
	if err != nil {
		return err
	}
	readable, err := sstable.NewSimpleReadable(checkedTable{f})
	if err != nil {
		return errors.Join(err, f.Close())
	}
	r, err := sstable.NewReader(ctx, readable, tableOptions().MakeReaderOptions())
	if err != nil {
		return errors.Join(err, f.Close())
	}
	defer r.Close()
	deletions, err := r.NewRawRangeDelIter(ctx, sstable.NoFragmentTransforms, sstable.NoReadEnv)
	if err != nil {
		return err
	}
	if deletions != nil {
		deletions.Close()
	}
	it, err := r.NewIter(sstable.NoTransforms, keys.Start, keys.End, sstable.AssertNoBlobHandles)
	if err != nil {
		return err
	}
	for kv := it.SeekGE(keys.Start, 0); kv != nil && ctx.Err() == nil; {
		kv = it.Next()
	}
	return cmp.Or(it.Error(), it.Close(), ctx.Err())
}
