package model

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/load"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// Each round costs time in proportion to the nodes and the shards. So a large cluster is rehearsed on a small copy of
// one type. The copy has a sample of the type's hosts, with their names, labels and reports. Each of its shards merges
// several that have the same owner, and carries their sum. So the hosts are as even or uneven as the real ones, and a
// hot shard stays hot. One further shard on each host stands for the load of all other types.
//
// Workers become nodes without state in the copy. A strategy sees no difference, and the limits of a worker type, which
// would only delay it, are gone. Of a named type, the copy has one class: its workers, its names, and the names of
// other classes on those workers, which stay pinned.

// The size of a copy.
const (
	scaledNodes  = 24
	scaledShards = 384
)

// otherTypes is the name of the type that stands for the others. No real one can have it.
const otherTypes sharding.TypeName = "\x00"

// ScaleDown returns a small copy of the cluster, or nil if no host has a shard. seen is the strategy's input.
func (m *Model) ScaleDown(name sharding.TypeName, seen *pluginapi.Snapshot) (*coordinator.Capture, error) {
	in, named := new(*seen), m.NamedType(name) != nil
	in.Pinned = filter(in.Pinned, func(p pluginapi.Pin) bool { // the host's own holds, as for a split, are temporary
		if named {
			return true
		}
		x, _ := m.State.Explain(name, sharding.ShardID(p.Shard))
		return x.Pin != ""
	})
	if !named {
		in.Waiting = nil
	}
	hosts := m.sampleHosts(name, in)
	groups := mergeShards(in, hosts)
	if len(hosts) == 0 || len(groups) == 0 {
		return nil, nil
	}
	active, _ := m.State.Strategy(name)
	own := TypeSpec{
		Name: name, Strategy: active.Spec, Standbys: max(m.Types[name].Replicas-1, 0),
		Load: mergeLoads(in, groups),
	}
	m.State.FiledRules(name, func(_ sharding.NodeID, g *protocol.RegionInfo) {
		if g.Hosts {
			own.Like = g
		}
	})
	ofWorkers := m.Types[name].Workers
	if ofWorkers {
		own.Like = &protocol.RegionInfo{Place: "eager"}
	}
	for _, group := range groups {
		own.Replicas = append(own.Replicas, replicasOf(in, group[0], hosts))
	}
	c := Spec{Types: []TypeSpec{own}, Wall: m.startWall}
	originals := map[string]*Node{}
	for _, n := range m.Accepting(name) {
		originals[string(n.Member.Node)] = n
	}
	for _, k := range hosts {
		n := originals[in.Nodes[k].Name]
		spec := NodeSpec{Name: n.Member.Node, Info: n.Info, Coord: n.coord}
		spec.Info.Address = in.Nodes[k].Addr
		c.Nodes = append(c.Nodes, spec)
	}
	if len(m.Types) > 1 && !ofWorkers {
		c.Types = append(c.Types, otherLoad(in, hosts))
	}
	small, err := New(m.ctx, c, passive{})
	if err != nil {
		return nil, err
	}
	small.copyRules(m, name, in, groups)
	usage := small.Usage()
	for _, n := range small.Hosts() {
		original := originals[string(n.Member.Node)]
		n.Report, n.Reported = original.Report, *usage[n]
	}
	captured, err := small.Capture()
	return captured, cmp.Or(small.Err, err)
}

// sampleHosts returns up to scaledNodes hosts, as sorted indices into the input. It takes turns among the kinds of
// hosts, so that a rare zone, role or tag is in the sample too.
func (m *Model) sampleHosts(name sharding.TypeName, in *pluginapi.Snapshot) (hosts []int) {
	for _, n := range m.Accepting(name) {
		k := in.NodeIndex(string(n.Member.Node))
		if m.NamedType(name) == nil || in.IsCandidate(k) {
			hosts = append(hosts, k)
		}
	}
	slices.SortFunc(hosts, func(a, b int) int { // a shuffle, in case each host is of its own kind
		x, y := incarnationOf(in.Nodes[a].Name), incarnationOf(in.Nodes[b].Name)
		return bytes.Compare(x[:], y[:])
	})
	owns := map[uint32]bool{}
	for _, owner := range in.Owners {
		owns[owner] = true
	}
	takeTurns(hosts, func(k int) string { return fmt.Sprint(in.Nodes[k].Weight, in.Nodes[k].Tags) })
	takeTurns(hosts, func(k int) string { return fmt.Sprint(in.Nodes[k].Zone, in.Nodes[k].Roles, owns[uint32(k)]) })
	return slices.Compact(slices.Sorted(slices.Values(hosts[:min(len(hosts), scaledNodes)])))
}

// takeTurns moves the first host of each kind to the front, followed by the second of each, and so on.
func takeTurns(hosts []int, kindOf func(host int) string) {
	seen, turn := map[string]int{}, map[int]int{}
	for _, k := range hosts {
		kind := kindOf(k)
		turn[k] = seen[kind]
		seen[kind]++
	}
	slices.SortStableFunc(hosts, func(a, b int) int { return turn[a] - turn[b] })
}

// mergeShards divides the shards of some hosts into about scaledShards groups. The shards of a group have the same
// owner, and are all pinned or none. A few shards without an owner are added, for allocations, unless they are waiting.
func mergeShards(in *pluginapi.Snapshot, hosts []int) (groups [][]uint32) {
	lists, total := make([][]uint32, 2*len(hosts)), 0
	held := pinnedOrWaiting(in)
	for i, owner := range in.Owners {
		shard := uint32(i)
		k, sampled := slices.BinarySearch(hosts, in.OwnerOf(shard))
		if held[shard] {
			k += len(hosts)
		}
		if sampled {
			lists[k], total = append(lists[k], shard), total+1
		} else if owner == pluginapi.NoOwner && !held[shard] && len(groups) < len(hosts) {
			groups = append(groups, []uint32{shard})
		}
	}
	total = max(total, scaledShards)
	for _, list := range lists {
		count := min(max((len(list)*scaledShards+total/2)/total, 1), len(list))
		for g := range count {
			groups = append(groups, list[g*len(list)/count:(g+1)*len(list)/count])
		}
	}
	slices.SortFunc(groups, func(a, b []uint32) int { return cmp.Compare(a[0], b[0]) })
	return groups
}

func pinnedOrWaiting(in *pluginapi.Snapshot) []bool {
	held := make([]bool, len(in.Owners))
	for _, p := range in.Pinned {
		held[p.Shard] = in.Owners[p.Shard] != pluginapi.NoOwner
	}
	for _, shard := range in.Waiting {
		held[shard] = true
	}
	return held
}

// replicasOf returns the owner of a shard, and those of its standbys that are on some hosts.
func replicasOf(in *pluginapi.Snapshot, shard uint32, hosts []int) (nodes []sharding.NodeID) {
	for _, column := range [...][]uint32{in.Owners, in.Standby, in.Standby2} {
		if column != nil && in.Owners[shard] != pluginapi.NoOwner && slices.Contains(hosts, int(column[shard])) {
			nodes = append(nodes, sharding.NodeID(in.Nodes[column[shard]].Name))
		}
	}
	return nodes
}

func otherLoad(in *pluginapi.Snapshot, hosts []int) TypeSpec {
	t := TypeSpec{Name: otherTypes}
	for _, k := range hosts {
		n, l := &in.Nodes[k], &t.Load
		t.Replicas = append(t.Replicas, []sharding.NodeID{sharding.NodeID(n.Name)})
		l.RateSlow = append(l.RateSlow, uint32(min(n.Load.OtherRate.Or(0), math.MaxUint32-1)))
		l.Work = append(l.Work, uint32(min(n.Load.OtherWork.Or(0), math.MaxUint32-1)))
		l.Bytes, l.RateFast = append(l.Bytes, n.Load.OtherBytes.Or(0)), l.RateSlow
	}
	return t
}

// copyRules gives a copy the rules and the pins of a type. A follower's shards are pinned, since another type places
// them.
func (m *Model) copyRules(from *Model, name sharding.TypeName, in *pluginapi.Snapshot, groups [][]uint32) {
	rules := from.State.Rules(name)
	if require := cmp.Or(rules.Require, rules.InheritedRequire); require != "" {
		m.SetRule(name, protocol.RuleRequire, require)
	}
	if len(rules.Prefer) > 0 {
		m.SetRule(name, protocol.RulePrefer, rules.Prefer...)
	}
	follows := rules.Colocation.Leading != "" && rules.Colocation.Inactive == ""
	for i, group := range groups {
		owner := in.OwnerOf(group[0])
		if owner != pluginapi.NoTarget && (follows || in.PinnedTo(group[0]) != pluginapi.NoTarget) {
			m.Pin(name, uint32(i), sharding.NodeID(in.Nodes[owner].Name))
		}
	}
}

// mergeLoads returns the sums of some groups of shards. A group is as old as its first shard. Its metric is unknown if
// that of any shard with an owner is.
func mergeLoads(in *pluginapi.Snapshot, groups [][]uint32) pluginapi.ShardLoads {
	l := &in.Load
	merged := pluginapi.ShardLoads{
		Entities: sums(l.Entities, groups), Rate: sums(l.Rate, groups), RateFast: sums(l.RateFast, groups),
		RateSlow: sums(l.RateSlow, groups), Work: sums(l.Work, groups), Read: sums(l.Read, groups),
		Write: sums(l.Write, groups), Bytes: sums(l.Bytes, groups),
	}
	for _, group := range groups {
		merged.Age = append(merged.Age, figureOf(l.Age, int(group[0])))
	}
	for _, metric := range l.Metrics {
		figures, values := load.FiguresOf(&metric), make([]protocol.Figure, len(groups))
		for g, group := range groups {
			for _, shard := range group {
				if figures[shard] != protocol.NoFigure {
					values[g] = values[g].Plus(figures[shard])
				} else if in.Owners[shard] != pluginapi.NoOwner {
					values[g] = protocol.NoFigure
					break
				}
			}
		}
		merged.Metrics = append(merged.Metrics, load.ShardMetric(metric.Name, values))
	}
	return merged
}

func sums[T uint32 | uint64](column []T, groups [][]uint32) []T {
	out := make([]T, len(groups))
	for g, group := range groups {
		for _, shard := range group {
			out[g] += min(figureOf(column, int(shard)), ^T(0)-1-out[g])
		}
	}
	return out
}
