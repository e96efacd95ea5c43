package coordinator

import (
	"math"
	"time"

	"github.com/droverhq/drover/internal/cluster/metadata"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// The leader keeps the last known load of every shard, whoever reported it, so the figures outlast a move or the loss
// of the owner. StartShard passes them to the next owner, which continues the averages. A new leader learns them from
// the owners' reports, and those of its predecessor's node from a backup (see backUp). None of this is replicated.

const (
	// carryFor is how long after a move the new owner's silence about a shard does not mean that it is idle or empty.
	carryFor = 15 * time.Second
	// carryLargeFor is the same for the size of a large shard, which its owner lists as soon as it has measured it.
	carryLargeFor = 5 * time.Minute
	largeShard    = 64 << 10
	// warmUp is how long after a move an older release reports the messages that were buffered meanwhile.
	warmUp = 4 * time.Second

	backUpEvery  = 5 * time.Second
	backUpCopies = 2
	mostBackedUp = 4096 // shards, since a lease waits behind them

	mostLoad = math.MaxUint32 - 1 // see pluginapi.UnknownLoad
)

// loadTable is the load of all shards, as known in this term.
type loadTable struct {
	types   map[*metadata.Type]*typeLoads
	totals  []loadTotal // of all types, by slot
	reports uint32      // numbers them
}

type typeLoads struct {
	shards []shardLoad
	sized  bool // nodes report the size of its shards
}

// shardLoad is the last known load of a shard. The zero value is unknown.
type shardLoad struct {
	hasTraffic, hasWork, hasBytes bool

	entities, rate   uint32
	fast, slow, work float32 // in the units of protocol.Traffic
	span             float32 // seconds
	read, write      uint32
	bytes            uint64
	sizedIn          sharding.Epoch // whose owner has listed its state

	named, sized uint32 // the last report that listed its traffic, and its state
	slot         uint32 // in whose total it counts
}

// loadTotal is a sum over shards.
type loadTotal struct{ fast, slow, work, bytes uint64 }

func rounded(v float32) uint32 { return uint32(min(float64(v)+0.5, mostLoad)) }

func (l *shardLoad) total() loadTotal {
	return loadTotal{uint64(rounded(l.fast)), uint64(rounded(l.slow)), uint64(rounded(l.work)), l.bytes}
}

// halves estimates the loads of a split's parent and child, until their owner has measured them.
func (l shardLoad) halves() (parent, child shardLoad) {
	l.fast, l.slow, l.work = l.fast/2, l.slow/2, l.work/2
	l.entities, l.rate, l.read, l.write = l.entities/2, l.rate/2, l.read/2, l.write/2
	parent, child = l, l
	parent.bytes, child.bytes = l.bytes-l.bytes/2, l.bytes/2
	return parent, child
}

func (a *loadTotal) add(b loadTotal) {
	a.fast, a.slow, a.work, a.bytes = a.fast+b.fast, a.slow+b.slow, a.work+b.work, a.bytes+b.bytes
}

func (a *loadTotal) subtract(b loadTotal) {
	a.fast, a.slow, a.work, a.bytes = a.fast-b.fast, a.slow-b.slow, a.work-b.work, a.bytes-b.bytes
}

func (lt *loadTable) of(t *metadata.Type) *typeLoads {
	if lt.types == nil {
		lt.types = map[*metadata.Type]*typeLoads{}
	}
	if lt.types[t] == nil {
		lt.types[t] = &typeLoads{shards: make([]shardLoad, t.NumShards())}
	}
	return lt.types[t]
}

func (lt *loadTable) totalOf(slot uint32) *loadTotal {
	for uint32(len(lt.totals)) <= slot {
		lt.totals = append(lt.totals, loadTotal{})
	}
	return &lt.totals[slot]
}

// set changes a shard's load, and counts it for its owner.
func (lt *loadTable) set(l *shardLoad, to shardLoad, owner uint32) {
	if to.slot = owner; to == *l {
		return
	}
	lt.totalOf(l.slot).subtract(l.total())
	*l = to
	lt.totalOf(owner).add(l.total())
}

func (lt *loadTable) recount(l *shardLoad, owner uint32) { lt.set(l, *l, owner) }

// report is a NodeLoad that is being entered into the table.
type report struct {
	*protocol.NodeLoad
	number   uint32
	slot     uint32
	interval time.Duration // since the node's last one
}

// reportInterval is the least time between two reports of a node whose shards are entered, so that they take 5 % of
// the leader's time at most. The figures are averages, so skipping a report only delays them.
func (m *Machine) reportInterval() time.Duration {
	shards := 0
	for _, t := range m.state.AllTypes() {
		shards += int(t.NumShards())
	}
	return (20 * costOfReport * time.Duration(shards)).Truncate(time.Second)
}

// reported enters a node's report. What the node owns and does not list is idle or empty.
func (m *Machine) reported(from sharding.Member, p *peer, load *protocol.NodeLoad) {
	m.loads.reports++
	r := report{NodeLoad: load, number: m.loads.reports, slot: m.state.SlotOf(from), interval: time.Second}
	if p.load != nil {
		r.interval = m.at.Sub(p.loadAt)
	}
	if p.load = load; load.Averaged && p.loadAt != 0 && (r.interval < m.reportInterval() || m.overdue) {
		return
	}
	p.loadAt = m.at

	var t *metadata.Type // of the last shard: reports list them by type
	var loads *typeLoads
	var grants []granting
	owns := func(name sharding.TypeName, i sharding.ShardID) bool {
		if t == nil || t.Name() != name {
			if t = m.state.Type(name); t == nil {
				return false
			}
			loads, grants = m.loads.of(t), m.ages.of(t)
		}
		return uint32(i) < t.NumShards() && t.Owner(uint32(i)) == r.slot
	}
	for _, s := range load.Shards {
		if owns(s.Type, s.Shard) {
			l := &loads.shards[s.Shard]
			m.loads.set(l, m.withTraffic(*l, t, &grants[s.Shard], &s, r), r.slot)
			l.named = r.number
		}
	}
	if p.read, p.write = 0, 0; load.State != nil {
		for _, s := range load.State.Shards {
			p.read, p.write = p.read+uint64(s.Read), p.write+uint64(s.Write)
			if owns(s.Type, s.Shard) {
				l := &loads.shards[s.Shard]
				m.loads.set(l, m.withState(*l, t, grants[s.Shard], &s), r.slot)
				l.sized, l.sizedIn, loads.sized = r.number, t.Epoch(uint32(s.Shard)), true
			}
		}
	}
	for _, t := range m.state.AllTypes() {
		m.unlisted(t, r)
	}
}

// unlisted enters the shards of a type that the reporting node owns and does not list.
func (m *Machine) unlisted(t *metadata.Type, r report) {
	loads, grants := m.loads.of(t), m.ages.of(t)
	loads.sized = loads.sized || r.State != nil && t.HasReplicas()
	// An older release lists no shard that is in PostgreSQL.
	listsAll := r.State != nil && !r.State.Partial && (r.Averaged || t.HasReplicas())
	for i := range t.UnorderedShardsOf(r.slot) { // unordered: each is entered alone, and the totals are sums
		owner := t.Owner(i)
		if owner != r.slot {
			continue
		}
		l, id := &loads.shards[i], sharding.ShardID(i)
		next := *l
		if l.named != r.number && r.Entities != nil {
			next = m.withTraffic(next, t, &grants[i], &protocol.ShardLoad{Shard: id}, r)
		}
		if l.sized != r.number && listsAll && !m.awaitsSize(l, t, id, grants[i]) {
			next = m.withState(next, t, grants[i], &protocol.ShardStateLoad{Shard: id})
		}
		m.loads.set(l, next, owner)
	}
}

func (m *Machine) justMoved(t *metadata.Type, i sharding.ShardID, g granting) bool {
	return m.grantedWithin(g, carryFor) && t.Epoch(uint32(i)) > m.state.BaseEpoch()+1
}

// awaitsSize says that the shard's new owner may not have measured it yet.
func (m *Machine) awaitsSize(l *shardLoad, t *metadata.Type, i sharding.ShardID, g granting) bool {
	return m.justMoved(t, i, g) || l.bytes >= largeShard && l.sizedIn != t.Epoch(uint32(i)) && m.grantedWithin(g, carryLargeFor)
}

// withTraffic returns a shard's load after its owner has reported s.
func (m *Machine) withTraffic(l shardLoad, t *metadata.Type, g *granting, s *protocol.ShardLoad, r report) shardLoad {
	moved := m.justMoved(t, s.Shard, *g)
	if s.Bytes > 0 && !l.hasBytes {
		l.hasBytes, l.bytes = true, s.Bytes
	}
	switch {
	case l.hasTraffic && t.State(uint32(s.Shard)) != protocol.Homed: // its messages are being buffered
		return l
	case moved && r.Averaged && s.Traffic.Span == 0:
		return l
	case moved && !r.Averaged && (m.grantedWithin(*g, warmUp) || s.Entities == 0 && s.Rate == 0):
		return l
	}
	if !moved {
		l.entities = 0 // else its entities are still coming back
	}
	l.entities, l.rate = max(l.entities, min(s.Entities, mostLoad)), min(s.Rate, mostLoad)
	l.hasTraffic, l.hasWork = true, r.Averaged
	if !r.Averaged { // an older release
		fast, slow := protocol.TrafficWeights(time.Duration(l.span*float32(time.Second)), r.interval)
		l.fast += float32(fast) * (1000*float32(s.Rate) - l.fast)
		l.slow += float32(slow) * (1000*float32(s.Rate) - l.slow)
		l.work, l.span = 0, l.span+float32(r.interval.Seconds())
		return l
	}
	m.atLeastAsOld(g, s.Age)
	l.fast, l.slow, l.work = float32(s.Traffic.Fast), float32(s.Traffic.Slow), float32(s.Traffic.Work)
	if s.Traffic == (protocol.Traffic{}) {
		l.span = max(l.span, float32(min(m.age(*g), 3600))) // it has been seen to be idle
	} else {
		l.span = float32(s.Traffic.Span)
	}
	return l
}

// withState returns a shard's load after its owner has reported s.
func (m *Machine) withState(l shardLoad, t *metadata.Type, g granting, s *protocol.ShardStateLoad) shardLoad {
	l.read, l.write = min(s.Read, mostLoad), min(s.Write, mostLoad)
	bytes := min(s.Bytes, pluginapi.UnknownBytes-1)
	switch {
	case t.IsAlias(uint32(s.Shard)): // its rows count for its parent
		l.hasBytes, l.bytes = true, 0
	case l.hasBytes && t.SharesRows(uint32(s.Shard)): // the report would count them twice
	case m.justMoved(t, s.Shard, g) || t.State(uint32(s.Shard)) != protocol.Homed: // the owner may not know its size
		l.hasBytes, l.bytes = l.hasBytes || bytes > 0, max(l.bytes, bytes)
	default:
		l.hasBytes, l.bytes = true, bytes
	}
	return l
}

// history returns what the next owner or leader should know of a shard, or nil.
func (m *Machine) history(t *metadata.Type, i uint32) *protocol.ShardLoad {
	loads := m.loads.types[t]
	if loads == nil || !loads.shards[i].hasTraffic && loads.shards[i].bytes == 0 {
		return nil
	}
	l := &loads.shards[i]
	return &protocol.ShardLoad{
		Type: t.Name(), Shard: sharding.ShardID(i), Entities: l.entities, Rate: l.rate, Bytes: l.bytes,
		Traffic: protocol.Traffic{
			Fast: rounded(l.fast), Slow: rounded(l.slow), Work: rounded(l.work), Span: rounded(l.span),
		},
	}
}

// backUp returns the backup that is due to a member, or nil. It has the shards that no owner would report after the
// loss of this node: its own, and those without an owner.
func (m *Machine) backUp(who sharding.Member, p *peer) *protocol.LoadBackup {
	if m.at < p.backUpAt || !m.keepsBackup(who) {
		return nil
	}
	p.backUpAt = m.at.Add(backUpEvery)
	var shards []protocol.ShardLoad
	self := m.state.SlotOf(m.cfg.Self)
	for _, t := range m.state.AllTypes() {
		loads := m.loads.types[t]
		for i := 0; loads != nil && i < int(t.NumShards()) && len(shards) < mostBackedUp; i++ {
			if (t.Owner(uint32(i)) == self || t.Owner(uint32(i)) == 0) && loads.shards[i].total() != (loadTotal{}) {
				shards = append(shards, *m.history(t, uint32(i)))
			}
		}
	}
	if len(shards) == 0 {
		return nil
	}
	return &protocol.LoadBackup{Shards: shards}
}

// keepsBackup chooses the first few other members that run this release.
func (m *Machine) keepsBackup(who sharding.Member) bool {
	left := backUpCopies
	for _, n := range m.state.Slots() {
		other := m.state.MemberAt(n)
		if p := m.peers[other]; other == m.cfg.Self || p == nil || p.load == nil || !p.load.Averaged {
			continue
		}
		if left--; other == who || left == 0 {
			return other == who
		}
	}
	return false
}

// restoreLoads takes from an earlier leader's backup what no owner has reported.
func (m *Machine) restoreLoads(backup *protocol.LoadBackup) {
	for _, s := range backup.Shards {
		t := m.state.Type(s.Type)
		if t == nil || uint32(s.Shard) >= t.NumShards() {
			continue
		}
		l := &m.loads.of(t).shards[s.Shard]
		next := *l
		if !l.hasTraffic && s.Traffic.Span > 0 {
			next.hasTraffic, next.hasWork, next.span = true, true, float32(s.Traffic.Span)
			next.entities, next.rate = min(s.Entities, mostLoad), min(s.Rate, mostLoad)
			next.fast, next.slow, next.work = float32(s.Traffic.Fast), float32(s.Traffic.Slow), float32(s.Traffic.Work)
		}
		if !l.hasBytes && s.Bytes > 0 {
			next.hasBytes, next.bytes = true, s.Bytes
		}
		m.loads.set(l, next, t.Owner(uint32(s.Shard)))
	}
}
