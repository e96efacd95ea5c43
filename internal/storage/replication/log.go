package replication

import "slices"

// log is the end of a shard's log in memory. The disk has its beginning as rows:
//
//	base ≤ head.Applied ≤ logged ≤ end
//
// Commands share the records, so none is ever written over.
type log struct {
	head    Head
	kept    bool // the disk has a head
	base    Mark // before the first of records
	before  int64
	records []Record
	trimmed int64      // bytes of trimmed records that the array of records still refers to
	logged  Position   // the disk has been given all up to here
	stale   []Position // that were cut off, and are still on the disk
}

// overhead is about what a record or a row takes in memory beside its bytes.
const overhead = 64

func logOf(head Head, records []Record) log {
	l := log{head: head, kept: true, base: head.Applied}
	for _, r := range records {
		l.add(r)
	}
	l.logged = l.end()
	return l
}

func (l *log) end() Position { return l.base.At + Position(len(l.records)) }

// span gives the records behind from, up to to.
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

// has says that the log in memory has the very record.
func (l *log) has(m Mark) bool { return m.At >= l.base.At && m.At <= l.end() && l.mark(m.At) == m }

// bytes gives what the records of a span take.
func (l *log) bytes(from, to Position) int64 { return l.upTo(to) - l.upTo(from) }

func (l *log) upTo(at Position) int64 {
	if at <= l.base.At {
		return l.before
	}
	return l.records[at-l.base.At-1].upTo
}

func (l *log) add(r Record) {
	r.upTo = l.upTo(l.end()) + Size(r.Rows) + overhead*int64(1+len(r.Rows))
	l.records = append(l.records, r)
}

// cut takes off the records behind a position.
func (l *log) cut(at Position) {
	for ; l.logged > at; l.logged-- {
		l.stale = append(l.stale, l.logged)
	}
	l.records = slices.Clip(l.span(l.base.At, at))
}

// trim forgets the records up to a position. Commands may share them, so they cannot be cleared. Once they outweigh
// the rest, the rest moves to a new array.
func (l *log) trim(at Position) {
	if at <= l.base.At {
		return
	}
	last := &l.records[at-l.base.At-1]
	l.trimmed += last.upTo - l.before
	l.base, l.before, l.records = last.Mark, last.upTo, l.records[at-l.base.At:]
	if l.trimmed > l.upTo(l.end())-l.before {
		l.records, l.trimmed = append([]Record(nil), l.records...), 0
	}
}

// flush gives the write that brings the disk up to date, with rows up to a position.
func (l *log) flush(rowsTo Position) *Write {
	applied := l.head.Applied.At
	rowsTo = max(rowsTo, applied)
	w := &Write{
		Unlog: l.stale,
		Apply: l.span(applied, rowsTo),
		Log:   l.span(max(l.logged, rowsTo), l.end()),
		Lazy:  l.logged == l.end() && len(l.stale) == 0,
	}
	for at := applied + 1; at <= min(l.logged, rowsTo); at++ {
		w.Unlog = append(w.Unlog, at)
	}
	l.head.Applied, l.logged, l.stale = l.mark(rowsTo), l.end(), nil
	return w
}

// wipe gives the write that empties the copy, which begins anew with a head.
func (l *log) wipe(head Head) *Write {
	l.cut(l.head.Applied.At)
	w := &Write{Wipe: true, Unlog: l.stale}
	*l = logOf(head, nil)
	return w
}

// isWhole says that the copy is a state that its shard once had.
func (l *log) isWhole() bool { return l.kept && l.head.isWholeAt(l.end()) }
