package replication

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

var here = Place{Type: "cart", Shard: 1}

// site is a machine with a disk for one shard. What it sends waits until the test delivers it.
type site struct {
	t         *testing.T
	self      sharding.Member
	store     sharding.Incarnation
	m         *Machine
	now       sharding.Instant
	rows      map[string]string
	head      *Head
	log       map[Position]Record
	hangs     bool // the disk does nothing
	out       []Send
	scans     []Scan
	asked     []protocol.SetChange
	strays    []protocol.Stray
	committed Position

	lineage Lineage
}

// sites makes a, b and c.
func sites(t *testing.T) (a, b, c *site) {
	var all []*site
	for i := range byte(3) {
		s := &site{t: t, rows: map[string]string{}, log: map[Position]Record{}, now: 1}
		s.self, s.store = memberOf(i).Member, memberOf(i).Info.Store
		s.restart()
		all = append(all, s)
	}
	return all[0], all[1], all[2]
}

func memberOf(i byte) protocol.MemberRecord {
	return protocol.MemberRecord{
		Member: sharding.Member{Node: sharding.NodeID('a' + i), Incarnation: sharding.Incarnation{1, i}},
		Info:   protocol.NodeInfo{Store: sharding.Incarnation{2, i}},
	}
}

func (s *site) restart() {
	s.m = New(Config{Self: s.self, Store: s.store, MaxLog: 10 << 20})
	s.load()
	s.step(MapAdvanced{Members: []protocol.MemberRecord{memberOf(0), memberOf(1), memberOf(2)}})
}

func (s *site) load() {
	s.hangs, s.out = false, nil
	ev := Loaded{Lineage: s.lineage}
	if s.head != nil {
		ev.Replicas = []Kept{{Place: here, Head: *s.head}}
		for _, at := range slices.Sorted(maps.Keys(s.log)) {
			ev.Replicas[0].Log = append(ev.Replicas[0].Log, s.log[at])
		}
	}
	s.step(ev)
}

func (s *site) step(ev Event) {
	written := 0
	for _, c := range s.m.Step(s.now, ev) {
		switch c := c.(type) {
		case *Write:
			if !s.hangs {
				s.write(c)
				written++
			}
		case Send:
			s.out = append(s.out, c)
		case Scan:
			s.scans = append(s.scans, c)
		case Advanced:
			s.committed = c.Committed
		case ToCoordinator:
			if r, is := c.Message.(*protocol.ChangeSets); is {
				s.asked = append(s.asked, r.Changes...)
			} else {
				s.strays = append(s.strays, c.Message.(*protocol.Strays).Copies...)
			}
		}
	}
	if written > 0 {
		s.step(Written{written})
	}
}

func (s *site) write(w *Write) {
	if w.Place != here {
		return
	}
	if w.Wipe {
		clear(s.rows)
	}
	for _, at := range w.Unlog {
		delete(s.log, at)
	}
	for _, r := range w.Apply {
		for _, row := range r.Rows {
			if s.rows[row.Entity] = string(row.Value); row.Value == nil {
				delete(s.rows, row.Entity)
			}
		}
	}
	for _, r := range w.Log {
		s.log[r.Mark.At] = r
	}
	s.head = w.Head
}

func (s *site) wait(d time.Duration) {
	for until := s.now.Add(d); s.now < until; {
		s.now = s.now.Add(50 * time.Millisecond)
		s.step(Ticked{})
	}
}

func (s *site) end() Position { return s.m.shards[here].end() }

// set appends a record as the owner; the empty value deletes.
func (s *site) set(entity, value string) {
	s.step(Appended{Place: here, Epoch: s.m.shards[here].owner.epoch, Rows: row(entity, value)})
}

func row(entity, value string) []Row {
	if value == "" {
		return []Row{{Entity: entity}}
	}
	return []Row{{Entity: entity, Value: []byte(value)}}
}

// scan answers with all rows.
func (s *site) scan() {
	require.Len(s.t, s.scans, 1)
	ev := Scanned{Scan: s.scans[0]}
	for entity, value := range s.rows {
		ev.Rows = append(ev.Rows, row(entity, value)...)
	}
	s.scans = nil
	s.step(ev)
}

// to delivers what waits for another site, and reports whether there was anything.
func (s *site) to(o *site) (found bool) {
	waiting := s.out
	s.out = nil
	for _, c := range waiting {
		if c.To != o.self {
			s.out = append(s.out, c)
			continue
		}
		found = true
		o.step(Received{From: s.self, Message: must(Decode[Message](Encode(c.Message)))})
	}
	return found
}

func talk(a, b *site) {
	for more := true; more; {
		more = a.to(b) || b.to(a)
	}
}

// tell gives sites the map. The first owns the shard.
func tell(e sharding.Epoch, c protocol.Copies, all ...*site) {
	r := protocol.ShardRecord{Shard: here.Shard, State: protocol.Homed, Owner: all[0].self, Epoch: e, Copies: &c}
	for _, s := range all {
		s.step(MapChanged{Type: here.Type, Shards: 2, Records: []protocol.ShardRecord{r}})
	}
}

func stores(all ...*site) (ids []sharding.Incarnation) {
	for _, s := range all {
		ids = append(ids, s.store)
	}
	return ids
}

// pair has a own the shard, with x = 1, and b as its standby.
func pair(t *testing.T) (a, b *site, c protocol.Copies) {
	a, b, _ = sites(t)
	a.step(Opened{here, 1})
	a.set("x", "1")
	tell(1, protocol.Copies{Set: stores(a), Standby: b.store, Task: 5}, a, b)
	talk(a, b)
	a.scan()
	talk(a, b)
	require.Equal(t, stores(a, b), a.asked[0].Set)
	c = protocol.Copies{Set: stores(a, b), Standby: b.store, Task: 6, Number: 6}
	tell(1, c, a, b)
	a.asked = nil
	return a, b, c
}
