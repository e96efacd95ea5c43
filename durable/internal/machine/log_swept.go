package machine

import (
	"github.com/cespare/xxhash/v2"

	"github.com/droverhq/drover/durable/internal/rows"
)

// A reader whose cursor is at the last trimmed entry has missed no entry, so only the entry's checksum can tell it
// that the log was replaced. The meta row therefore keeps the checksum of the entry that was swept last, as a Raft
// snapshot keeps the term of its last entry.
//
// That takes a read of the entry. An entity that trims remembers the checksums of what it appends, so that one which
// keeps its latest entries need not read in every turn.

// maxChecksums bounds those that an entity remembers.
const maxChecksums = 4096

// sweptMark has the lower half of the position of the entry that was swept last, and then its checksum or 0.
type sweptMark uint64

// checksumAt returns the checksum of the entry at a position, or 0 if it is not known.
func (m sweptMark) checksumAt(position uint64) uint32 {
	if uint32(m>>32) != uint32(position) {
		return 0
	}
	return uint32(m)
}

func entryChecksum(row []byte) uint32 { return max(uint32(xxhash.Sum64(row)), 1) }

// checksums are those of consecutive entries.
type checksums struct {
	first uint64 // the position of sums[0]
	sums  []uint32
}

// add remembers the entries that a record appends.
func (c *checksums) add(out *rows.Output) {
	for _, r := range out.Rows {
		position, err := rows.KeyNumber(r.Key)
		isEntry := r.Key[0] == rows.KeyEvent && err == nil && r.Value != nil
		if !isEntry {
			continue
		}
		if position != c.first+uint64(len(c.sums)) {
			c.first, c.sums = position, nil
		}
		c.sums = append(c.sums, entryChecksum(r.Value))
		if len(c.sums) > maxChecksums {
			c.first, c.sums = c.first+1, c.sums[1:]
		}
	}
}

// take returns the checksum at a position, or 0, and forgets all up to it.
func (c *checksums) take(position uint64) uint32 {
	if position < c.first || position-c.first >= uint64(len(c.sums)) {
		return 0
	}
	at := position - c.first
	sum := c.sums[at]
	c.first, c.sums = position+1, c.sums[at+1:]
	return sum
}

// sweepLog removes trimmed entries, and records the checksum of the last one.
func (e *entity) sweepLog(out *rows.Output) {
	sweeps := e.meta.Swept < e.meta.Trimmed
	if sweeps || e.sweptMark != 0 {
		e.ensureExtras().checksums.add(out)
	}
	if !sweeps {
		return
	}
	e.log.sweep(&e.meta, out)
	last := e.meta.Swept
	if last < e.meta.Trimmed {
		return
	}
	sum := e.checksums.take(last)
	if sum == 0 {
		sum = e.storedChecksum(last)
	}
	e.sweptMark = sweptMark(last<<32 | uint64(sum))
}

// storedChecksum reads that of an entry. It returns 0 if that fails, since damage must not prevent a trim.
func (e *entity) storedChecksum(position uint64) uint32 {
	found, err := e.logReader().rows(position, 1, false)
	if err != nil {
		return 0
	}
	return entryChecksum(found[0].Value)
}
