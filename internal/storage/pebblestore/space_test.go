package pebblestore

import (
	"math"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/internal/storage/split"
)

func bytesIn(fs vfs.FS, tablesOnly bool) (n int64) {
	names, _ := fs.List("store")
	for _, name := range names {
		if info, err := fs.Stat("store/" + name); err == nil && (!tablesOnly || isTable(name)) {
			n += info.Size()
		}
	}
	return n
}

// emptied is a row as a deleted document leaves it: overwritten, not removed.
func emptied(row journal.Row) journal.Row {
	row.Value = []byte("null")
	return row
}

// At its reserve a store refuses records that need space, and takes all that leads to more of it.
func TestReserveAdmitsDeletes(t *testing.T) {
	fs := newFaulty()
	s := open(t, "store", fs)
	defer s.Close()
	l := own(t, s, place7, 1)
	docs := documents(0, 2, 100<<10)
	counter := journal.Row{Entity: "n", Key: []byte("s"), Value: []byte("1")}
	require.NoError(t, l.write(apply(place7, docs[0], counter)))
	fs.free.Store(mostReserve - 1)
	require.Eventually(t, func() bool { return s.Refuses() != nil }, patience, poll, "an idle store notices too")

	key := journal.Row{Entity: docs[0].Entity, Key: []byte("k"), Value: make([]byte, 100)}
	marker := split.Marker{Live: true, Initial: 1}.Row()
	mark := journal.Row{Key: []byte(split.ProjectionPrefix + "12345678m"), Value: make([]byte, smallWrite)}
	cursor := journal.Row{Key: []byte(split.ProjectionPrefix + "12345678p"), Value: make([]byte, 9)}
	smaller := journal.Row{Entity: docs[0].Entity, Key: docs[0].Key, Value: docs[0].Value[1:]}
	for name, rows := range map[string][]journal.Row{
		"no rows": nil, "emptied": {emptied(docs[0])}, "with an idempotency key": {emptied(docs[0]), key},
		"deleted": {{Entity: "n", Key: []byte("s")}}, "a split's marker": {marker},
		"with a feed's marks": {{Entity: "n", Key: []byte("s")}, mark},
		"an acknowledgement":  {cursor, {Key: mark.Key}, journal.Erase("n")}, "a page of a log": {cursor},
	} {
		assert.NoError(t, s.Admits(place7, rows), name)
	}
	for name, rows := range map[string][]journal.Row{
		"new": {docs[1]}, "overwritten": {counter}, "slightly smaller": {smaller},
		"moved": {emptied(docs[0]), docs[1]}, "beside a marker": {marker, docs[1]}, "only marks": {mark},
		"beside a cursor": {cursor, docs[1]},
	} {
		assert.ErrorIs(t, s.Admits(place7, rows), journal.ErrDiskFull, name)
	}
	require.NoError(t, s.Begin(t.Context(), 1))
	l = own(t, s, place7, 2)
	require.NoError(t, l.write(&replication.Write{Place: place7, Wipe: true}))
	require.NoError(t, s.Drop(t.Context(), place7))
}

// A compaction that runs out of room gives up. If it waited, it would keep the space that deletes need.
func TestCompactionLeavesRoom(t *testing.T) {
	fs := newFaulty()
	files := &failingFS{FS: fs.FS, at: math.MaxInt64}
	fs.FS = files
	s := open(t, "store", fs)
	defer s.Close()
	l, db := own(t, s, place7, 1), s.db.Load()
	db.sorter.pause(sortAgain)
	for range flushesPerCompaction {
		require.NoError(t, l.write(apply(place7, documents(0, 10, 100<<10)...)))
		require.NoError(t, db.Flush())
	}
	before := bytesIn(fs, true)
	fs.free.Store(1 << 20)
	db.sorter.resume()
	require.Eventually(t, func() bool { return db.Metrics().Compact.FailedCount > 0 }, patience, poll)
	require.Eventually(t, func() bool { return bytesIn(fs, true) == before }, patience, poll)
	require.NoError(t, s.Admits(place7, nil))
	fs.free.Store(1 << 40)
	require.NoError(t, db.Compact(t.Context(), allKeys.Start, allKeys.End, false))
	require.Same(t, db, s.db.Load())
	files.requireRemovedTablesClosed(t, files.FS)
}
