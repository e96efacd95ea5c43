package metadata

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Record returns a shard as the shard map shows it.
func (t *Type) Record(i uint32) protocol.ShardRecord {
	s := t.cluster
	state := t.state[i]
	if state == protocol.Unassigned && t.StoreOf(i) != 0 {
		state = protocol.Waiting
	}
	source := s.slots[t.source[i]].member
	var awaits sharding.Incarnation
	if state == protocol.Waiting {
		last := &s.stores[t.store[i]-1]
		source, awaits = sharding.Member{Node: last.Node}, last.ID
	}
	r := protocol.ShardRecord{
		Shard:   sharding.ShardID(i),
		State:   state,
		Owner:   s.slots[t.owner[i]].member,
		Epoch:   t.epoch[i],
		Granted: t.granted[i],
		Awaits:  awaits,
		Target:  s.slots[t.target[i]].member,
		Source:  source,
		Chain:   t.chain[i],
		Copies:  t.copies[i],
		Split:   t.SplitOf(i),

		Starting: t.Starting(i),
	}
	if it := t.Item(i); it.listed() {
		r.Name, r.Paused = it.Name, it.Paused
	}
	return r
}

func (s *State) memberRecord(n uint32) protocol.MemberRecord {
	r := s.slots[n].reg
	rec := protocol.MemberRecord{Member: s.slots[n].member, Info: r.Info, Draining: r.Draining,
		Conditions: r.Conditions}
	rec.PersistentDrain = r.Draining && slices.Contains(s.drained, rec.Member.Node)
	rec.DrainingTypes = append(rec.DrainingTypes, r.drainingTypes...)
	for _, g := range r.regions {
		if g.Hosts {
			rec.Hosts = append(rec.Hosts, g.Type)
			if t := s.Type(g.Type); t != nil && len(t.parsed.Require) > 0 && !t.parsed.Permits(s.labelsOf(n)) {
				rec.Forbidden = append(rec.Forbidden, g.Type)
			}
		} else {
			rec.Proxies = append(rec.Proxies, g.Type)
		}
	}
	return rec
}

// Delta returns what changed in the map since revision from, as of now: a full
// map where from is zero, unknown, or too long ago.
func (s *State) Delta(term uint64, from sharding.Revision) *protocol.ShardMapUpdate {
	return s.DeltaWith(term, from, func(t *Type, since uint64) (records []protocol.ShardRecord) {
		changed := t.ChangedSince(since)
		records = slices.Grow(records, len(changed))
		for _, i := range changed {
			records = append(records, t.Record(i))
		}
		return records
	})
}

// NeedsFullMap reports whether no delta can update a shard map of some revision.
func (s *State) NeedsFullMap(from sharding.Revision) bool {
	return from.Index == 0 || from.Index > s.revision.Index || from.Index < s.goneFrom
}

// DeltaWith is Delta with the shards' records supplied by the caller.
func (s *State) DeltaWith(
	term uint64, from sharding.Revision, records func(t *Type, since uint64) []protocol.ShardRecord,
) *protocol.ShardMapUpdate {
	u := &protocol.ShardMapUpdate{Term: term, From: from, To: s.revision, LeaseVoters: s.leaseVoters.Version}
	u.Held = s.held
	if s.NeedsFullMap(from) {
		u.From, u.Full = sharding.Revision{}, true
		u.Drops = s.Drops()
	}
	since := u.From.Index
	for _, t := range s.types {
		if !u.Full && t.changed <= since && t.created <= since {
			continue
		}
		u.Types = append(u.Types, protocol.TypeDelta{
			Type: t.name, NumShards: t.numShards, Shards: records(t, since), Initial: t.reshard.Initial,
			Doubling: t.IsDoubling(), KeySeparator: t.separator, Projections: t.projections, LostAt: t.lostAt,
			Workers: t.workerDelta(since),
		})
	}
	for _, n := range s.Slots() {
		if u.Full || s.slots[n].reg.changed > since {
			u.Members = append(u.Members, s.memberRecord(n))
		}
	}
	for _, g := range s.gone {
		if _, reg := s.Registered(g.Member); !u.Full && g.Index > since && reg == nil {
			u.Gone = append(u.Gone, g.Member)
		}
	}
	return u
}

// ChangedSince returns the shards that entries after index have changed, by number. What is
// recent costs what has changed, and not a scan of all shards: each entry is published.
func (t *Type) ChangedSince(index uint64) (changed []uint32) {
	if index < t.recentFrom {
		for i, c := range t.changedAt {
			if c > index {
				changed = append(changed, uint32(i))
			}
		}
		return changed
	}
	for k := len(t.recent) - 1; k >= 0 && t.recent[k].index > index; k-- {
		changed = append(changed, t.recent[k].shard)
	}
	slices.Sort(changed)
	return slices.Compact(changed)
}

// WithoutUntouched deletes the records of the shards that no entry has changed. The shard map omits those.
func (t *Type) WithoutUntouched(records []protocol.ShardRecord) []protocol.ShardRecord {
	if !slices.Contains(t.changedAt, 0) {
		return records
	}
	return slices.DeleteFunc(records, func(r protocol.ShardRecord) bool { return t.changedAt[r.Shard] == 0 })
}

// workerDelta returns what has changed about a type's workers after a log index. It is nil for other types.
func (t *Type) workerDelta(since uint64) *protocol.WorkerDelta {
	if t.workers == nil {
		return nil
	}
	x := &t.workerIndex
	d := &protocol.WorkerDelta{All: since == 0 || since < x.goneFrom, Named: t.Named()}
	for _, n := range x.slots {
		if at := &t.cluster.slots[n]; d.All || at.reg.changed > since {
			d.Changed = append(d.Changed, protocol.WorkerRecord{
				Member: at.member, Address: at.reg.Info.HTTP, Draining: at.reg.drains(t.name),
			})
		}
	}
	for k := len(x.gone) - 1; !d.All && k >= 0 && x.gone[k].Index > since; k-- {
		if _, reg := t.cluster.Registered(x.gone[k].Member); reg == nil {
			d.Gone = append(d.Gone, x.gone[k].Member.Incarnation)
		}
	}
	return d
}
