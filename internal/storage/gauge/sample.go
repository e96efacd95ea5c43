package gauge

import (
	"math/bits"

	"github.com/cespare/xxhash/v2"
)

// row stands for a stored row. Its size is that of its entity's ID, key and value; 0: it is deleted.
type row struct{ hash, size uint32 }

// rowOf hashes alike on every node, so that replicas sample the same rows.
func rowOf(entity string, key []byte, value int) row {
	hi, lo := bits.Mul64(xxhash.Sum64String(entity), xxhash.Sum64(key)|1)
	return row{uint32((hi ^ lo) >> 32), uint32(len(entity) + len(key) + value)}
}

// sample estimates the total size of a shard's rows by threshold sampling. A row of at least the threshold is in the
// sample and counts as itself. A smaller one is in it with probability size/threshold, and counts as the threshold.
// With n rows in the sample, the relative standard error is at most 1/√n.
//
// The hash of a row's key takes the place of the random number. So a write finds the row that it replaces here, if
// that one counted, and the estimate depends only on the threshold and on the rows as they are now.
type sample struct {
	// slots is a hash table with linear probing, whose length is a power of two. A free slot has size 0. A Go map
	// costs each write several cache misses, and this costs one.
	slots   []row
	bytes   int64  // the estimate
	rows    int32  // in slots
	largest uint32 // no row of the sample is larger
	shift   uint8  // the threshold is 1<<shift; at 0 every row is in the sample
}

// bar is the size that a row must exceed to be in the sample.
func (s *sample) bar(hash uint32) uint32 { return uint32(uint64(hash) << s.shift >> 32) }

func (s *sample) weight(size uint32) int64 { return max(int64(size), 1<<s.shift) }

// put replaces or deletes a row, and keeps the sample within limit rows.
func (s *sample) put(r row, limit int) {
	if len(s.slots) > 0 && s.slots[r.hash&uint32(len(s.slots)-1)] == r && int(s.rows) <= limit {
		return // it keeps its size
	}
	bar := s.bar(r.hash)
	if max(r.size, s.largest) <= bar { // most rows of a large shard: not even a lookup
		return
	}
	if 4*int(s.rows+1) > 3*len(s.slots) {
		s.rebuild(max(2*len(s.slots), 4))
	}
	i := s.find(r.hash)
	switch was := s.slots[i].size; {
	case was == r.size:
	case was == 0 && r.size > bar:
		s.insert(r)
	case was == 0:
	case r.size > bar:
		s.slots[i], s.largest, s.bytes = r, max(s.largest, r.size), s.bytes+s.weight(r.size)-s.weight(was)
	default:
		s.remove(i)
	}
	for int(s.rows) > limit && s.shift < 32 {
		s.shift++
		s.rebuild(len(s.slots))
	}
}

// find returns the slot of a hash, or the free one where it belongs.
func (s *sample) find(hash uint32) uint32 {
	mask := uint32(len(s.slots) - 1)
	i := hash & mask
	for s.slots[i].size != 0 && s.slots[i].hash != hash {
		i = (i + 1) & mask
	}
	return i
}

func (s *sample) insert(r row) {
	s.slots[s.find(r.hash)] = r
	s.rows, s.largest, s.bytes = s.rows+1, max(s.largest, r.size), s.bytes+s.weight(r.size)
}

// remove frees a slot, and moves up the rows that find would no longer reach.
func (s *sample) remove(i uint32) {
	s.rows, s.bytes, s.slots[i] = s.rows-1, s.bytes-s.weight(s.slots[i].size), row{}
	mask := uint32(len(s.slots) - 1)
	for i = (i + 1) & mask; s.slots[i].size != 0; i = (i + 1) & mask {
		r := s.slots[i]
		s.slots[i] = row{}
		s.slots[s.find(r.hash)] = r
	}
}

// rebuild moves the rows that pass the threshold into a new table.
func (s *sample) rebuild(slots int) {
	old := s.slots
	*s = sample{slots: make([]row, slots), shift: s.shift}
	for _, r := range old {
		if r.size > s.bar(r.hash) {
			s.insert(r)
		}
	}
}

// isSparse says that deletions have left too few rows for a good estimate. Only a scan can lower the threshold.
func (s *sample) isSparse(limit int) bool { return s.shift > 0 && int(s.rows) < limit/4 }
