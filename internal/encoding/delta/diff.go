// Package delta describes a byte string by its difference from an earlier one, so that a small change of a large state
// or reply stores little. It is made for a few local edits, which it finds at the speed of comparing memory. A general
// compressor would index the whole earlier string for each write.
//
// A delta is the xxHash64 of the result (8 bytes, little-endian), followed by edits. An edit is three uvarints: the
// bytes to keep, the bytes to drop, and the length of the new bytes that follow. The edits cover the earlier string.
package delta

import (
	"bytes"
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
)

const hashSize = 8

// After an edit, the strings count as aligned again where they share an anchor of so many bytes. The long one is not
// misled by similar records. The short one then finds the edits that lie close together.
const (
	longAnchor  = 256
	shortAnchor = 16
)

// Diff returns the delta from one string to another, or nil if it finds none of at most limit bytes.
func Diff(from, to []byte, limit int) []byte {
	d := differ{delta: make([]byte, hashSize, 96), limit: limit}
	ok := d.compare(from, to, longAnchor) && d.edit(0, nil)
	if !ok {
		return nil
	}
	binary.LittleEndian.PutUint64(d.delta, xxhash.Sum64(to))
	return d.delta
}

// differ builds a delta. Its methods report whether that is still within the limit.
type differ struct {
	delta []byte
	limit int
	keep  int // equal bytes since the last edit
}

func (d *differ) edit(drop int, add []byte) bool {
	for _, n := range [...]int{d.keep, drop, len(add)} {
		d.delta = binary.AppendUvarint(d.delta, uint64(n))
	}
	if len(d.delta)+len(add) > d.limit {
		return false
	}
	d.delta, d.keep = append(d.delta, add...), 0
	return true
}

func (d *differ) compare(from, to []byte, anchor int) bool {
	tail := commonSuffix(from, to)
	from, to = from[:len(from)-tail], to[:len(to)-tail]
	for ok := true; ok; {
		same := commonPrefix(from, to)
		from, to, d.keep = from[same:], to[same:], d.keep+same
		if len(from)+len(to) == 0 {
			d.keep += tail
			return true
		}
		drop, add := d.align(from, to, anchor)
		if anchor == longAnchor {
			ok = d.compare(from[:drop], to[:add], shortAnchor)
		} else {
			ok = d.edit(drop, to[:add])
		}
		from, to = from[drop:], to[add:]
	}
	return false
}

// align returns where two strings with different first bytes agree again. It doubles the distance of its search, so
// the cost is proportional to the size of the edit.
func (d *differ) align(from, to []byte, anchor int) (drop, add int) {
	for add = anchor / 4; add+anchor <= len(to) && add <= d.limit; add *= 2 {
		if i := bytes.Index(from[:min(len(from), 2*add+2*anchor)], to[add:add+anchor]); i >= 0 {
			back := commonSuffix(from[:i], to[:add])
			return i - back, add - back
		}
	}
	return len(from), len(to)
}

// strides are the numbers of bytes that are compared at once.
var strides = [...]int{1024, 32, 1}

func commonPrefix(a, b []byte) (n int) {
	for _, stride := range strides {
		for n+stride <= min(len(a), len(b)) && bytes.Equal(a[n:n+stride], b[n:n+stride]) {
			n += stride
		}
	}
	return n
}

func commonSuffix(a, b []byte) int {
	i, j := len(a), len(b)
	for _, stride := range strides {
		for stride <= min(i, j) && bytes.Equal(a[i-stride:i], b[j-stride:j]) {
			i, j = i-stride, j-stride
		}
	}
	return len(a) - i
}
