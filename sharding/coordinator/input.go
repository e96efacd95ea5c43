package coordinator

import (
	"github.com/droverhq/drover/internal/cluster/scheduler"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// Input builds what a strategy sees: all that is known of nodes, shards, loads and
// limits. A node name stands for its newest incarnation; shards of an earlier one that
// has not lapsed yet are shown on the same node, and busy. members is by node index.
func (v *view) Input(candidates []sharding.Member, held func(uint32) bool) (
	in *pluginapi.Snapshot, members []sharding.Member,
) {
	m, s, t := v.m, v.m.state, v.t
	m.charge(len(t.owner), costOfInput)
	in = &pluginapi.Snapshot{
		Type: string(t.name), Revision: s.revision.Index, Now: uint64(max(s.now, 0)),
		Owners: make([]uint32, t.numShards), Config: t.strategy.spec.Config,
	}
	index := make([]uint32, len(s.slots)) // node index by slot
	current := make([]bool, len(s.slots)) // slot is the newest of its name
	for i := range index {
		index[i] = pluginapi.NoOwner
	}
	var all []int // shards of all types, by node index
	for _, n := range s.members() {
		who := s.slots[n].member
		newest := s.newest(who.Node)
		current[n] = newest == n
		if last := len(members) - 1; last < 0 || members[last].Node != who.Node {
			members = append(members, s.slots[newest].member)
			in.Nodes = append(in.Nodes, v.showNode(s.slots[newest].member))
			all = append(all, m.schedulers.Incoming(who.Node))
		}
		index[n] = uint32(len(members) - 1)
		all[index[n]] += s.slots[n].shards
		if len(candidates) > 0 && candidates[0] == who {
			candidates = candidates[1:]
			in.Candidates = append(in.Candidates, len(members)-1)
		}
	}
	for i, n := range all {
		in.Nodes[i].Load.Shards = pluginapi.Known(uint64(max(n, 0)))
	}
	handed := t.handed()
	for i, o := range t.owner {
		in.Owners[i] = index[o] // slot 0 has no index: no owner
		if o == 0 || current[o] && !busy(t.state[i], handed.Has(uint32(i))) && t.target[i] == 0 {
			continue
		}
		b := pluginapi.Busy{Shard: uint32(i), Target: pluginapi.NoTarget}
		if target := index[t.target[i]]; target != pluginapi.NoOwner {
			b.Target = int(target)
		}
		in.Busy = append(in.Busy, b)
	}
	v.showPins(in, index, held)
	v.showStandbys(in, index)
	v.showLoads(in, members, index)
	return in, members
}

// showPins shows which shards stay where they are: those that an operator has pinned, those that a forbidden node
// keeps, and those whose state cannot move at present. The latter wait where their node is away.
func (v *view) showPins(in *pluginapi.Snapshot, index []uint32, held func(uint32) bool) {
	m, t := v.m, v.t
	if !t.keepsState() && !t.isDoubling() && len(t.parsed.Require) == 0 {
		for _, i := range sortedKeys(t.pins) {
			if n := pinnedNode(in, i, t.pins[i]); n != pluginapi.NoTarget {
				in.Pinned = append(in.Pinned, pluginapi.Pin{Shard: i, Node: n})
			}
		}
		return
	}
	var kept scheduler.ShardSet // slots
	for _, n := range m.state.members() {
		if v.Node(n).Keeps() {
			kept.Add(n)
		}
	}
	for i := range t.numShards {
		n := pluginapi.NoTarget
		if pin := m.state.pin(t, i); pin != "" {
			n = pinnedNode(in, i, pin)
		}
		if t.inSplit(i) && index[t.owner[i]] != pluginapi.NoOwner &&
			(m.state.obstacleAt(t, t.owner[i]) == "" || v.SplitDelay(i) != 0) {
			n = int(index[t.owner[i]])
		}
		if kept.Has(t.owner[i]) && n == pluginapi.NoTarget && !t.inherited(i) {
			n = int(index[t.owner[i]])
		}
		if t.storeOf(i) != 0 && (t.owner[i] == 0 || !m.state.hasCopies() || held(i)) {
			if n = pluginapi.NoTarget; index[t.owner[i]] != pluginapi.NoOwner {
				n = int(index[t.owner[i]])
			} else {
				in.Waiting = append(in.Waiting, i)
			}
		}
		if n != pluginapi.NoTarget {
			in.Pinned = append(in.Pinned, pluginapi.Pin{Shard: i, Node: n})
		}
	}
}

// pinnedNode returns the node of a pin. While that is absent, the pin holds the shard on its owner, if it has one.
func pinnedNode(in *pluginapi.Snapshot, shard uint32, pin sharding.NodeID) int {
	if n := in.NodeIndex(string(pin)); n != pluginapi.NoTarget {
		return n
	}
	return in.OwnerOf(shard)
}

// handed is the set of the shards in t.handovers, for who goes through all
// shards: looking each up in a map takes longer than all else.
func (t *typeState) handed() scheduler.ShardSet {
	if len(t.handovers) == 0 {
		return nil
	}
	s := make(scheduler.ShardSet, (t.numShards+63)/64)
	for i := range t.handovers { // unordered: into a set
		s.Add(i)
	}
	return s
}

// showNode describes a member from its registration, Serf's view and its last load report.
func (v *view) showNode(who sharding.Member) pluginapi.Node {
	m := v.m
	_, reg := m.state.registered(who)
	p, seen := m.peers[who], m.seen[who]
	n := pluginapi.Node{
		Name: string(who.Node), Addr: reg.info.Address, Incarnation: who.Incarnation.String(), State: pluginapi.StateUp,
		Roles: reg.info.Roles, Version: reg.info.Version, Weight: reg.info.Capacity, Zone: reg.info.Zone,
		Coord: seen.coord,
	}
	if n.Weight == 0 {
		n.Weight = 100
	}
	for key, value := range reg.info.Tags { // unordered: SortTags follows
		n.Tags = append(n.Tags, pluginapi.Tag{Key: key, Value: value})
	}
	pluginapi.SortTags(n.Tags)
	switch {
	case v.NodeOf(who).Drains:
		n.State = pluginapi.StateDraining
	case p == nil || p.dropping || seen.status == MemberLeft:
		n.State = pluginapi.StateLeaving
	case seen.status == MemberFailed || seen.status == MemberSuspect:
		n.State = pluginapi.StateUnreachable
	case m.at < p.settleAt:
		n.State = pluginapi.StateJoining
	}
	if p != nil && p.load != nil {
		l := p.load
		n.Load = pluginapi.NodeLoad{
			CPU:      figure(l.CPU),
			Mem:      figure(l.Mem),
			Entities: figure(l.Entities),
			Rate:     figure(l.Rate),
			Depth:    figure(l.Depth),
			Disk:     figure(l.Disk),
			DiskFree: figure(l.DiskFree),
		}
	}
	return n
}

func figure(v *uint64) pluginapi.Figure {
	if v == nil {
		return pluginapi.Figure{}
	}
	return pluginapi.Known(*v)
}
