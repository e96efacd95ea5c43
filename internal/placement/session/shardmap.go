package session

import (
	"iter"
	"math"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/sharding"
)

// shardMap is the map that the session follows, with strictly increasing revisions (I8).
type shardMap struct {
	revision sharding.Revision
	types    map[sharding.TypeName]*typeMap
	members  map[sharding.Member]protocol.MemberRecord
	drops    []protocol.Drop
	held     bool                                // see Held
	followed []sharding.TypeName                 // see Follow
	parts    map[uint32]*protocol.ShardMapUpdate // of one update, of which more is to come
	assigned int                                 // shards of all types that it gives to this node
}

// Follow makes the changes of a type go to a region of it that the session was not configured with: a proxy that this
// node made because it sends to the type. Such a region is not registered, since nothing is ever asked of it.
func (s *Session) Follow(t sharding.TypeName) {
	configured := slices.ContainsFunc(s.cfg.Regions, func(r protocol.RegionInfo) bool { return r.Type == t })
	if !configured && !slices.Contains(s.followed, t) {
		s.followed = append(s.followed, t)
	}
}

// Unfollow undoes Follow.
func (s *Session) Unfollow(t sharding.TypeName) {
	s.followed = slices.DeleteFunc(s.followed, func(other sharding.TypeName) bool { return other == t })
}

// Drops returns the tombstones of the map. The caller must not change them.
func (s *Session) Drops() []protocol.Drop { return s.drops }

// Held reports whether the map has a hold: see protocol.Restore.
func (s *Session) Held() bool { return s.held }

// Projections returns the indexes and feeds of a type. The caller must not change them.
func (s *Session) Projections(name sharding.TypeName) protocol.Projections {
	if t := s.types[name]; t != nil {
		return t.projections
	}
	return protocol.Projections{}
}

// LostAt returns protocol.TypeDelta.LostAt of a type.
func (s *Session) LostAt(name sharding.TypeName) uint64 {
	if t := s.types[name]; t != nil {
		return t.lostAt
	}
	return 0
}

type typeMap struct {
	numShards uint32
	separator string // of shard keys
	records   pages
	layout    *layout.Layout // nil unless the type has been doubled

	projections protocol.Projections
	lostAt      uint64
	changed     uint64 // the revision of the last update that had the type

	workers map[sharding.Incarnation]protocol.WorkerRecord // nil unless it is a worker type
	named   bool
}

// mapUpdated applies a delta that begins no later than what is there, or a full map that is newer; what is old is
// ignored, and a gap is closed by registering again with the revision that is there.
func (s *Session) mapUpdated(m *protocol.ShardMapUpdate) {
	switch {
	case m.To.Index <= s.revision.Index, s.diverged:
		return
	case m.To.Index <= s.cfg.Seen:
		s.refuseOldLog()
		return
	// one from further back says all that it says of later changes too
	case !m.Full && m.From.Index > s.revision.Index:
		if s.now >= s.resyncAt {
			s.resyncAt = s.now.Add(retryEvery)
			s.register()
		}
		return
	}
	m = s.assemble(m)
	if m == nil {
		return
	}
	s.held = m.Held
	granted := false
	var workers WorkersChanged
	if m.Full {
		workers.Gone = s.allWorkers()
		clear(s.types)
		s.assigned, s.drops = 0, m.Drops
	}
	changed := map[sharding.TypeName][]protocol.ShardRecord{}
	for _, d := range m.Types {
		if d.NumShards == 0 || d.NumShards > sharding.MaxShards {
			continue
		}
		t := s.types[d.Type]
		if t != nil && t.numShards < d.NumShards && (t.named || t.doubled(d)) {
			t.grow(d.NumShards)
		}
		if t == nil || t.numShards != d.NumShards || t.separator != d.KeySeparator {
			if t != nil {
				s.assigned -= t.owned(s.cfg.Self)
			}
			t = &typeMap{numShards: d.NumShards, separator: d.KeySeparator, records: newPages(d.NumShards)}
			s.types[d.Type] = t
		}
		t.projections, t.lostAt, t.changed = d.Projections, d.LostAt, m.To.Index
		if d.Workers != nil {
			t.applyWorkers(d, &workers)
			continue
		}
		for _, r := range d.Shards {
			if uint32(r.Shard) >= d.NumShards {
				continue
			}
			old := *t.records.at(uint32(r.Shard))
			granted = granted || r.Owner == s.cfg.Self && (m.Full || r.Epoch > old.Epoch)
			if old.Owner == s.cfg.Self {
				s.assigned--
			}
			if r.Owner == s.cfg.Self {
				s.assigned++
			}
			t.records.set(uint32(r.Shard), r)
			changed[d.Type] = append(changed[d.Type], r)
		}
		if t.followLayout(d) && changed[d.Type] == nil {
			changed[d.Type] = []protocol.ShardRecord{}
		}
	}
	came, gone := s.mapMembers(m)
	s.revision = m.To
	for _, c := range came {
		s.emit(ToRegion{Event: MemberCame{Member: c}})
	}
	if m.Full || len(m.Members)+len(gone) > 0 {
		s.notifyPartition()
	}
	tell := func(t sharding.TypeName) {
		if records := changed[t]; records != nil || m.Full {
			ev := MapChanged{Revision: m.To, Full: m.Full, Records: records, Layout: s.Layout(t)}
			s.emit(ToRegion{Type: t, Event: ev})
		}
	}
	for _, r := range s.cfg.Regions {
		if r.Workers == nil && !s.refuseOtherSeparator(&r) {
			tell(r.Type)
		}
	}
	for _, t := range s.followed {
		tell(t)
	}
	for _, g := range gone {
		s.emit(ToRegion{Event: MemberGone{Member: g}})
	}
	if len(workers.Changed)+len(workers.Gone) > 0 {
		workers.Revision = m.To.Index
		s.emit(workers)
	}
	s.emit(MapAdvanced{Revision: m.To})
	if slices.Contains(gone, s.cfg.Self) {
		s.register() // the lease had lapsed, and the process lives: begin again
	}
	if s.renewApplied > 0 && s.renewApplied <= s.revision.Index {
		s.renewApplied = 0
		granted = true
	}
	if granted || m.LeaseVoters > s.leaseVoters {
		s.renewSoon()
	}
	s.checkDrained()
}

// refuseOldLog takes no map any more, and so no lease. Each map that a process gets has its own registration, and is
// newer than all that the processes before it have seen. Otherwise the log has lost entries, and with them the
// knowledge of which copies are complete.
func (s *Session) refuseOldLog() {
	s.cfg.Seen = math.MaxUint64
	s.emit(RegionRefused{Refusal: protocol.Refusal{Code: protocol.RefusedOldLog, Detail: "the replicated log is " +
		"older than this node's data_dir/store, so the voters have come back with old disks: stop all nodes, and " +
		"take their state to a new cluster with drover cluster salvage"}})
}

// refuseDiverged takes no map any more. If this node leads, the old log is its own, and no other cluster remains that
// it could rejoin.
func (s *Session) refuseDiverged(r protocol.Refusal) {
	s.registered = false
	if s.leader == s.cfg.Self {
		s.refuseOldLog()
		return
	}
	s.diverged = true
	s.emit(RegionRefused{Refusal: r})
}

// assemble keeps the parts of an update, in whatever order they come, until all are there, and then gives the whole;
// nil: some are missing. What is lost is sent again: the leader sees from a renewal that this node has not applied it.
func (s *Session) assemble(m *protocol.ShardMapUpdate) *protocol.ShardMapUpdate {
	if m.Part == 0 && !m.More {
		return m
	}
	for _, other := range s.parts { // unordered: all are of one update
		if other.Term == m.Term && other.From == m.From && other.To == m.To && other.Full == m.Full {
			break
		}
		if m.Term < other.Term || m.To.Index < other.To.Index {
			return nil
		}
		s.parts = nil
		break
	}
	if s.parts == nil {
		s.parts = map[uint32]*protocol.ShardMapUpdate{}
	}
	s.parts[m.Part] = m
	var whole protocol.ShardMapUpdate // what came is shared, and not changed
	for n := range uint32(len(s.parts)) {
		p := s.parts[n]
		if p == nil || !p.More && int(n) < len(s.parts)-1 || p.More && int(n) == len(s.parts)-1 {
			return nil
		}
		types := append(whole.Types, p.Types...)
		if n == 0 {
			whole, types = *p, slices.Clone(p.Types)
		}
		whole.Types = types
	}
	s.parts = nil
	return &whole
}

// mapMembers notes members and gives those that have come and gone, in order.
func (s *Session) mapMembers(m *protocol.ShardMapUpdate) (came, gone []sharding.Member) {
	before := s.members
	if m.Full {
		s.members = make(map[sharding.Member]protocol.MemberRecord, len(m.Members))
	}
	for _, r := range m.Members {
		if _, here := before[r.Member]; !here {
			came = append(came, r.Member)
		}
		s.members[r.Member] = r
	}
	for _, g := range m.Gone {
		if _, here := before[g]; here {
			gone = append(gone, g)
		}
		delete(s.members, g)
	}
	if m.Full {
		for g := range before { // unordered: sorted below
			if _, here := s.members[g]; !here {
				gone = append(gone, g)
			}
		}
	}
	slices.SortFunc(came, protocol.CompareMembers)
	slices.SortFunc(gone, protocol.CompareMembers)
	return slices.Compact(came), slices.Compact(gone)
}

// owned counts the shards that the map gives to a member.
func (t *typeMap) owned(m sharding.Member) (n int) {
	for _, page := range t.records.pages {
		for i := range page {
			if page[i].Owner == m {
				n++
			}
		}
	}
	return n
}

// Leader returns the leader that the session follows and its term; zero: none yet.
func (s *Session) Leader() (sharding.Member, uint64) { return s.leader, s.term }

// Authority is what this node knows of the power behind the leader that it follows.
type Authority struct {
	Leader     sharding.Member // zero: none yet
	Term       uint64
	Registered bool
	// Heard is when the leader last showed that a majority of the voters stands behind it: it took office, or
	// acknowledged a renewal, for which it had to commit an entry. 0: never.
	Heard sharding.Instant
	// LeaseUntil is when the lease that this node holds, or held, ends. 0: it has held none.
	LeaseUntil sharding.Instant
	// Active is the cluster's version (see internal/protocol), as the leader told it last: nothing newer may be
	// written.
	Active uint8
	// TTL is the cluster's, as the leader told it last; 0: not yet.
	TTL time.Duration
	// Timeout is how long the leader may be silent: a lease and its margin.
	Timeout time.Duration
}

// Leads reports whether there is a leader as far as this node can tell: one that was heard from within
// Timeout.
func (a Authority) Leads(now sharding.Instant) bool {
	return !a.Leader.IsZero() && a.Heard > 0 && now <= a.Heard.Add(a.Timeout)
}

// assumedTTL is that of a leader that has not told it yet.
const assumedTTL = 5 * time.Second

// Authority returns what this node knows of the leader, and how fresh that is.
func (s *Session) Authority() Authority {
	ttl := s.ttl
	if ttl <= 0 {
		ttl = assumedTTL
	}
	return Authority{Leader: s.leader, Term: s.term, Registered: s.registered, Heard: s.heard,
		LeaseUntil: s.leaseUntil, Active: max(s.active, protocol.OldestVersion), TTL: s.ttl, Timeout: ttl + ttl/10}
}

// ClusterID returns the cluster's identity; zero before the first RegisterAck.
func (s *Session) ClusterID() sharding.Incarnation { return s.cluster }

// Registered reports whether the present leader has acknowledged this node.
func (s *Session) Registered() bool { return s.registered }

// Revision returns the map's revision; zero: no map yet.
func (s *Session) Revision() sharding.Revision { return s.revision }

// Types returns the types of the map, sorted.
func (s *Session) Types() []sharding.TypeName {
	names := make([]sharding.TypeName, 0, len(s.types))
	for t := range s.types { // unordered: sorted below
		names = append(names, t)
	}
	slices.Sort(names)
	return names
}

// NumShards returns the number of shards of a type; 0: the map does not know the type.
func (s *Session) NumShards(t sharding.TypeName) uint32 {
	if m := s.types[t]; m != nil {
		return m.numShards
	}
	return 0
}

// KeySeparator returns that of a type. It is empty if the type has none, or the map does not know it.
func (s *Session) KeySeparator(t sharding.TypeName) string {
	if m := s.types[t]; m != nil {
		return m.separator
	}
	return ""
}

// refuseOtherSeparator reports whether a region would map entities to other shards than the cluster does. The map may
// arrive before the leader's refusal, so the session refuses the region too.
func (s *Session) refuseOtherSeparator(g *protocol.RegionInfo) bool {
	m := s.types[g.Type]
	if m == nil || m.separator == g.KeySeparator {
		return false
	}
	s.emit(RegionRefused{Refusal: protocol.Refusal{
		Type: g.Type, Code: protocol.RefusedKeySeparator,
		Detail: layout.OtherSeparator(g.Type, m.separator, g.KeySeparator),
	}})
	return true
}

// Record returns the record of one shard, or of the parent of an alias; Epoch 0: it never had an owner.
func (s *Session) Record(t sharding.TypeName, id sharding.ShardID) protocol.ShardRecord {
	if m := s.types[t]; m != nil && uint32(id) < m.numShards {
		if m.layout != nil {
			id = m.layout.Serving(id)
		}
		return *m.records.at(uint32(id))
	}
	return protocol.ShardRecord{}
}

// Map goes through the shards of a type that have, or had, an owner, by number.
func (s *Session) Map(t sharding.TypeName) iter.Seq[protocol.ShardRecord] {
	return func(yield func(protocol.ShardRecord) bool) {
		m := s.types[t]
		if m == nil {
			return
		}
		for _, page := range m.records.pages {
			for i := range page {
				if page[i].Epoch > 0 && !yield(page[i]) {
					return
				}
			}
		}
	}
}

// Snapshot returns the records of all shards of a type as they are now, or nil if the map does not know the type. Any
// goroutine may read them.
func (s *Session) Snapshot(t sharding.TypeName) Records {
	if m := s.types[t]; m != nil {
		return m.records.lend()
	}
	return nil
}

// Members returns the registered members, in order.
func (s *Session) Members() []protocol.MemberRecord {
	all := make([]protocol.MemberRecord, 0, len(s.members))
	for _, r := range s.members { // unordered: sorted below
		all = append(all, r)
	}
	slices.SortFunc(all, func(a, b protocol.MemberRecord) int { return protocol.CompareMembers(a.Member, b.Member) })
	return all
}
