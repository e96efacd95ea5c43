package metadata

import (
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/sharding"
)

// ClusterID is the cluster's UUID; false before CreateCluster.
func (s *State) ClusterID() (sharding.Incarnation, bool) { return s.clusterID, s.created }

// Label is the cluster's name for people.
func (s *State) Label() string { return s.label }

// Index is the raft index of the last entry applied.
func (s *State) Index() uint64 { return s.index }

// Now is the logical time, in ms since 1970.
func (s *State) Now() int64 { return s.now }

// Revision is that of the shard map.
func (s *State) Revision() sharding.Revision { return s.revision }

// Settings are the cluster-wide times.
func (s *State) Settings() protocol.Settings { return s.settings }

// LongestTTL is the longest lease TTL of which a lease may still run, in ms.
func (s *State) LongestTTL() int64 { return s.longestTTL }

// Paused reports whether rebalancing is paused.
func (s *State) Paused() bool { return s.paused }

// Servers lists the known raft servers, by UUID.
func (s *State) Servers() []protocol.PutServer { return slices.Clone(s.servers) }

// Types lists the types, sorted.
func (s *State) Types() []sharding.TypeName {
	out := make([]sharding.TypeName, len(s.types))
	for i, t := range s.types {
		out[i] = t.name
	}
	return out
}

// Members lists the registered members, sorted.
func (s *State) Members() []protocol.MemberRecord {
	var out []protocol.MemberRecord
	for _, n := range s.Slots() {
		out = append(out, s.memberRecord(n))
	}
	return out
}

// Member returns one registered member.
func (s *State) Member(m sharding.Member) (protocol.MemberRecord, bool) {
	n, r := s.Registered(m)
	if r == nil {
		return protocol.MemberRecord{}, false
	}
	return s.memberRecord(n), true
}

// NumShards is the type's number of shards; false for a type that nobody has registered.
func (s *State) NumShards(t sharding.TypeName) (uint32, bool) {
	if ts := s.Type(t); ts != nil {
		return ts.numShards, true
	}
	return 0, false
}

// KeySeparator returns that of a type, or "".
func (s *State) KeySeparator(t sharding.TypeName) string {
	if ts := s.Type(t); ts != nil {
		return ts.separator
	}
	return ""
}

// Shard returns one shard's record; false where there is no such shard.
func (s *State) Shard(t sharding.TypeName, id sharding.ShardID) (protocol.ShardRecord, bool) {
	ts := s.Type(t)
	if ts == nil || uint32(id) >= ts.numShards {
		return protocol.ShardRecord{}, false
	}
	return ts.Record(uint32(id)), true
}

// Shards returns all records of a type, by shard; nil for an unknown type.
func (s *State) Shards(t sharding.TypeName) []protocol.ShardRecord {
	ts := s.Type(t)
	if ts == nil {
		return nil
	}
	out := make([]protocol.ShardRecord, ts.numShards)
	for i := range out {
		out[i] = ts.Record(uint32(i))
	}
	return out
}

// Explanation says why a shard is where it is.
type Explanation struct {
	Record   protocol.ShardRecord
	Decision protocol.Decision // the last one about this shard; zero where it never had any
	Index    uint64            // of the log entry that carried the decision
	Reason   string            // what the decision said of this shard alone
	Pin      sharding.NodeID
}

// Explain returns the last decision about a shard; false where there is no such shard.
func (s *State) Explain(t sharding.TypeName, id sharding.ShardID) (Explanation, bool) {
	rec, ok := s.Shard(t, id)
	if !ok {
		return Explanation{}, false
	}
	ts, i := s.Type(t), uint32(id)
	index := ts.decided[i] &^ (keyAborted | keyStandby | keyEdited)
	e := Explanation{Record: rec, Index: index, Reason: ts.reasons[i], Pin: ts.pins[i]}
	if d := ts.decisions[ts.decided[i]]; d != nil {
		e.Decision = d.Decision
	}
	return e, true
}

// Pins lists the pinned shards of a type, sorted.
func (s *State) Pins(t sharding.TypeName) []protocol.PinShard {
	ts := s.Type(t)
	if ts == nil {
		return nil
	}
	var out []protocol.PinShard
	for _, i := range sortedKeys(ts.pins) {
		out = append(out, protocol.PinShard{Type: t, Shard: sharding.ShardID(i), Node: ts.pins[i]})
	}
	return out
}

// Backups returns the latest outcomes of scheduled backups.
func (s *State) Backups() Backups {
	b := s.backups
	if b.Lineage != nil {
		b.Lineage = new(*b.Lineage)
		b.Lineage.Timelines = slices.Clone(b.Lineage.Timelines)
	}
	return b
}

// BackupsOf is Backups for the schedule with some protocol.BackupRecord.Types.
func (s *State) BackupsOf(types string) Backups {
	all := s.Backups()
	var b Backups
	if stored := s.outcomesOf(types); stored != nil && stored.isOf(types) {
		b = *stored
	}
	b.Lineage, b.BeforeRestore = all.Lineage, all.BeforeRestore // all schedules share one numbering
	return b
}

// BackupLocations returns where each schedule, even a removed one, has had its latest success. They are sorted.
func (s *State) BackupLocations() []string {
	all := []string{s.backups.Success.Location}
	for _, t := range s.types {
		all = append(all, t.backups.Success.Location)
	}
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), func(to string) bool { return to == "" })
}

// LastBackup returns the latest success of any schedule, or zero.
func (s *State) LastBackup() protocol.BackupRecord {
	last := s.backups.Success
	for _, t := range s.types {
		if t.backups.Success.Ended > last.Ended {
			last = t.backups.Success
		}
	}
	return last
}

// BackupNodes returns the members that match the require of every stored type in a backup, coordinators first.
// restricted reports whether any of those types has a require.
func (s *State) BackupNodes(has func(sharding.TypeName) bool) (permitted []sharding.Member, restricted bool) {
	ruled := slices.DeleteFunc(slices.Clone(s.types), func(t *Type) bool {
		return t.persistence == "" || len(t.parsed.Require) == 0 || !has(t.name)
	})
	var others []sharding.Member
	for _, n := range s.Slots() {
		at := &s.slots[n]
		forbids := func(t *Type) bool { return !t.parsed.Permits(s.labelsOf(n)) }
		switch {
		case s.Newest(at.member.Node) != n || slices.ContainsFunc(ruled, forbids):
		case at.reg.Info.Server.IsZero():
			others = append(others, at.member)
		default:
			permitted = append(permitted, at.member)
		}
	}
	return append(permitted, others...), len(ruled) > 0
}

// ReplicasWanted returns how many replicas each shard of a type should have, or 0 if its state is not on the nodes.
func (s *State) ReplicasWanted(name sharding.TypeName) int {
	if t := s.Type(name); t != nil && t.HasReplicas() {
		return t.StandbysWanted() + 1
	}
	return 0
}

// CheckDrains returns why several distinct nodes cannot drain together. The Code is empty if they can. A DrainNode is
// checked only against the drains that have committed, so a caller that submits several at once calls this first.
func (s *State) CheckDrains(nodes []sharding.NodeID) Result {
	for _, node := range nodes {
		if s.Newest(node) == 0 {
			return refuse(CodeUnknownNode, "no node %q is registered", node)
		}
		if r := s.CheckDrain(s.Newest(node)); r.Code != "" {
			return r
		}
	}
	for _, t := range s.types {
		hosts := t.hostsOf(0)
		left, least := hosts, int(t.minimum.ofNewShard())
		for _, node := range nodes {
			left -= hosts - t.hostsOf(s.Newest(node))
		}
		if least > 1 && left < min(least, hosts) {
			return refuse(CodeConflict, "draining %s would leave %s with %s, and its min_replicas is %d: add a "+
				"node first, or lower min_replicas with drover cluster set", Count(len(nodes), "node"), t.name,
				Count(left, "host"), least)
		}
	}
	return Result{}
}

// Drops returns all tombstones, sorted by name.
func (s *State) Drops() []protocol.Drop { return slices.Clone(s.drops) }

// Held reports whether the cluster has paused its workers, effects, alarms, feeds and scheduled backups.
func (s *State) Held() bool { return s.held }

// LostAt returns protocol.TypeDelta.LostAt of a type.
func (s *State) LostAt(name sharding.TypeName) uint64 {
	if t := s.Type(name); t != nil {
		return t.lostAt
	}
	return 0
}

// MinReplicas returns min_replicas of a type, and the minimum that a new shard gets. The latter is lower until the
// cluster has had that many hosts.
func (s *State) MinReplicas(name sharding.TypeName) (value, ofNewShard int) {
	t := s.Type(name)
	if t == nil {
		return 1, 1
	}
	return int(t.minimum.value()), int(t.minimum.ofNewShard())
}

// LastTerm is the term of the last entry applied.
func (s *State) LastTerm() uint64 { return s.term }

// Projections returns the indexes and feeds of a type. The caller must not change them.
func (s *State) Projections(name sharding.TypeName) protocol.Projections {
	if t := s.Type(name); t != nil {
		return t.projections
	}
	return protocol.Projections{}
}

// Layout says which shard serves each entity of a type. It is nil for an unknown type.
func (s *State) Layout(name sharding.TypeName) *layout.Layout {
	t := s.Type(name)
	switch {
	case t == nil:
		return nil
	case !t.IsDoubling():
		return layout.NewLayout(t.Initial(), t.numShards, t.separator, nil)
	}
	return layout.NewLayout(t.Initial(), t.numShards, t.separator,
		func(i sharding.ShardID) bool { return t.IsAlias(uint32(i)) })
}

// Restoring returns the latest restore of a backup.
func (s *State) Restoring() protocol.Restore { return s.restoring }

// Persistence says where the entities of a type keep their state. It is empty if they keep it in memory.
func (s *State) Persistence(name sharding.TypeName) string {
	if t := s.Type(name); t != nil {
		return t.persistence
	}
	return ""
}

// Service returns the record of a service type. It is zero if the type's code was never changed.
func (s *State) Service(name sharding.TypeName) protocol.ServiceRecord {
	if t := s.Type(name); t != nil {
		return cloneService(t.service)
	}
	return protocol.ServiceRecord{}
}

// LeaseVoters returns the processes that grant short leases. The caller must not change them.
func (s *State) LeaseVoters() protocol.LeaseVoters { return s.leaseVoters }

// IsTypeUser reports whether the record of some type names the node.
func (s *State) IsTypeUser(node sharding.NodeID) bool {
	return slices.ContainsFunc(s.types, func(t *Type) bool { return slices.Contains(t.usage.Nodes, node) })
}

// Version is the active version.
func (s *State) Version() uint8 { return s.version }

// Activated is when the active version was activated, in ms since 1970; 0: it is the first.
func (s *State) Activated() int64 { return s.activated }

// Next is the newest version that everybody reads, if it is not active yet; else the one after the active one, if
// anybody reads it; else 0. Who is merely silent has said what it reads.
func (s *State) Next(servers []sharding.Incarnation, seen Outlook) uint8 {
	if !s.created { // the entry that creates the cluster names its first version
		return 0
	}
	seen.Silent = nil
	newest := protocol.Newest
	for _, n := range s.Slots() {
		newest = max(newest, s.slots[n].reg.Info.MaxWire)
	}
	for v := newest; v > s.version; v-- {
		if v == s.version+1 || len(s.Behind(v, servers, seen)) == 0 {
			return v
		}
	}
	return 0
}

// Created reports whether CreateCluster has been applied.
func (s *State) Created() bool { return s.created }

// BaseEpoch returns the epoch above which all new grants lie.
func (s *State) BaseEpoch() sharding.Epoch { return s.baseEpoch }

// LeaseTTL returns the duration of a new lease.
func (s *State) LeaseTTL() time.Duration {
	return time.Duration(s.settings.LeaseTTL) * time.Millisecond
}

// AllTypes returns the types, sorted by name.
func (s *State) AllTypes() []*Type { return s.types }

// NumSlots returns the highest slot plus one.
func (s *State) NumSlots() int { return len(s.slots) }

// SlotOf returns the slot of a member, or 0.
func (s *State) SlotOf(m sharding.Member) uint32 { return s.lookup[m] }

// MemberAt returns the member in a slot. It may no longer be registered.
func (s *State) MemberAt(slot uint32) sharding.Member { return s.slots[slot].member }

// Registration returns that of the member in a slot, or nil.
func (s *State) Registration(slot uint32) *Registration { return s.slots[slot].reg }

// ShardCount returns how many shards of all types a member owns or is about to.
func (s *State) ShardCount(slot uint32) int { return s.slots[slot].shards }

// PersistentDrains returns the nodes that drain again after a restart, sorted.
func (s *State) PersistentDrains() []sharding.NodeID { return s.drained }

// Stores returns all stores. The first has the number 1.
func (s *State) Stores() []Store { return s.stores }

// Store returns the store with a number, which must not be 0.
func (s *State) Store(number uint32) *Store { return &s.stores[number-1] }

// LeftSince reports whether a node has left the cluster at a log index or later, and has not come back.
func (s *State) LeftSince(index uint64) bool {
	for i := len(s.gone) - 1; i >= 0 && s.gone[i].Index >= index; i-- {
		if s.Newest(s.gone[i].Member.Node) == 0 {
			return true
		}
	}
	return false
}

// Capture copies the state, and returns a function that encodes the copy as a snapshot without the reasons for past
// moves, and without the data of names. That function does the slow part, and may run on any goroutine.
func (s *State) Capture() func() ([]byte, error) {
	// Replica sets, decisions and names take longest to encode. They are never changed, so they can be shared.
	light, shared := *s, make([]Type, len(s.types))
	light.types = nil
	for k, t := range s.types {
		shared[k].copies, shared[k].decisions = slices.Clone(t.copies), maps.Clone(t.decisions)
		columns := *t
		shared[k].items = slices.Clone(t.items)
		columns.copies, columns.decisions, columns.reasons, columns.items = nil, nil, nil, nil
		light.types = append(light.types, &columns)
	}
	partial, err := light.Snapshot()
	return func() ([]byte, error) {
		if err != nil {
			return nil, err
		}
		whole := NewState(Mutations{})
		if err := whole.Restore(partial); err != nil {
			return nil, err
		}
		for k, t := range whole.types {
			t.copies, t.decisions = shared[k].copies, shared[k].decisions
			for i, it := range shared[k].items {
				if it != nil {
					t.items[i] = new(*it)
					t.items[i].Data = nil
				}
			}
		}
		return whole.Snapshot()
	}
}
