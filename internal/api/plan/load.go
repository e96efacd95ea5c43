package plan

import (
	"math"
	"slices"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/coordinator"
	"github.com/droverhq/drover/sharding/protocol"
)

// shardType has what the nodes know of a type, and the coordinator's state lacks.
type shardType struct {
	name     sharding.TypeName
	replicas int  // wanted; 0 if its state is not on the nodes
	sized    bool // nodes report the size of its shards
	shards   []*shard
}

type shard struct {
	coordinator.CapturedLoad
	exists    bool   // false for a child before its split has switched
	zones     int    // that had a replica before the change
	copiedFor uint64 // the last protocol.Copies.Task whose bytes were counted
}

// shard returns a shard, which a reshard may just have added.
func (t *shardType) shard(i sharding.ShardID) *shard {
	for int(i) >= len(t.shards) {
		t.shards = append(t.shards, &shard{})
	}
	return t.shards[i]
}

func (sh *shard) rate() float64 { return float64(sh.Slow) / 1000 }

// scale multiplies the traffic.
func (sh *shard) scale(by float64) {
	for _, v := range [...]*uint32{&sh.Slow, &sh.Work, &sh.Read, &sh.Write} {
		*v = scaled(*v, by)
	}
}

func scaled(v uint32, by float64) uint32 {
	return uint32(min(math.Round(float64(v)*by), math.MaxUint32-1))
}

func (s *simulation) restoreLoads() {
	for _, name := range s.state.Types() {
		t := &shardType{name: name, replicas: s.state.ReplicasWanted(name)}
		s.state.FiledRules(name, func(_ sharding.NodeID, g *protocol.RegionInfo) {
			t.sized = t.sized || g.Persistence != ""
		})
		status, _ := s.machine.ReshardStatus(name)
		for i, load := range s.from.Leader.Loads[name] {
			r, _ := s.state.Shard(name, sharding.ShardID(i))
			exists := i < int(status.Initial) || r.Split >= protocol.SplitSwitched
			t.shards = append(t.shards, &shard{CapturedLoad: load, exists: exists, zones: zonesOf(s.holders(nil, &r))})
		}
		s.types[name] = t
	}
	usage := s.usage()
	for _, n := range s.nodes {
		n.reported = *usage[n]
	}
}

// holders appends the running nodes that own a shard or have an in-sync replica of it.
func (s *simulation) holders(nodes []*node, r *protocol.ShardRecord) []*node {
	if r.Copies == nil {
		nodes = append(nodes, s.byMember[r.Owner])
	} else {
		for _, store := range r.Copies.Set {
			nodes = append(nodes, s.byStore[store])
		}
	}
	return slices.DeleteFunc(nodes, func(n *node) bool { return !n.isUp() })
}

func zonesOf(nodes []*node) (count int) {
	for i, n := range nodes {
		if !slices.ContainsFunc(nodes[:i], func(other *node) bool { return other.info.Zone == n.info.Zone }) {
			count++
		}
	}
	return count
}

// usage returns what each node holds.
func (s *simulation) usage() map[*node]*spec.PlanUsageView {
	usage := map[*node]*spec.PlanUsageView{}
	for _, n := range s.nodes {
		usage[n] = &spec.PlanUsageView{}
	}
	var holders []*node
	for t, r := range s.shards {
		holders = s.holders(holders[:0], r)
		for _, n := range holders {
			u, sh := usage[n], t.shard(r.Shard)
			if n.member == r.Owner {
				u.Shards++
				u.Rate += sh.rate()
			} else {
				u.Standbys++
			}
			if t.replicas > 0 {
				u.Bytes += sh.Bytes
			}
		}
	}
	return usage
}

// reports returns what the nodes would report if each shard kept its average traffic of the last minute.
func (s *simulation) reports() map[*node]*protocol.NodeLoad {
	s.unreported = 0
	reports, usage := map[*node]*protocol.NodeLoad{}, s.usage()
	for _, n := range s.nodes {
		reports[n] = n.reportFor(usage[n])
	}
	for t, r := range s.shards {
		l, sh := reports[s.byMember[r.Owner]], t.shard(r.Shard)
		if l == nil {
			continue
		}
		*l.Entities += uint64(sh.Entities)
		l.Shards = append(l.Shards, protocol.ShardLoad{
			Type: t.name, Shard: r.Shard, Entities: sh.Entities, Rate: scaled(sh.Slow, 0.001), Age: sh.Age,
			Traffic: protocol.Traffic{Fast: sh.Slow, Slow: sh.Slow, Work: sh.Work, Span: 3600},
		})
		sh.Age = 0 // the coordinator counts from here
		if t.sized {
			l.State.Bytes += sh.Bytes
			l.State.Shards = append(l.State.Shards,
				protocol.ShardStateLoad{Type: t.name, Shard: r.Shard, Bytes: sh.Bytes, Read: sh.Read, Write: sh.Write})
		}
	}
	return reports
}

// reportFor adapts the real report of a node to another usage. It lists no shards.
func (n *node) reportFor(u *spec.PlanUsageView) *protocol.NodeLoad {
	l := &protocol.NodeLoad{
		Averaged: true, Entities: new(uint64), Rate: new(uint64(u.Rate)),
		Shards: make([]protocol.ShardLoad, 0, u.Shards),
		State:  &protocol.StateLoad{Shards: make([]protocol.ShardStateLoad, 0, u.Shards)},
	}
	was := n.report
	if was == nil {
		return l
	}
	l.Mem, l.Depth = was.Mem, was.Depth
	l.State.Refuses = n.refusesData()
	growth := 1.0
	if n.reported.Rate >= 1 {
		growth = u.Rate / n.reported.Rate
	}
	if was.CPU != nil {
		l.CPU = new(uint64(min(float64(*was.CPU)*growth, 1000)))
	}
	for _, t := range was.Types {
		t.Busy, t.Handled = min(scaled(t.Busy, growth), 1e6), scaled(t.Handled, growth)
		l.Types = append(l.Types, t)
	}
	if free, size := n.disk(u); size > 0 {
		l.DiskFree, l.Disk = new(uint64(max(free, 0))), new(uint64(1000-1000*max(free, 0)/size))
	}
	return l
}

// refusesData reports whether the node's store is full or faulty.
func (n *node) refusesData() bool {
	return n.change != added && n.report != nil && n.report.State != nil && n.report.State.Refuses
}

// disk returns the free bytes of the node's disk under some usage, which are negative if that does not fit. The size is
// 0 if the node has not reported its disk.
func (n *node) disk(u *spec.PlanUsageView) (free, size float64) {
	r := n.report
	if r == nil || r.DiskFree == nil || r.Disk == nil {
		return 0, 0
	}
	empty := float64(*r.DiskFree) + float64(n.reported.Bytes)
	return empty - float64(u.Bytes), max(float64(*r.DiskFree)*1000/max(1000-float64(*r.Disk), 1), empty, 1)
}

const (
	// targetCPU is the CPU usage, in thousandths, at which a node counts as fully loaded.
	targetCPU = 800
	// Below these averages per node, background work would dominate an estimate.
	minCPU  = 100
	minRate = 100
)

// meanLoad returns the messages per second and the CPU usage of an average host of weight 1, or zeros.
func (s *simulation) meanLoad() (rate, cpu float64) {
	var weight float64
	for _, n := range s.hosts() {
		if r := n.report; r != nil && r.CPU != nil && r.Rate != nil {
			rate, cpu, weight = rate+float64(*r.Rate), cpu+float64(*r.CPU)*n.weight(), weight+n.weight()
		}
	}
	if weight == 0 {
		return 0, 0
	}
	return rate / weight, cpu / weight
}

// estimateNodeRate extrapolates the messages per second of a fully loaded node of weight 1, or returns 0.
func (s *simulation) estimateNodeRate() float64 {
	rate, cpu := s.meanLoad()
	if cpu < minCPU || rate < minRate {
		return 0
	}
	return math.Round(rate * targetCPU / cpu)
}

// leastNodeRate replaces estimateNodeRate in a cluster that is too idle for it. It attributes at least minCPU to the
// present traffic, and assumes that any node can handle minRate.
func (s *simulation) leastNodeRate() float64 {
	rate, cpu := s.meanLoad()
	return max(math.Round(rate*targetCPU/max(cpu, minCPU)), minRate)
}
