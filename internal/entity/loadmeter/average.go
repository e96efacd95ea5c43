// Package loadmeter is the arithmetic behind a node's load reports: moving averages of shards, the hottest entities,
// rankings of outliers, named metrics, and the saturation of a type. The runtime supplies the samples and the time.
//
// Goroutines: none.
//
// Lock order: Hottest and Ranking each have one lock, which is held during their callbacks. MeanTime is atomic.
// Responses has a lock too. Averages, Metrics and Saturation are not safe for concurrent use.
package loadmeter

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const (
	// WarmUp is how long the traffic of a shard that has just started is left out of its averages. It includes the
	// messages that were buffered while the shard had no owner.
	WarmUp = 2 * time.Second
	// longestWindow is the window after which bias correction makes no difference.
	longestWindow = 4 * time.Minute
	// RepeatFor is how long reports repeat what a shard has inherited, for a leader that is elected meanwhile.
	RepeatFor = 15 * time.Second
)

// average is the traffic of one generation of a shard.
type average struct {
	epoch                            sharding.Epoch
	shortRate, longRate, handlerTime float64       // Fast, Slow and Work of protocol.Traffic, in their units
	window                           time.Duration // the observation window: how long it has been measured
	started                          bool          // the generation has been seen here

	// From the previous owner.
	inherited sharding.Instant
	bytes     uint64
}

// Averages has the traffic of the shards of one type. A shard without an entry has been idle.
type Averages map[sharding.ShardID]*average

// Generation is one start of a shard on this node. Its epoch numbers the ownership, and grows with each new owner.
type Generation struct {
	Epoch   sharding.Epoch
	Started sharding.Instant
}

// Sample is what a shard did in one interval.
type Sample struct {
	Shard    sharding.ShardID
	Entities int
	Started  uint64        // messages whose handling has started
	Work     time.Duration // estimated time in the handlers that have returned
}

// Inherit makes the averages of a shard continue from those of its previous owner.
func (m Averages) Inherit(epoch sharding.Epoch, l *protocol.ShardLoad, now sharding.Instant) {
	t := l.Traffic
	window := min(time.Duration(t.Span)*time.Second, longestWindow)
	if a := m[l.Shard]; a != nil && (a.epoch > epoch || a.epoch == epoch && a.window > window) {
		return
	}
	m[l.Shard] = &average{
		epoch: epoch, shortRate: float64(t.Fast), longRate: float64(t.Slow), handlerTime: float64(t.Work),
		window: window, inherited: now, bytes: l.Bytes,
	}
}

// Reset makes the averages of a split's parent or child begin with its next sample. Otherwise the child's would rise
// only slowly from the time in which it was filled.
func (m Averages) Reset(id sharding.ShardID, epoch sharding.Epoch) {
	m[id] = &average{epoch: epoch, started: true}
}

// Report ends an interval. It takes the samples of the shards that were active, in order, and returns the loads in
// order. here returns nil for a shard that is not on this node.
func (m Averages) Report(
	t sharding.TypeName, here func(sharding.ShardID) *Generation, samples []Sample, now sharding.Instant,
	interval time.Duration,
) (loads []protocol.ShardLoad) {
	add := func(sample Sample) {
		l, ok := m.update(here(sample.Shard), sample, now, interval)
		if ok {
			l.Type = t
			loads = append(loads, l)
		}
	}
	byID := func(s Sample, id sharding.ShardID) int { return cmp.Compare(s.Shard, id) }
	for id := range m { // unordered: sorted below
		if _, active := slices.BinarySearchFunc(samples, id, byID); !active {
			add(Sample{Shard: id})
		}
	}
	for _, sample := range samples {
		add(sample)
	}
	slices.SortFunc(loads, func(a, b protocol.ShardLoad) int { return cmp.Compare(a.Shard, b.Shard) })
	return loads
}

// update adds a sample to the averages of a shard. s is nil if the shard is not here. ok is false if there is nothing
// to report.
func (m Averages) update(
	s *Generation, sample Sample, now sharding.Instant, interval time.Duration,
) (l protocol.ShardLoad, ok bool) {
	l = protocol.ShardLoad{Shard: sample.Shard, Entities: uint32(sample.Entities)}
	a := m[sample.Shard]
	if a != nil && (s == nil || s.Epoch != a.epoch) {
		if !a.started && now.Sub(a.inherited) < RepeatFor && (s == nil || s.Epoch < a.epoch) { // it is yet to start
			l.Rate, l.Traffic, l.Bytes = round(a.shortRate/1000), a.traffic(), a.bytes
			return l, !a.idle() || l.Bytes > 0
		}
		delete(m, sample.Shard)
		a = nil
	}
	if s == nil || a == nil && sample.Started == 0 && sample.Work == 0 {
		return l, l.Entities > 0
	}

	age := now.Sub(s.Started)
	observed := age - interval - WarmUp // before this sample
	if a == nil {
		a = &average{epoch: s.Epoch, window: min(max(observed, 0), longestWindow)}
		m[sample.Shard] = a
	}
	a.started = true
	rate, handlerTime := float64(sample.Started)/interval.Seconds(), 1e6*float64(sample.Work)/float64(interval)
	switch {
	case observed >= 0:
		a.add(1000*rate, handlerTime, interval)
	case a.window == 0: // provisional: the first sample after the warm-up replaces it
		a.shortRate, a.longRate, a.handlerTime = 1000*rate, 1000*rate, handlerTime
	default:
		rate = a.shortRate / 1000
	}

	l.Rate = round(rate)
	if now.Sub(a.inherited) < RepeatFor {
		l.Bytes = a.bytes
	}
	if !a.idle() {
		l.Traffic, l.Age = a.traffic(), round(math.Floor(age.Seconds()))
	} else if observed+interval+time.Second >= a.window && l.Bytes == 0 {
		delete(m, sample.Shard) // a longer window knows more than the shard's age says
	}
	return l, l.Entities > 0 || !a.idle() || l.Bytes > 0
}

func (a *average) add(rate, handlerTime float64, interval time.Duration) {
	short, long := protocol.TrafficWeights(a.window, interval)
	a.shortRate += short * (rate - a.shortRate)
	a.longRate += long * (rate - a.longRate)
	a.handlerTime += long * (handlerTime - a.handlerTime)
	a.window = min(a.window+interval, longestWindow)
}

// idle reports whether all averages round to 0.
func (a *average) idle() bool { return max(a.shortRate, a.longRate, a.handlerTime) < 0.5 }

func (a *average) traffic() protocol.Traffic {
	return protocol.Traffic{Fast: round(a.shortRate), Slow: round(a.longRate), Work: round(a.handlerTime),
		Span: round(math.Ceil(a.window.Seconds()))}
}

// round rounds a value. The largest uint32 would mean "unknown" to a strategy.
func round(v float64) uint32 { return uint32(min(math.Round(v), math.MaxUint32-1)) }
