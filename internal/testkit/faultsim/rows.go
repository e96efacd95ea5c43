package faultsim

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/internal/storage/split"
	"github.com/droverhq/drover/sharding"
)

// In a run that reshards, each entity of the second type has rows of its own and may have an alarm. A shard's log is
// either in a shared database (database.go) or replicated by package replication. In the second case each change of
// check_copies.go has the table that results from it, so an owner finds the table of the change that it reads.

// table has the rows of a shard, sorted. It is never changed.
type table []replication.Row

func compareRows(a, b replication.Row) int {
	return cmp.Or(cmp.Compare(a.Entity, b.Entity), bytes.Compare(a.Key, b.Key))
}

// with returns the table after a record.
func (t table) with(record []replication.Row) table {
	t = append(make(table, 0, len(t)+len(record)), t...)
	for _, row := range record {
		switch i, found := slices.BinarySearchFunc(t, row, compareRows); {
		case found && row.Value == nil:
			t = slices.Delete(t, i, i+1)
		case found:
			t[i] = row
		case row.Value != nil:
			t = slices.Insert(t, i, row)
		}
	}
	return t
}

func (t table) filter(match func(replication.Row) bool) (rows table) {
	for _, row := range t {
		if match(row) {
			rows = append(rows, row)
		}
	}
	return rows
}

// of returns the rows of an entity. Those of the alarm index come first.
func (t table) of(entity string) table {
	var alarms table
	from := 0
	for ; from < len(t) && t[from].Entity != entity; from++ {
		if r := &t[from]; r.Entity == "" && len(r.Key) > 8 && string(r.Key[8:]) == entity {
			alarms = append(alarms, *r)
		}
	}
	to := from
	for to < len(t) && t[to].Entity == entity {
		to++
	}
	if alarms == nil {
		return t[from:to:to]
	}
	return append(alarms, t[from:to]...)
}

func (t table) deletions() (record []replication.Row) {
	for _, row := range t {
		record = append(record, replication.Row{Entity: row.Entity, Key: row.Key})
	}
	return record
}

func (r *shardRun) hasRows() bool { return r.h.p.w.opts.reshard && r.key.Type == r.h.p.w.types[1].name }

// rows returns the table after the last appended record. ok is false unless the log is open.
func (r *shardRun) rows() (t table, ok bool) {
	switch {
	case r.shared != nil:
		return r.shared.rows, r.shared.open
	case r.log.last != nil:
		return r.log.last.table, true
	}
	return nil, false
}

// update draws the record of a message: it writes one row, sets or deletes another, and sets or clears the alarm.
func (r *shardRun) update(entity string) []replication.Row {
	if !r.hasRows() {
		return nil
	}
	w := r.h.p.w
	all, _ := r.rows()
	before := all.of(entity)
	w.splits.writes++
	value := binary.BigEndian.AppendUint32(nil, w.splits.writes)
	record := before.filter(func(row replication.Row) bool { return row.Entity == "" }).deletions()
	other := replication.Row{Entity: entity, Key: []byte{byte(1 + w.rng.IntN(3))}}
	if w.rng.IntN(2) == 0 {
		other.Value = value
	}
	record = append(record, replication.Row{Entity: entity, Key: []byte{0}, Value: value}, other)
	if w.rng.IntN(3) == 0 && !w.quiet {
		due := binary.BigEndian.AppendUint64(nil, uint64(w.now+int64(w.upTo(time.Second))))
		record = append(record, replication.Row{Key: append(due, entity...), Value: []byte{}})
	}
	w.noteVersion(entity, before, before.with(record))
	return record
}

// acknowledging returns a reply that also tells the world which rows it rests on.
func (r *shardRun) acknowledging(entity string, reply func()) func() {
	all, open := r.rows()
	if !r.hasRows() || !open {
		return reply
	}
	return func() {
		r.h.p.w.judgeAcknowledged(r, entity, all.of(entity))
		reply()
	}
}

// commit appends a record for a split, and calls done once it is committed or refused. It does not call done if the
// log ends first.
func (r *shardRun) commit(record []replication.Row, done func(ok bool)) {
	p := r.h.p
	switch {
	case r.shared != nil:
		r.shared.append(record)
	case p.replica.machine.Blocked(r.place()) != "" || p.w.now < p.store.fullUntil:
		p.later(time.Millisecond, func() { done(false) })
		return
	default:
		r.appendCopied(record)
	}
	r.flush(func() { done(true) })
}

// flush calls then once all records are committed, unless the log ends first.
func (r *shardRun) flush(then func()) {
	next := func() { r.soon(time.Millisecond, then) }
	if r.shared != nil {
		r.shared.whenCommitted(next)
	} else if r.log.last != nil {
		r.whenCommitted(next)
	}
}

// isWritable reports whether the shard may still append records.
func (r *shardRun) isWritable() bool { return !r.killed && !r.ending }

// soon calls f within d, unless the shard ends or its log restarts first.
func (r *shardRun) soon(d time.Duration, f func()) {
	restarts := r.restarts
	r.h.p.later(d, func() {
		if _, open := r.rows(); open && r.restarts == restarts && r.isWritable() {
			f()
		}
	})
}

// withLog calls f once the log is open, unless the shard ends first.
func (r *shardRun) withLog(f func()) {
	switch {
	case !r.isWritable():
	case r.isOpen():
		f()
	default:
		r.h.p.after(20*time.Millisecond, func() { r.withLog(f) })
	}
}

// isAlarm reports whether a message in a mailbox stands for an alarm.
func isAlarm(d *protocol.Deliver) bool { return d.Sender == sharding.Member{} }

// pollAlarms wakes the entities whose alarms are due. A parent ignores the rows of those that have departed.
func (r *shardRun) pollAlarms() {
	if r.killed || r.stopping {
		return
	}
	p := r.h.p
	p.after(100*time.Millisecond, r.pollAlarms)
	if !r.isLive() {
		return
	}
	all, _ := r.rows()
	for _, row := range all {
		id, ok := split.EntityOf(row)
		if row.Entity != "" || !ok || int64(binary.BigEndian.Uint64(row.Key)) > p.w.now {
			continue
		}
		e := r.entities[id]
		if (e == nil || !e.busy && len(e.queue) == 0) && (r.h.serves(r.key.Shard, id) || p.w.opts.wakeDeparted) {
			r.enqueue(&protocol.Deliver{Entity: id, Mode: protocol.Tell})
		}
	}
}
