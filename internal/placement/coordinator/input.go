package coordinator

import (
	"slices"

	"github.com/droverhq/drover/internal/placement/metadata"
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
	m.charge(int(t.NumShards()), costOfInput)
	in = &pluginapi.Snapshot{
		Type: string(t.Name()), Revision: s.Revision().Index, Now: uint64(max(s.Now(), 0)),
		Owners: make([]uint32, t.NumShards()), Config: t.StrategySpec().Config,
	}
	in.Stoppable = t.HasWorkers() && !t.AnyPrepares()
	if t.HasWorkers() && t.WorkerSettings().MaxShards < t.NumShards() {
		in.MaxShards = uint64(t.WorkerSettings().MaxShards)
	}
	index := make([]uint32, s.NumSlots()) // node index by slot
	current := make([]bool, s.NumSlots()) // slot is the newest of its name
	for i := range index {
		index[i] = pluginapi.NoOwner
	}
	var all []int // shards of all types, by node index
	slots := t.Slots()
	in.Nodes, members = slices.Grow(in.Nodes, len(slots)), slices.Grow(members, len(slots))
	for k, n := range slots {
		who := s.MemberAt(n)
		if last := len(members) - 1; last < 0 || members[last].Node != who.Node {
			newest := n
			if k+1 < len(slots) && s.MemberAt(slots[k+1]).Node == who.Node {
				newest = t.Newest(who.Node)
			}
			current[newest] = true
			members = append(members, s.MemberAt(newest))
			in.Nodes = append(in.Nodes, v.showNode(newest))
			all = append(all, 0)
			if !t.HasWorkers() {
				all[last+1] = m.schedulers.Incoming(who.Node)
			}
		}
		index[n] = uint32(len(members) - 1)
		all[index[n]] += s.ShardCount(n)
		if len(candidates) > 0 && candidates[0] == who {
			candidates = candidates[1:]
			in.Candidates = append(in.Candidates, len(members)-1)
		}
	}
	for i, n := range all {
		in.Nodes[i].Load.Shards = pluginapi.Known(uint64(max(n, 0)))
	}
	handed := t.HandedOver()
	for i, o := range t.Owners() {
		in.Owners[i] = index[o] // slot 0 has no index: no owner
		if o == 0 || current[o] && !metadata.InTransit(t.State(uint32(i)), handed.Has(uint32(i))) &&
			t.Target(uint32(i)) == 0 {
			continue
		}
		b := pluginapi.Busy{Shard: uint32(i), Target: pluginapi.NoTarget}
		if target := index[t.Target(uint32(i))]; target != pluginapi.NoOwner {
			b.Target = int(target)
		}
		in.Busy = append(in.Busy, b)
	}
	v.showPins(in, index, held)
	v.showStandbys(in, index)
	copying := func(other *metadata.Type) []uint32 {
		if r := m.runs[other.Name()]; r != nil {
			return r.scheduler.Copying()
		}
		return nil
	}
	m.charge(m.loads.Fill(in, t, members, index, copying, v.r.policy().LargestLimit), costOfInput)
	return in, members
}

// showPins shows which shards stay where they are: those that an operator has pinned, those that a forbidden node
// keeps, and those whose state cannot move at present. The latter wait where their node is away.
func (v *view) showPins(in *pluginapi.Snapshot, index []uint32, held func(uint32) bool) {
	t := v.t
	if !t.HasReplicas() && !t.IsDoubling() && !t.HasRequire() && (!t.Named() || len(t.Pinned()) == 0) {
		for _, i := range t.Pinned() {
			if n := pinnedNode(in, i, t.RequestedPin(i)); n != pluginapi.NoTarget {
				in.Pinned = append(in.Pinned, pluginapi.Pin{Shard: i, Node: n})
			}
		}
		return
	}
	var kept metadata.ShardSet // slots
	for _, n := range t.Slots() {
		if v.t.Node(n).Keeps() {
			kept.Add(n)
		}
	}
	for i := range t.NumShards() {
		n := pluginapi.NoTarget
		if pin := t.Pin(i); pin != "" {
			n = pinnedNode(in, i, pin)
		}
		if t.InSplit(i) && index[t.Owner(i)] != pluginapi.NoOwner &&
			(t.SplitObstacleAt(t.Owner(i)) == "" || v.SplitDelay(i) != 0) {
			n = int(index[t.Owner(i)])
		}
		if kept.Has(t.Owner(i)) && n == pluginapi.NoTarget && !t.Inherited(i) {
			n = int(index[t.Owner(i)])
		}
		if t.StoreOf(i) != 0 && (t.Owner(i) == 0 || held(i)) {
			if n = pluginapi.NoTarget; index[t.Owner(i)] != pluginapi.NoOwner {
				n = int(index[t.Owner(i)])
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

// showNode describes a member from its registration, Serf's view and its last load report.
func (v *view) showNode(slot uint32) pluginapi.Node {
	m := v.m
	who, reg := m.state.MemberAt(slot), m.state.Registration(slot)
	p, seen := m.peers[who], m.seen[who]
	n := pluginapi.Node{
		Name: string(who.Node), Addr: reg.Info.Address, Incarnation: who.Incarnation.String(), State: pluginapi.StateUp,
		Roles: reg.Info.Roles, Version: reg.Info.Version, Weight: reg.Info.Capacity, Zone: reg.Info.Zone,
		Coord: seen.coord,
	}
	if n.Weight == 0 {
		n.Weight = 100
	}
	for key, value := range reg.Info.Tags { // unordered: SortTags follows
		n.Tags = append(n.Tags, pluginapi.Tag{Key: key, Value: value})
	}
	pluginapi.SortTags(n.Tags)
	f := m.fleetOf(v.t)
	switch {
	case v.t.Node(slot).Drains:
		n.State = pluginapi.StateDraining
	case f != nil:
		n.Addr = reg.Info.HTTP
		if f.Overdue(who) {
			n.State = pluginapi.StateUnreachable
		}
	case p == nil || p.dropping || seen.status == MemberLeft:
		n.State = pluginapi.StateLeaving
	case seen.status == MemberFailed || seen.status == MemberSuspect:
		n.State = pluginapi.StateUnreachable
	case m.at < p.settleAt:
		n.State = pluginapi.StateJoining
	}
	if l := m.loads.Node(who); l != nil {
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
