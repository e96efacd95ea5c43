package shardlog

import (
	"slices"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// Each timer that fires or is postponed leaves a tombstone in the store, which a read has to pass. So an open log keeps
// the first rows of the index in memory, and reads the store only beyond them, once that part is due.

// windowRows bounds a window. The store is read at most once for so many timers that fire.
const windowRows = 64

// The bounds of the rows that have a time.
var (
	firstTimer = string(TimerKey(AtOnce+1, ""))
	indexEnd   = string([]byte{sharding.Aside})
)

// window is a copy of the index from firstTimer up to end, as of the latest record. Log.mu guards it.
type window struct {
	keys []string // sorted
	end  string   // exclusive; the key of a row that exists or has existed, or one of the bounds

	// While a scan reads the store from end on, end stays as it is, and missed collects the changes beyond it.
	reading bool
	missed  []journal.Row
}

// apply follows the append of a record. w may be nil.
func (w *window) apply(rows []journal.Row) {
	if w == nil {
		return
	}
	for _, r := range rows {
		switch {
		case r.Entity != "" || string(r.Key) < firstTimer || journal.IsAside(r.Key):
		case string(r.Key) < w.end:
			w.write(string(r.Key), r.Value != nil)
		case w.reading:
			w.missed = append(w.missed, r)
		}
	}
	w.trim()
}

func (w *window) write(key string, exists bool) {
	switch i, found := slices.BinarySearch(w.keys, key); {
	case exists && !found:
		w.keys = slices.Insert(w.keys, i, key)
	case found && !exists:
		w.keys = slices.Delete(w.keys, i, i+1)
	}
}

func (w *window) trim() {
	if len(w.keys) > windowRows && !w.reading {
		w.end = w.keys[windowRows]
		w.keys = slices.Delete(w.keys, windowRows, len(w.keys))
	}
}

// extend adds what a read of up to limit rows has found from end on. It may have seen some of the missed changes.
func (w *window) extend(found []journal.Row, limit int) {
	w.end = indexEnd
	if len(found) == limit {
		w.end, found = string(found[limit-1].Key), found[:limit-1]
	}
	for _, r := range found {
		w.keys = append(w.keys, string(r.Key))
	}
	w.apply(w.missed)
}

// readTimers returns rows of the index from a key on, with all that are due by now unless that is more than WakeBatch.
// If rest is not nil, there may be further rows from that key on.
func (l *Log) readTimers(log journal.Log, from []byte, now int64) (rows []journal.Row, rest []byte, err error) {
	const limit = WakeBatch + 1
	l.mu.Lock()
	if from == nil || l.window == nil { // a scan of the whole index follows any change that has bypassed Append
		l.window = &window{end: firstTimer}
	}
	w := l.window
	if string(from) < firstTimer || string(from) > w.end || w.reading {
		l.mu.Unlock()
		rows, err = log.Rows(l.ctx, l.Latest(), "", from, limit)
		return rows, nil, err
	}
	defer l.mu.Unlock()
	if end := []byte(w.end); w.end != indexEnd && timeIn(end) <= now {
		w.reading = true
		l.mu.Unlock()
		found, err := log.Rows(l.ctx, l.Latest(), "", end, limit)
		l.mu.Lock()
		if err == nil {
			w.extend(found, limit)
		}
		w.reading, w.missed = false, nil
		if err != nil {
			return nil, nil, err
		}
	}
	first, _ := slices.BinarySearch(w.keys, string(from))
	for _, key := range w.keys[first:] {
		rows = append(rows, journal.Row{Key: []byte(key)})
		if timeIn(rows[len(rows)-1].Key) > now {
			break
		}
	}
	if w.end != indexEnd {
		rest = []byte(w.end)
	}
	w.trim()
	return rows, rest, nil
}
