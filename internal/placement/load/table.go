// Package load keeps the last known traffic, size and metrics of every shard, for the strategies that place shards.
//
// Each node reports the shards that it owns when it renews its lease. The leader keeps the figures by shard, so they
// outlast a move or the loss of the owner, and passes them to the next owner, which continues the averages. A new
// leader starts empty. It learns from the next reports, and from figures that its predecessor sent to other nodes
// with lease acknowledgements ([Table.Backup]).
//
// Load guides placement, but not leases or the choice of a replica at failover. It is not in the Raft log, so no edit
// here needs a cluster version.
// These terms are from package metadata. A type is a set of shards. An entity is an object of the application, stored
// as rows. A member is one process of a node, a slot is its number, and a server is a participant in Raft. A grant
// gives a shard an owner, under an epoch that counts up from BaseEpoch; the shard's age counts from it. A Homed shard
// is served. A pin is the node that an operator has chosen. A follower is a type whose shards stay with those of a
// leading type. After a split, the child shard is an alias while its parent serves it, and then both hold its rows.
package load

import (
	"cmp"
	"math"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const (
	maxBackedUp = 4096               // shards; a backup delays the lease acknowledgement that carries it
	maxFigure   = math.MaxUint32 - 1 // one more is pluginapi.UnknownLoad
)

// Table is the load of all shards and nodes. One goroutine owns it, together with its State.
type Table struct {
	state *metadata.State

	// Only a leader has these, for one term.
	types   map[*metadata.Type]*typeLoads
	nodes   map[sharding.Member]nodeLoad
	totals  []loadTotal // by slot; the sum of the shardLoads that name it, except for slot 0, which is nobody
	reports uint32      // the number of the last report

	// Every server derives these from the entries that it applies, so a new leader knows how long each shard has had
	// its owner. An earlier grant counts from restored, until the owner reports the true age.
	grants   map[*metadata.Type][]grantTime // by shard
	restored int64                          // State.Now when the table was made
}

// nodeLoad is what a member has reported of itself.
type nodeLoad struct {
	report      *protocol.NodeLoad // the latest
	enteredAt   sharding.Instant   // when the last report came whose shards were entered
	read, write uint64             // the sums over those shards
}

// grantTime is the time of a shard's last grant. It is zero if that came before the table.
type grantTime struct {
	now     int64            // as State.Now
	at      sharding.Instant // when this server applied it
	version uint8            // of its entry
}

// NewTable returns an empty table. A state that has been restored from a snapshot needs a new one.
func NewTable(s *metadata.State) *Table {
	return &Table{
		state: s, restored: s.Now(), types: map[*metadata.Type]*typeLoads{}, nodes: map[sharding.Member]nodeLoad{},
		grants: map[*metadata.Type][]grantTime{},
	}
}

// NewTerm forgets all reports, and keeps the ages of shards.
func (lt *Table) NewTerm() {
	clear(lt.types)
	clear(lt.nodes)
	lt.totals, lt.reports = nil, 0
}

// Node returns a member's latest report, or nil. The caller must not change it.
func (lt *Table) Node(who sharding.Member) *protocol.NodeLoad { return lt.nodes[who].report }

// Forget discards the report of a member that has left. The load of its shards stays.
func (lt *Table) Forget(who sharding.Member) { delete(lt.nodes, who) }

// Drop discards the shards of a type that has been dropped.
func (lt *Table) Drop(t *metadata.Type) {
	delete(lt.types, t)
	delete(lt.grants, t)
}

// Grow must follow each entry that adds shards to a type, before Applied.
func (lt *Table) Grow(t *metadata.Type) {
	if grants := lt.grants[t]; grants != nil {
		lt.grants[t] = metadata.Grown(grants, t.NumShards())
	}
	if loads := lt.types[t]; loads != nil {
		loads.shards = metadata.Grown(loads.shards, t.NumShards())
		for _, c := range loads.metrics {
			c.values = append(c.values, unmeasured(len(loads.shards)-len(c.values))...)
		}
	}
}

// Shard is the load of a shard, in the units of protocol.ShardLoad and protocol.ShardStateLoad. Unknown figures are 0.
type Shard struct {
	Entities, Slow, Work, Age, Read, Write uint32
	Fast                                   float32
	Bytes                                  uint64
}

// Shard returns the last known load of a shard.
func (lt *Table) Shard(t *metadata.Type, i uint32) Shard {
	loads := lt.types[t]
	if loads == nil {
		return Shard{}
	}
	l, age := &loads.shards[i], lt.age(lt.grantsOf(t)[i])
	return Shard{l.entities, rounded(l.slow), rounded(l.work), age, l.read, l.write, l.fast, l.bytes}
}

func (lt *Table) grantsOf(t *metadata.Type) []grantTime {
	if lt.grants[t] == nil {
		lt.grants[t] = make([]grantTime, t.NumShards())
	}
	return lt.grants[t]
}

// Age returns for how long a shard has had its owner, or has been kept without one, and the cluster version of the
// entry that began it. If that came before the table, it returns a lower bound and 0.
func (lt *Table) Age(t *metadata.Type, i uint32) (age time.Duration, version uint8) {
	g := lt.grantsOf(t)[i]
	return time.Duration(lt.age(g)) * time.Second, g.version
}

// age returns the seconds since a grant.
func (lt *Table) age(g grantTime) uint32 {
	return uint32(min(max(lt.state.Now()-cmp.Or(g.now, lt.restored), 0)/1000, maxFigure))
}

// Applied notes the changes of owner that an entry has made, which was written under a cluster version.
func (lt *Table) Applied(now sharding.Instant, version uint8, touched []metadata.TypeShard) {
	for _, ts := range touched {
		t, i := lt.state.Type(ts.Type), uint32(ts.Shard)
		if t.GrantedAt(i) == lt.state.Index() || t.IsKept(i) {
			lt.grantsOf(t)[i] = grantTime{now: lt.state.Now(), at: now, version: version}
		}
		if loads := lt.types[t]; loads != nil {
			lt.set(&loads.shards[i], loads.shards[i], t.Owner(i))
		}
	}
}

type typeLoads struct {
	shards  []shardLoad
	sized   bool // nodes report the size of its shards
	metrics []*column
}

// shardLoad is the last known load of a shard. The zero value is unknown.
type shardLoad struct {
	hasTraffic, hasBytes bool // which figures are known

	entities, rate   uint32         // entities in memory, and messages a second, in the last report
	fast, slow, work float32        // the rate over 5 s and a minute, and handler time: see protocol.Traffic
	span             float32        // the seconds that the averages cover
	read, write      uint32         // bytes of its state per second
	bytes            uint64         // the size of its state
	sizedIn          sharding.Epoch // the last epoch whose owner has reported its size

	listed, sized uint32 // the last report that listed its traffic, and its state
	slot          uint32 // in whose total it counts
}

// loadTotal is a sum over shards.
type loadTotal struct{ fast, slow, work, bytes uint64 }

func rounded(v float32) uint32 { return uint32(min(float64(v)+0.5, maxFigure)) }

func (l *shardLoad) total() loadTotal {
	return loadTotal{uint64(rounded(l.fast)), uint64(rounded(l.slow)), uint64(rounded(l.work)), l.bytes}
}

// Split gives half of a parent's load to its child. That estimate lasts until their owner has measured them.
func (lt *Table) Split(t *metadata.Type, parent, child uint32) {
	loads := lt.types[t]
	if loads == nil {
		return
	}
	l := loads.shards[parent]
	l.fast, l.slow, l.work = l.fast/2, l.slow/2, l.work/2
	l.entities, l.rate, l.read, l.write = l.entities/2, l.rate/2, l.read/2, l.write/2
	kept, given := l, l
	kept.bytes, given.bytes = l.bytes-l.bytes/2, l.bytes/2
	lt.set(&loads.shards[parent], kept, t.Owner(parent))
	lt.set(&loads.shards[child], given, t.Owner(child))
	for _, c := range loads.metrics {
		v := c.values[parent]
		c.values[child] = v
		if v != protocol.NoFigure {
			c.values[parent], c.values[child] = v-v/2, v/2
		}
	}
}

func (a *loadTotal) add(b loadTotal) {
	a.fast, a.slow, a.work, a.bytes = a.fast+b.fast, a.slow+b.slow, a.work+b.work, a.bytes+b.bytes
}

func (a *loadTotal) subtract(b loadTotal) {
	a.fast, a.slow, a.work, a.bytes = a.fast-b.fast, a.slow-b.slow, a.work-b.work, a.bytes-b.bytes
}

func (lt *Table) of(t *metadata.Type) *typeLoads {
	if lt.types[t] == nil {
		lt.types[t] = &typeLoads{shards: make([]shardLoad, t.NumShards())}
	}
	return lt.types[t]
}

func (lt *Table) totalOf(slot uint32) *loadTotal {
	for uint32(len(lt.totals)) <= slot {
		lt.totals = append(lt.totals, loadTotal{})
	}
	return &lt.totals[slot]
}

// set changes a shard's load, and counts it for its owner.
func (lt *Table) set(l *shardLoad, to shardLoad, owner uint32) {
	to.slot = owner
	if to == *l {
		return
	}
	lt.totalOf(l.slot).subtract(l.total())
	*l = to
	lt.totalOf(owner).add(l.total())
}

// History returns what the next owner or leader should know of a shard, or nil.
func (lt *Table) History(t *metadata.Type, i uint32) *protocol.ShardLoad {
	loads := lt.types[t]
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

// Backup returns the shards that nobody would report after the loss of the leader's node: its own, and those without
// an owner, up to maxBackedUp. It returns nil if none has any load.
func (lt *Table) Backup(leader sharding.Member) *protocol.LoadBackup {
	var shards []protocol.ShardLoad
	self := lt.state.SlotOf(leader)
	for _, t := range lt.state.AllTypes() {
		loads := lt.types[t]
		for i := uint32(0); loads != nil && i < t.NumShards() && len(shards) < maxBackedUp; i++ {
			if (t.Owner(i) == self || t.Owner(i) == 0) && loads.shards[i].total() != (loadTotal{}) {
				shards = append(shards, *lt.History(t, i))
			}
		}
	}
	metrics := lt.MetricsAt(maxBackedUp, self, 0)
	if len(shards)+len(metrics) == 0 {
		return nil
	}
	return &protocol.LoadBackup{Shards: shards, Metrics: metrics}
}

// Restore takes from an earlier leader's backup what no owner has reported.
func (lt *Table) Restore(now sharding.Instant, backup *protocol.LoadBackup) {
	lt.restoreMetrics(now, backup.Metrics)
	for _, s := range backup.Shards {
		t := lt.state.Type(s.Type)
		if t == nil || uint32(s.Shard) >= t.NumShards() {
			continue
		}
		l := &lt.of(t).shards[s.Shard]
		next := *l
		if !l.hasTraffic && s.Traffic.Span > 0 {
			next.hasTraffic, next.span = true, float32(s.Traffic.Span)
			next.entities, next.rate = min(s.Entities, maxFigure), min(s.Rate, maxFigure)
			next.fast, next.slow, next.work = float32(s.Traffic.Fast), float32(s.Traffic.Slow), float32(s.Traffic.Work)
		}
		if !l.hasBytes && s.Bytes > 0 {
			next.hasBytes, next.bytes = true, s.Bytes
		}
		lt.set(l, next, t.Owner(uint32(s.Shard)))
	}
}
