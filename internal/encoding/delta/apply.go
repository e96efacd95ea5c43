package delta

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/cespare/xxhash/v2"
)

// A chain is not applied delta by delta, which would copy the whole string each time. Each delta becomes a list of
// pieces, the lists are composed in pairs, and the result is copied once.

var errMismatch = errors.New("a delta does not fit the value before it")

// maxSize bounds every length, so that sums fit into 32 bits.
const maxSize = 1 << 28

// piece is a part of a result. The pieces from the earlier string are in ascending order.
type piece struct {
	source       int32 // the index of the delta that has the bytes, or earlier
	offset, size int32
}

const earlier = -1

// Apply returns head, followed by base with a chain of one or more deltas applied.
func Apply(head, base []byte, chain [][]byte) ([]byte, error) {
	// List i is pieces[bounds[i]:bounds[i+1]].
	pieces, bounds, size := make([]piece, 0, 5*len(chain)), make([]int, 1, len(chain)+1), len(base)
	for i, delta := range chain {
		pieces, size = appendPieces(pieces, delta, int32(i), size)
		if size < 0 {
			return nil, errMismatch
		}
		bounds = append(bounds, len(pieces))
	}
	for spare := make([]piece, 0, len(pieces)); len(bounds) > 2; pieces, spare = spare, pieces[:0] {
		lists, start := len(bounds)-1, 0
		for i := 0; i < lists; i += 2 {
			if first := pieces[start:bounds[i+1]]; i+1 == lists {
				spare = append(spare, first...)
			} else {
				spare, start = compose(spare, first, pieces[bounds[i+1]:bounds[i+2]]), bounds[i+2]
			}
			bounds[i/2+1] = len(spare)
		}
		bounds = bounds[:(lists+1)/2+1]
	}
	parts := append(make([][]byte, 0, len(pieces)+1), head)
	for _, p := range pieces {
		source := base
		if p.source != earlier {
			source = chain[p.source]
		}
		parts = append(parts, source[p.offset:p.offset+p.size])
	}
	result := bytes.Join(parts, nil)
	if xxhash.Sum64(result[len(head):]) != binary.LittleEndian.Uint64(chain[len(chain)-1]) {
		return nil, errMismatch
	}
	return result, nil
}

// appendPieces parses the delta for a string of a size. It returns the size of the result, or -1 if it is invalid.
func appendPieces(pieces []piece, delta []byte, index int32, from int) (_ []piece, size int) {
	at, offset := hashSize, 0
	for at < len(delta) {
		var lengths [3]int
		for i := range lengths {
			n, used := binary.Uvarint(delta[at:])
			if used <= 0 || n > maxSize {
				return nil, -1
			}
			lengths[i], at = int(n), at+used
		}
		keep, drop, add := lengths[0], lengths[1], lengths[2]
		if keep > 0 {
			pieces = append(pieces, piece{earlier, int32(offset), int32(keep)})
		}
		if add > 0 {
			pieces = append(pieces, piece{index, int32(at), int32(add)})
		}
		at, offset, size = at+add, offset+keep+drop, size+keep+add
		if offset > from || size > maxSize {
			return nil, -1
		}
	}
	if at != len(delta) || offset != from {
		return nil, -1
	}
	return pieces, size
}

// compose appends the pieces of second, in which those of first stand for the earlier string.
func compose(out, first, second []piece) []piece {
	var start int32 // of first[0]
	for _, p := range second {
		if p.source != earlier {
			out = append(out, p)
			continue
		}
		for p.size > 0 {
			f := first[0]
			if skip := p.offset - start; skip < f.size {
				n := min(f.size-skip, p.size)
				out = append(out, piece{f.source, f.offset + skip, n})
				p.offset, p.size = p.offset+n, p.size-n
			} else {
				first, start = first[1:], start+f.size
			}
		}
	}
	return out
}

// Fold returns the row of a state as if each change had written it whole. Deltas do not cover the row's version.
func Fold(row []byte, chain [][]byte) ([]byte, error) {
	if len(chain) == 0 {
		return row, nil
	}
	_, n := binary.Uvarint(row)
	if n <= 0 {
		return nil, errMismatch
	}
	return Apply(row[:n], row[n:], chain)
}
