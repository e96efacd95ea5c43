package replication

import "slices"

// log is the suffix of a shard's log that is in memory. Earlier records are applied to the rows on the disk.
//
//	base ≤ head.Applied ≤ logged ≤ end
//
// Commands share the records, so none is ever overwritten.
type log struct {
	head       Head  // as last given to the disk, or about to be; the write may be pending
	hasHead    bool  // the disk stores the head
	base       Mark  // the record before records[0]
	baseOffset int64 // the offset of base
	records    []Record
	trimmed    int64      // bytes of trimmed records that the array of records still refers to
	logged     Position   // the last record that was given to the disk
	truncated  []Position // records that were truncated in memory, and are still on the disk
}

// overhead is the approximate memory of a record or a row, in addition to its bytes.
const overhead = 64

func logOf(head Head, records []Record) log {
	l := log{head: head, hasHead: true, base: head.Applied}
	for _, r := range records {
		l.add(r)
	}
	l.logged = l.end()
	return l
}

func (l *log) end() Position { return l.base.At + Position(len(l.records)) }

// span returns the records after from, up to and including to.
func (l *log) span(from, to Position) []Record {
	if to <= from {
		return nil
	}
	return l.records[from-l.base.At : to-l.base.At]
}

func (l *log) mark(at Position) Mark {
	if at == l.base.At {
		return l.base
	}
	return l.records[at-l.base.At-1].Mark
}

// has reports whether the log in memory has a record with m's position and hash.
func (l *log) has(m Mark) bool { return m.At >= l.base.At && m.At <= l.end() && l.mark(m.At) == m }

// bytes returns the memory that the records of a span take.
func (l *log) bytes(from, to Position) int64 { return l.offset(to) - l.offset(from) }

// offset returns the cumulative bytes of the records up to a position. Only differences of offsets have a meaning.
func (l *log) offset(at Position) int64 {
	if at <= l.base.At {
		return l.baseOffset
	}
	return l.records[at-l.base.At-1].offset
}

func (l *log) add(r Record) {
	r.offset = l.offset(l.end()) + Size(r.Rows) + overhead*int64(1+len(r.Rows))
	l.records = append(l.records, r)
}

// truncate removes the records after a position. The next flush deletes them from the disk.
func (l *log) truncate(at Position) {
	for ; l.logged > at; l.logged-- {
		l.truncated = append(l.truncated, l.logged)
	}
	l.records = slices.Clip(l.span(l.base.At, at))
}

// trim drops the records up to a position from memory. Commands may share them, so they cannot be cleared. Once they
// are larger than the rest, the rest moves to a new array.
func (l *log) trim(at Position) {
	if at <= l.base.At {
		return
	}
	last := &l.records[at-l.base.At-1]
	l.trimmed += last.offset - l.baseOffset
	l.base, l.baseOffset, l.records = last.Mark, last.offset, l.records[at-l.base.At:]
	if l.trimmed > l.offset(l.end())-l.baseOffset {
		l.records, l.trimmed = append([]Record(nil), l.records...), 0
	}
}

// flush returns the write that brings the disk up to date: it applies the records up to applyTo, and logs the rest.
func (l *log) flush(applyTo Position) *Write {
	applied := l.head.Applied.At
	applyTo = max(applyTo, applied)
	w := &Write{
		Unlog: l.truncated,
		Apply: l.span(applied, applyTo),
		Log:   l.span(max(l.logged, applyTo), l.end()),
		Lazy:  l.logged == l.end() && len(l.truncated) == 0,
	}
	for at := applied + 1; at <= min(l.logged, applyTo); at++ {
		w.Unlog = append(w.Unlog, at)
	}
	l.head.Applied, l.logged, l.truncated = l.mark(applyTo), l.end(), nil
	return w
}

// wipe empties the replica and gives it a new head. It returns the write that does the same on the disk.
func (l *log) wipe(head Head) *Write {
	l.truncate(l.head.Applied.At)
	w := &Write{Wipe: true, Unlog: l.truncated}
	*l = logOf(head, nil)
	return w
}

// isComplete reports whether the replica is a state that its shard once had.
func (l *log) isComplete() bool { return l.hasHead && l.head.isCompleteAt(l.end()) }
