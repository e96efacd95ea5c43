package durable

import (
	"bytes"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/data/delta"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

// A small change of a large state is stored as a delta, in the rows t 0, t 1 and so on. The rest of the package writes
// the state's row whole, and shrinkState replaces that at the end of the record. Load applies the chain.
//
// The chain is folded, by writing the row whole and deleting the deltas, when it is full, when an operator changes the
// state, and at the latest after foldAfter, because the row and the earlier deltas still have what was removed.

const (
	minDeltaBytes = 1 << 10 // of a state or a reply
	maxDeltas     = 255
	// bytesPerDelta bounds the chain of a state by its size, and so the time to load it.
	bytesPerDelta = 256
	foldAfter     = time.Hour
)

// deltaChain counts the deltas that follow a value.
type deltaChain struct{ rows, bytes int }

// extend returns the next delta and counts it. It returns nil if the chain would exceed a limit, or if the values have
// too little in common.
func (c *deltaChain) extend(from, to []byte, limit deltaChain) []byte {
	if min(len(from), len(to)) < minDeltaBytes || c.rows >= limit.rows {
		return nil
	}
	// What a value loses stays in the chain, so it counts too.
	lost := max(len(from)-len(to), 0)
	d := delta.Diff(from, to, min(len(to)/4, limit.bytes-c.bytes-lost))
	if d != nil {
		c.rows, c.bytes = c.rows+1, c.bytes+len(d)+lost
	}
	return d
}

func deltaKey(n int) []byte { return []byte{rowDelta, byte(n)} }

// deltaBase returns the state from which the record of a message may write a delta, or nil.
func (e *entity) deltaBase(payload []byte) []byte {
	if len(e.kept.all) < minDeltaBytes || e.rowDiffers || len(e.kind.events) > 0 || keeper.IsData(payload) ||
		!e.host.Supports(keeper.Collections) {
		return nil
	}
	return e.kept.all
}

// shrinkState replaces the state's row in a record with a delta from base, or else deletes the chain.
func (e *entity) shrinkState(base []byte, out *output) {
	if out.stateAt == 0 || base == nil && e.deltas.rows == 0 {
		return
	}
	x := e.ownExtras()
	if len(e.kept.all) < len(base) && e.host.DiskFull() { // the store takes only records that free space
		base = nil
	}
	size := len(e.kept.all)
	d := x.deltas.extend(base, e.kept.all, deltaChain{min(size/bytesPerDelta, maxDeltas), size / 2})
	if d == nil {
		for n := range x.deltas.rows {
			out.write(gone(deltaKey(n)))
		}
		x.deltas = deltaChain{}
		return
	}
	out.Rows[out.stateAt-1] = sharding.Row{Key: deltaKey(x.deltas.rows - 1), Value: d}
	if x.foldAt == 0 {
		x.foldAt = scanTime(after(e.meta.Now, foldAfter))
	}
}

// foldIfDue writes the state whole if it is time, and reports whether it has.
func (e *entity) foldIfDue(out *output) bool {
	if e.foldAt == 0 || e.foldAt > e.meta.Now {
		return false
	}
	e.foldAt = 0
	out.write(e.meta.row()) // it may be the only change
	if e.deltas.rows == 0 {
		return false
	}
	row, err := e.stateRow()
	switch {
	case err != nil || e.host.DiskFull():
		e.foldAt = scanTime(after(e.meta.Now, maxBackoff))
	case !bytes.HasPrefix(row, []byte(brokenChain)):
		out.write(sharding.Row{Key: []byte{rowState}, Value: row})
	}
	return out.stateAt > 0
}

// brokenChain precedes the row of a state whose deltas do not fit. It is no valid version, so nothing reads it.
const brokenChain = "\xff\xff\xff\xff\x7f"

// stateRows collects the row of a state and its deltas.
type stateRows struct {
	base   []byte
	deltas [][]byte
	chain  deltaChain
}

// take reports whether a row is one of those.
func (s *stateRows) take(r sharding.Row) bool {
	switch {
	case string(r.Key) == keeper.StateKey:
		s.base = r.Value
	case keeper.IsDelta(r.Key):
		s.deltas, s.chain = append(s.deltas, r.Value), deltaChain{int(r.Key[1]) + 1, s.chain.bytes + len(r.Value)}
	default:
		return false
	}
	return true
}

// folded returns the row with its deltas applied, or nil if there is none.
func (s *stateRows) folded() []byte {
	row, err := delta.Fold(s.base, s.deltas)
	if err != nil {
		return slices.Concat([]byte(brokenChain), s.base)
	}
	return row
}

// readStateRow reads the state's row from the store, and applies its deltas.
func (e *entity) readStateRow() ([]byte, error) {
	rows, err := e.host.Rows([]byte{rowState}, 1+e.deltas.rows)
	var s stateRows
	for _, r := range rows {
		s.take(r)
	}
	return s.folded(), err
}
