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
	sizes   map[uint32]uint32 // by hash
	shift   uint8             // the threshold is 1<<shift; at 0 every row is in the sample
	largest uint32            // no row of the sample is larger
	bytes   int64             // the estimate
}

// bar is the size that a row must exceed to be in the sample.
func (s *sample) bar(hash uint32) uint32 { return uint32(uint64(hash) << s.shift >> 32) }

func (s *sample) weight(size uint32) int64 { return max(int64(size), 1<<s.shift) }

// put replaces or deletes a row, and keeps the sample within limit rows.
func (s *sample) put(r row, limit int) {
	bar := s.bar(r.hash)
	if max(r.size, s.largest) <= bar { // most rows of a large shard: not even a lookup
		return
	}
	was, had := s.sizes[r.hash]
	if had && was == r.size {
		return
	}
	if had {
		s.bytes -= s.weight(was)
	}
	if r.size <= bar {
		delete(s.sizes, r.hash)
		return
	}
	if s.sizes == nil {
		s.sizes = map[uint32]uint32{}
	}
	s.sizes[r.hash], s.largest, s.bytes = r.size, max(s.largest, r.size), s.bytes+s.weight(r.size)
	for len(s.sizes) > limit && s.shift < 32 {
		s.thin()
	}
}

// thin doubles the threshold.
func (s *sample) thin() {
	s.shift++
	s.bytes, s.largest = 0, 0
	for hash, size := range s.sizes {
		if size <= s.bar(hash) {
			delete(s.sizes, hash)
		} else {
			s.bytes, s.largest = s.bytes+s.weight(size), max(s.largest, size)
		}
	}
}

// isSparse says that deletions have left too few rows for a good estimate. Only a scan can lower the threshold.
func (s *sample) isSparse(limit int) bool { return s.shift > 0 && len(s.sizes) < limit/4 }
