package load

import (
	"cmp"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

const (
	// CarryFor is how long after a move the new owner's silence about a shard does not mean that it is idle or empty.
	CarryFor = 15 * time.Second
	// carryLargeFor is the same for the size of a large shard, which its owner lists as soon as it has measured it.
	carryLargeFor = 5 * time.Minute
	largeShard    = 64 << 10
)

// report is a NodeLoad that is being entered into a Table.
type report struct {
	*Table
	*protocol.NodeLoad
	now          sharding.Instant
	wall         int64  // ms since 1970
	number, slot uint32 // of the report, and of its sender
}

// Report records (enters) a registered member's report. An owned shard that a complete report omits is idle or empty,
// unless it has just moved. Averages of shards are entered at most every minInterval. wall is in ms since 1970.
func (lt *Table) Report(
	now sharding.Instant, wall int64, from sharding.Member, load *protocol.NodeLoad, minInterval time.Duration,
) {
	lt.reports++
	r, node := report{lt, load, now, wall, lt.reports, lt.state.SlotOf(from)}, lt.nodes[from]
	node.report = load
	if node.enteredAt == 0 || now.Sub(node.enteredAt) >= minInterval {
		node.enteredAt = now
		node.read, node.write = r.enterShards()
	}
	lt.nodes[from] = node
}

// enterShards returns the sums of the reads and writes that the report lists.
func (r *report) enterShards() (read, write uint64) {
	var t *metadata.Type // of the last shard: reports list them by type
	var loads *typeLoads
	var grants []grantTime
	owns := func(name sharding.TypeName, i sharding.ShardID) bool {
		if t == nil || t.Name() != name {
			if t = r.state.Type(name); t == nil {
				return false
			}
			loads, grants = r.of(t), r.grantsOf(t)
		}
		return uint32(i) < t.NumShards() && t.Owner(uint32(i)) == r.slot
	}
	for _, s := range r.Shards {
		if owns(s.Type, s.Shard) {
			l := &loads.shards[s.Shard]
			r.set(l, r.withTraffic(*l, t, &grants[s.Shard], &s), r.slot)
			l.listed = r.number
		}
	}
	if r.State != nil {
		for _, s := range r.State.Shards {
			read, write = read+uint64(s.Read), write+uint64(s.Write)
			if owns(s.Type, s.Shard) {
				l := &loads.shards[s.Shard]
				r.set(l, r.withState(*l, t, grants[s.Shard], &s), r.slot)
				l.sized, l.sizedIn, loads.sized = r.number, t.Epoch(uint32(s.Shard)), true
			}
		}
	}
	for _, t := range r.state.AllTypes() {
		r.enterUnlisted(t)
	}
	if r.Entities != nil { // otherwise the sender has left out its shards
		r.enterMetrics()
	}
	return read, write
}

// enterUnlisted enters the shards of a type that the reporting node owns and does not list.
func (r *report) enterUnlisted(t *metadata.Type) {
	loads, grants := r.of(t), r.grantsOf(t)
	loads.sized = loads.sized || r.State != nil && t.HasReplicas()
	listsAll := r.State != nil && !r.State.Partial
	for i := range t.UnorderedShardsOf(r.slot) { // unordered: each is entered alone, and the totals are sums
		owner := t.Owner(i)
		if owner != r.slot {
			continue
		}
		l, id := &loads.shards[i], sharding.ShardID(i)
		next := *l
		if l.listed != r.number && r.Entities != nil {
			next = r.withTraffic(next, t, &grants[i], &protocol.ShardLoad{Shard: id})
		}
		if l.sized != r.number && listsAll && !r.awaitsSize(l, t, id, grants[i]) {
			next = r.withState(next, t, grants[i], &protocol.ShardStateLoad{Shard: id})
		}
		r.set(l, next, owner)
	}
}

func (r *report) justMoved(t *metadata.Type, i sharding.ShardID, g grantTime) bool {
	return r.grantedWithin(g, CarryFor) && t.Epoch(uint32(i)) > r.state.BaseEpoch()+1
}

// awaitsSize says that the shard's new owner may not have measured it yet.
func (r *report) awaitsSize(l *shardLoad, t *metadata.Type, i sharding.ShardID, g grantTime) bool {
	return r.justMoved(t, i, g) ||
		l.bytes >= largeShard && l.sizedIn != t.Epoch(uint32(i)) && r.grantedWithin(g, carryLargeFor)
}

// withTraffic returns a shard's load after its owner has reported s.
func (r *report) withTraffic(l shardLoad, t *metadata.Type, g *grantTime, s *protocol.ShardLoad) shardLoad {
	moved := r.justMoved(t, s.Shard, *g)
	if s.Bytes > 0 && !l.hasBytes {
		l.hasBytes, l.bytes = true, s.Bytes
	}
	switch {
	case l.hasTraffic && t.State(uint32(s.Shard)) != protocol.Homed: // its messages are being buffered
		return l
	case moved && s.Traffic.Span == 0:
		return l
	}
	if !moved {
		l.entities = 0 // else its entities are still coming back
	}
	l.entities, l.rate = max(l.entities, min(s.Entities, maxFigure)), min(s.Rate, maxFigure)
	l.hasTraffic = true
	r.adoptAge(g, s.Age)
	l.fast, l.slow, l.work = float32(s.Traffic.Fast), float32(s.Traffic.Slow), float32(s.Traffic.Work)
	if s.Traffic == (protocol.Traffic{}) {
		l.span = max(l.span, float32(min(r.age(*g), 3600))) // it has been seen to be idle
	} else {
		l.span = float32(s.Traffic.Span)
	}
	return l
}

// withState returns a shard's load after its owner has reported s.
func (r *report) withState(l shardLoad, t *metadata.Type, g grantTime, s *protocol.ShardStateLoad) shardLoad {
	l.read, l.write = min(s.Read, maxFigure), min(s.Write, maxFigure)
	bytes := min(s.Bytes, pluginapi.UnknownBytes-1)
	switch {
	case t.IsAlias(uint32(s.Shard)): // its rows count for its parent
		l.hasBytes, l.bytes = true, 0
	case l.hasBytes && t.SharesRows(uint32(s.Shard)): // the report would count them twice
	case r.justMoved(t, s.Shard, g) || t.State(uint32(s.Shard)) != protocol.Homed: // the owner may not know its size
		l.hasBytes, l.bytes = l.hasBytes || bytes > 0, max(l.bytes, bytes)
	default:
		l.hasBytes, l.bytes = true, bytes
	}
	return l
}

// adoptAge takes the age that a shard's owner reports, unless the report may be about an earlier grant.
func (r *report) adoptAge(g *grantTime, seconds uint32) {
	since := max(r.state.Now(), r.wall) - 1000*int64(seconds)
	if seconds > 0 && since < cmp.Or(g.now, r.restored) && !r.grantedWithin(*g, CarryFor) {
		g.now = since
	}
}

// grantedWithin says that this server applied the grant less than d ago.
func (r *report) grantedWithin(g grantTime, d time.Duration) bool {
	return g.at != 0 && r.now.Sub(g.at) < d
}
