package pebblestore

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/block/blockkind"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// tableOptions returns the database's defaults for reading and writing tables. They have no cache.
func tableOptions() *pebble.Options {
	o := &pebble.Options{}
	o.EnsureDefaults()
	return o
}

// rewriteTable returns a table with the readable entries of a damaged one, and the keys that are missing from it. The
// entries keep their sequence numbers, and the table its size, so the manifest describes it as it did the original.
func rewriteTable(damaged []byte, bounds span) (table []byte, missing spans, err error) {
	o := tableOptions().MakeWriterOptions(0, pebble.FormatTableFormatV6.MaxTableFormat())
	o.BlockSize *= 4 // makes the table smaller than the original
	always := *o.Compression
	always.MinReductionPercent = 0 // or a large block stays uncompressed where some of its parts were compressed
	o.Compression = &always
	var out objstorage.MemObj
	w := sstable.NewRawWriter(&out, o)
	missing, err = copyReadable(w, damaged, bounds)
	if err = errors.Join(err, w.Close()); err != nil {
		return nil, nil, err
	}
	table, err = padTable(out.Data(), len(damaged))
	return table, missing, err
}

func copyReadable(w sstable.RawWriter, damaged []byte, bounds span) (missing spans, err error) {
	file, err := sstable.NewSimpleReadable(checkedTable{vfs.NewMemFile(damaged)})
	if err != nil {
		return nil, err
	}
	r, err := sstable.NewReader(context.Background(), file, tableOptions().MakeReaderOptions())
	if err == nil {
		defer r.Close()
		err = copyRangeDeletions(w, r)
	}
	if isDamage(err) {
		return spans{bounds}, nil
	}
	for from := bounds.Start; err == nil; {
		var last []byte
		if last, err = copyPoints(w, r, from); !isDamage(err) {
			break
		}
		if last != nil {
			from = successor(last)
		}
		next := nextReadable(r, from)
		if !less(from, next) {
			return append(missing, span{from, bounds.End}), nil
		}
		missing, from, err = append(missing, span{from, next}), next, nil
	}
	return missing, err
}

// nextReadable returns the lower bound of the first intact block after a key, or nil.
func nextReadable(r *sstable.Reader, from []byte) []byte {
	ends, err := blockEnds(r)
	if err != nil {
		return readableTail(r)
	}
	it, err := r.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return nil
	}
	defer it.Close()
	for _, end := range ends {
		if less(from, end) && it.SeekGE(end, 0) != nil {
			return end
		}
	}
	return nil
}

// blockEnds returns the exclusive upper bound of each data block.
func blockEnds(r *sstable.Reader) (ends [][]byte, err error) {
	layout, err := r.Layout()
	if err != nil {
		return nil, err
	}
	for _, h := range layout.Index {
		b, err := r.BlockReader().Read(context.Background(), block.NoReadEnv, nil, h, blockkind.SSTableIndex,
			func(*block.Metadata, []byte) error { return nil })
		if err != nil {
			return nil, err
		}
		var it colblk.IndexIter
		err = it.Init(r.Comparer, b.BlockData(), sstable.NoTransforms)
		for ok := err == nil && it.First(); ok; ok = it.Next() {
			ends = append(ends, successor(it.Separator()))
		}
		if b.Release(); err != nil {
			return nil, err
		}
	}
	return ends, nil
}

func copyRangeDeletions(w sstable.RawWriter, r *sstable.Reader) error {
	it, err := r.NewRawRangeDelIter(context.Background(), sstable.NoFragmentTransforms, sstable.NoReadEnv)
	if it == nil || err != nil {
		return err
	}
	defer it.Close()
	s, err := it.First()
	for ; s != nil; s, err = it.Next() {
		if err := w.EncodeSpan(s.Clone()); err != nil {
			return err
		}
	}
	return err
}

// copyPoints copies the entries from a key up to the first error, and returns the last key that it has copied.
func copyPoints(w sstable.RawWriter, r *sstable.Reader, from []byte) (last []byte, err error) {
	it, err := r.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return nil, err
	}
	defer it.Close()
	for kv := it.SeekGE(from, 0); kv != nil; kv = it.Next() {
		value, _, err := kv.Value(nil)
		if err == nil {
			err = w.Add(kv.K, value, false)
		}
		if err != nil {
			return last, err
		}
		last = append(last[:0], kv.K.UserKey...)
	}
	return last, it.Error()
}

// readableTail returns the first key after the last damaged block, or nil.
func readableTail(r *sstable.Reader) (first []byte) {
	it, err := r.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return nil
	}
	defer it.Close()
	for kv := it.Last(); kv != nil; kv = it.Prev() {
		first = append(first[:0], kv.K.UserKey...)
	}
	return bytes.Clone(first)
}

// padTable inserts zeros before the footer. Blocks are found by their offsets, and the footer from the end.
func padTable(table []byte, size int) ([]byte, error) {
	if len(table) > size {
		return nil, errors.New("the repaired table is larger than the original")
	}
	r, err := sstable.NewMemReader(table, tableOptions().MakeReaderOptions())
	if err != nil {
		return nil, err
	}
	defer r.Close()
	layout, err := r.Layout()
	if err != nil {
		return nil, err
	}
	at := layout.Footer.Offset
	return slices.Concat(table[:at], make([]byte, size-len(table)), table[at:]), nil
}
