package pebblestore

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/record"

	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// The keys of indexes and collections contain users' values, and the manifest keeps the bounds of tables that are long
// gone. Only opening the database makes Pebble write a new one. That pauses the store briefly, so a pass does it only
// if the manifest has such a key that is deleted.

// trailerSize is that of the sequence number and kind which follow a key in the manifest.
const trailerSize = 8

// manifestHasDeletedKey searches the manifest for keys of some shards, which are sorted.
func (s *Store) manifestHasDeletedKey(d *database, shards []place) (bool, error) {
	db, err := pebble.Peek(s.cfg.Dir, s.cfg.FS)
	if err != nil {
		return false, err
	}
	f, err := s.cfg.FS.Open(db.ManifestFilename)
	if err != nil {
		return false, err
	}
	defer f.Close()
	for edits := record.NewReader(f, 0); ; {
		var edit []byte
		next, err := edits.Next()
		if err == nil {
			edit, err = io.ReadAll(next)
		}
		if errors.Is(err, io.EOF) || record.IsInvalidRecord(err) { // the last edit may be under way
			return false, nil
		} else if err != nil {
			return false, err
		}
		for _, key := range keysWithValues(edit, shards) {
			_, closer, err := d.Get(key)
			if err != nil {
				return true, nil // deleted, or too damaged to tell
			}
			_ = closer.Close() // it never fails
		}
	}
}

// keysWithValues returns the keys of some shards in an edit of the manifest that may contain users' values. Pebble's
// decoder is internal, so it tries each offset for a length and a key. A false match only costs a reopening.
func keysWithValues(edit []byte, shards []place) (keys [][]byte) {
	for i := range edit {
		size, n := binary.Uvarint(edit[i:])
		if n <= 0 || size <= shardPrefix+trailerSize || size > uint64(len(edit)-i-n) || edit[i+n] != keyRow {
			continue
		}
		key := edit[i+n:][:size-trailerSize]
		if _, found := slices.BinarySearchFunc(shards, placeIn(key), place.compare); !found {
			continue
		}
		if _, rest, err := splitRow(key); err == nil && mayHaveValue(rest) {
			keys = append(keys, key)
		}
	}
	return keys
}

// mayHaveValue reports whether the key of a row within its entity may contain a user's value.
func mayHaveValue(key []byte) bool {
	return len(key) > 0 && key[0] == sharding.Aside &&
		!bytes.HasPrefix(key, []byte(keeper.PastPrefix)) && !bytes.HasPrefix(key, []byte(keeper.SenderPrefix))
}

// awaitReopenable waits for the long reads that a reopening would fail. It returns an error if the database, which
// still serves, might not open again.
func (s *Store) awaitReopenable(ctx context.Context, d *database) error {
	err := awaitReaders(ctx, func() bool { return d.Metrics().Snapshots.Count == 0 && d.scans.Load() == 0 })
	if err != nil {
		return err
	}
	if s.scarce() {
		return errors.New("the disk is full: free some space")
	}
	tables, err := s.tables(d, allKeys)
	for path := range tables { // unordered: any one will do
		if _, damaged := s.damaged.Load(path); damaged {
			return errors.New("a file of the store is damaged: repair it")
		}
	}
	return err
}

// removeOldManifests removes the one that Pebble keeps for debugging.
func (s *Store) removeOldManifests(_ context.Context, d *database) error {
	db, err := pebble.Peek(s.cfg.Dir, s.cfg.FS)
	if err != nil {
		return err
	}
	if err := d.guard.synced.syncDir(); err != nil { // the marker of the current one must survive a crash
		return err
	}
	current := s.cfg.FS.PathBase(db.ManifestFilename)
	return s.removeFiles(d, func(name string) bool {
		return isManifest(name) && (len(name) < len(current) || len(name) == len(current) && name < current)
	})
}
