package loadmeter

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const (
	// HoldFor is how long a shard keeps its metrics after a move or a split. Until its clients have reconnected, it
	// would seem idle, or far too busy.
	HoldFor = 30 * time.Second
	// StaleAfter is how long the values of a metric outlast its last measurement. Then they are unknown.
	StaleAfter = 15 * time.Second
)

// Reading is one attempt to measure a metric. If it has neither Shards nor Node, the attempt has failed.
type Reading struct {
	Name   string
	Shards map[sharding.ShardID]float64 // the others have 0
	Node   *float64                     // of a metric that does not describe shards
}

// Metrics has the moving averages of one type's metrics. The zero value has none.
type Metrics struct{ byName map[string]*series }

// series is one metric.
type series struct {
	declared bool             // this node measures it; otherwise it has only inherited values
	measured sharding.Instant // when that last succeeded; 0 if never
	node     *level           // nil unless it describes the node
	shards   map[sharding.ShardID]*shardLevel
}

// level is a moving average. It begins with its first sample above 0, so that new load shows at once.
type level struct {
	value  float64
	window time.Duration // how long it has been measured
}

func (l *level) add(sample float64, interval time.Duration) {
	_, weight := protocol.TrafficWeights(l.window, interval)
	l.value += weight * (sample - l.value)
	l.window = min(l.window+interval, longestWindow)
}

// shardLevel belongs to one generation of a shard.
type shardLevel struct {
	level
	epoch     sharding.Epoch
	heldUntil sharding.Instant // samples are ignored before; 0 if it was never held
	started   bool             // the generation has been seen here
}

func (m *Metrics) series(name string) *series {
	if m.byName == nil {
		m.byName = map[string]*series{}
	}
	if m.byName[name] == nil {
		m.byName[name] = &series{shards: map[sharding.ShardID]*shardLevel{}}
	}
	return m.byName[name]
}

// Add adds a reading. It ignores the shards for which here returns nil.
func (m *Metrics) Add(r Reading, here func(sharding.ShardID) *Generation, now sharding.Instant) {
	s := m.series(r.Name)
	s.declared = true
	if r.Shards == nil && r.Node == nil {
		return
	}
	interval := time.Second
	if s.measured != 0 && now.Sub(s.measured) < StaleAfter {
		interval = now.Sub(s.measured)
	}
	if s.measured != 0 && now.Sub(s.measured) > longestWindow { // the old values say nothing any more
		s.node = nil
		maps.DeleteFunc(s.shards, func(_ sharding.ShardID, l *shardLevel) bool { return now >= l.heldUntil })
	}
	s.measured = now
	if r.Node != nil {
		s.node = cmp.Or(s.node, &level{})
		s.node.add(*r.Node, interval)
		clear(s.shards)
		return
	}
	s.node = nil
	for id, sample := range r.Shards { // unordered: each is added alone
		if g, l := here(id), s.shards[id]; g != nil && sample > 0 && (l == nil || l.epoch < g.Epoch) {
			s.shards[id] = &shardLevel{epoch: g.Epoch, started: true}
		}
	}
	for id, l := range s.shards { // unordered: likewise
		if now < l.heldUntil {
			continue
		}
		l.add(r.Shards[id], interval)
		if r.Shards[id] == 0 && protocol.FigureOf(l.value) == 0 {
			delete(s.shards, id)
		}
	}
}

// Inherit makes a shard's metrics continue from those of its previous owner. It may be repeated.
func (m *Metrics) Inherit(epoch sharding.Epoch, metrics []protocol.Metric, now sharding.Instant) {
	for _, metric := range metrics {
		for k, v := range metric.Shards {
			shards := m.series(metric.Name).shards
			l := shards[v.Shard]
			value := metric.Figure(k).Float()
			if value > 0 && (l == nil || l.epoch < epoch || l.epoch == epoch && l.heldUntil == 0) {
				shards[v.Shard] = &shardLevel{
					level: level{value, longestWindow}, epoch: epoch, heldUntil: now.Add(HoldFor),
				}
			}
		}
	}
}

// Split gives half of a parent's metrics to its child. After HoldFor, the averages of both begin anew.
func (m *Metrics) Split(parent, child sharding.ShardID, childEpoch sharding.Epoch, now sharding.Instant) {
	for _, s := range m.byName { // unordered: each is split alone
		if l := s.shards[parent]; l != nil {
			l.level, l.heldUntil = level{value: l.value / 2}, now.Add(HoldFor)
			s.shards[child] = &shardLevel{level: l.level, epoch: childEpoch, heldUntil: l.heldUntil}
		}
	}
}

// Report returns the metrics by name, and forgets the shards that have left.
func (m *Metrics) Report(
	t sharding.TypeName, here func(sharding.ShardID) *Generation, now sharding.Instant,
) (metrics []protocol.Metric) {
	for _, name := range slices.Sorted(maps.Keys(m.byName)) {
		s := m.byName[name]
		fresh := s.measured != 0 && now.Sub(s.measured) < StaleAfter
		out := protocol.Metric{Type: t, Name: name, Complete: fresh && s.node == nil, OfNode: s.node != nil}
		if fresh && out.OfNode {
			out.Node = new(uint64(math.Round(s.node.value)))
		}
		for _, id := range slices.Sorted(maps.Keys(s.shards)) {
			l, g := s.shards[id], here(id)
			present, held := g != nil && g.Epoch == l.epoch, now < l.heldUntil
			expected := held && !l.started && (g == nil || g.Epoch < l.epoch)
			l.started = l.started || present
			if !present && !expected || !held && !s.declared {
				delete(s.shards, id)
			} else if held || fresh {
				out.Add(id, protocol.FigureOf(l.value))
			}
		}
		if s.declared || len(s.shards) > 0 {
			metrics = append(metrics, out)
		} else {
			delete(m.byName, name)
		}
	}
	return metrics
}
