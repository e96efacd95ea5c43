package pebblestore

import (
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// size estimates the bytes of some keys in the tables. Its cost grows with the number of all tables.
//
// EstimateDiskUsage is cheaper, but in Pebble 2.1 it races with itself, Metrics and the choice of compactions
// (cockroachdb/pebble#5239).
func (d *database) size(keys span) (size uint64) {
	if !less(keys.Start, keys.End) {
		return 0
	}
	levels, err := d.SSTables(pebble.WithKeyRangeFilter(keys.Start, keys.End), pebble.WithApproximateSpanBytes())
	for _, level := range levels {
		for i := range level {
			size += level[i].ApproximateSpanBytes
		}
	}
	if err != nil { // a table at either end is unreadable, so count those in between
		for _, t := range d.allTables() {
			if !less(t.Smallest.UserKey, keys.Start) && less(t.Largest.UserKey, keys.End) {
				size += t.Size
			}
		}
	}
	return size
}

// allTables returns the tables of all levels, or none if the database has failed.
func (d *database) allTables() []pebble.SSTableInfo {
	levels, _ := d.SSTables()
	return slices.Concat(levels...)
}
