package faultsim

import (
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/storage/replication"
	"github.com/droverhq/drover/sharding"
)

// rows are those of a shard: each has the number of a change, or 0. Row 0 has the last one.
type rows [8]uint32

func rowOf(key int, value uint32) replication.Row {
	r := replication.Row{Entity: "e", Key: []byte{byte(key)}}
	if value != 0 {
		r.Value = binary.BigEndian.AppendUint32(nil, value)
	}
	return r
}

func (r *rows) apply(records []replication.Record) {
	for _, rec := range records {
		for _, row := range rec.Rows {
			if r[row.Key[0]] = 0; row.Value != nil {
				r[row.Key[0]] = binary.BigEndian.Uint32(row.Value)
			}
		}
	}
}

// shardCopy is a copy of a shard on a disk. Nothing that it points to is ever changed.
type shardCopy struct {
	head *replication.Head
	rows rows
	log  []replication.Record
}

func (c shardCopy) after(w *replication.Write) shardCopy {
	if w.Wipe {
		c.head, c.rows = nil, rows{}
	}
	if len(w.Unlog)+len(w.Log) > 0 {
		goes := func(r replication.Record) bool { return slices.Contains(w.Unlog, r.Mark.At) }
		log := append(make([]replication.Record, 0, len(c.log)+len(w.Log)), c.log...)
		c.log = append(slices.DeleteFunc(log, goes), w.Log...)
	}
	c.rows.apply(w.Apply)
	if w.Head != nil {
		c.head = w.Head
	}
	return c
}

func (c shardCopy) kept(t sharding.TypeName, shard sharding.ShardID) replication.Kept {
	k := replication.Kept{Place: replication.Place{Type: t, Shard: shard}, Log: c.log}
	if c.head != nil {
		k.Head = *c.head
	}
	return k
}

// state gives the rows after the last record.
func (c shardCopy) state() rows {
	c.rows.apply(c.log)
	return c.rows
}

// copyDisk is a store while a process has it open. Writes can be read before they are durable.
type copyDisk struct {
	r        *replica
	seen     map[sharding.ShardID]shardCopy
	waiting  []*replication.Write
	unsynced []*replication.Write
	busy     bool
}

func newCopyDisk(r *replica) *copyDisk {
	if r.p.store.copies == nil {
		r.p.store.copies = map[sharding.ShardID]shardCopy{}
	}
	return &copyDisk{r: r, seen: maps.Clone(r.p.store.copies)}
}

func (d *copyDisk) kept() (kept []replication.Kept) {
	for _, shard := range slices.Sorted(maps.Keys(d.seen)) {
		if c := d.seen[shard]; c.head != nil {
			kept = append(kept, c.kept(d.r.p.w.keeps(), shard))
		}
	}
	return kept
}

func (d *copyDisk) put(w *replication.Write) {
	d.r.p.w.takes(d.r.p, w)
	d.r.p.w.judgeWipe(d, w)
	d.waiting = append(d.waiting, w)
	d.commit()
}

// commit writes what waits as one batch.
func (d *copyDisk) commit() {
	if d.busy || len(d.waiting) == 0 {
		return
	}
	p, w, batch := d.r.p, d.r.p.w, d.waiting
	d.busy, d.waiting, d.unsynced = true, nil, append(d.unsynced, batch...)
	for _, c := range batch {
		d.seen[c.Place.Shard] = d.seen[c.Place.Shard].after(c)
	}
	takes := w.upTo(3 * time.Millisecond)
	if !w.calm && w.rng.IntN(10) == 0 {
		takes = w.upTo(100 * time.Millisecond)
	}
	w.schedule(max(w.now, p.store.hangsUntil)+1+int64(takes+p.node.syncDelay()), p, func() {
		if d.r.disk != d {
			return
		}
		if slices.ContainsFunc(batch, func(c *replication.Write) bool { return !c.Lazy }) {
			d.sync(len(d.unsynced))
			p.node.witness = p.store.checkpoint
		}
		d.r.step(replication.Written{Count: len(batch)})
		d.next()
	})
}

// next flushes the machine's batch, and commits what waits.
func (d *copyDisk) next() {
	if d.r.disk != d {
		return
	}
	if d.r.machine.Batched() > 0 {
		d.r.step(replication.Flush{})
	}
	d.busy = false
	d.commit()
}

// sync makes the first writes durable, and forgets the others.
func (d *copyDisk) sync(n int) {
	s, w := d.r.p.store, d.r.p.w
	for _, c := range d.unsynced[:n] {
		s.checkpoint.Start = s.count.Start
		s.checkpoint.Batches++
		if c.Roster != nil {
			s.roster = *c.Roster
		}
		s.roster.Revision = max(s.roster.Revision, c.Revision)
		if c.Place.Type == "" {
			continue
		}
		s.copies[c.Place.Shard] = s.copies[c.Place.Shard].after(c)
		if c.Wipe {
			delete(s.behind, c.Place.Shard)
			delete(s.corrupt, c.Place.Shard)
			delete(s.healed, c.Place.Shard)
		}
		w.noteDurable(s, c)
		if !c.Lazy {
			s.count.Records++
		}
		w.setHasAll(ShardKey{c.Place.Type, c.Place.Shard})
	}
	d.unsynced = nil
}

func (d *copyDisk) crash() { d.sync(d.r.p.w.rng.IntN(len(d.unsynced) + 1)) }
