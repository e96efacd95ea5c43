package entity

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

const (
	// warmUp is how long the traffic of a shard that has just started is left out of its averages. It includes the
	// messages that were buffered while the shard had no owner.
	warmUp = 2 * time.Second
	// longestSpan is the span after which bias correction makes no difference.
	longestSpan = 4 * time.Minute
	// repeatFor is how long reports repeat what a shard has inherited, for a leader that is elected meanwhile.
	repeatFor = 15 * time.Second
)

// meter turns the counters of a runtime into averages.
type meter struct {
	hot     hottest
	hotKeys hottest // of shard keys, if the type has a separator

	mu       sync.Mutex
	reported sharding.Instant
	averages map[sharding.ShardID]*average // a shard without one has been idle

	saturation saturation
}

// average is the traffic of one generation of a shard.
type average struct {
	epoch            sharding.Epoch
	fast, slow, work float64 // in the units of protocol.Traffic
	span             time.Duration
	started          bool // the generation has been seen here

	// From the previous owner.
	inherited sharding.Instant
	bytes     uint64
}

// Inherit makes the averages of a shard continue from those of its previous owner. Any goroutine may call it, before or
// after Start.
func (r *Runtime) Inherit(epoch sharding.Epoch, l *protocol.ShardLoad) {
	m, t := r.meter, l.Traffic
	m.mu.Lock()
	defer m.mu.Unlock()
	span := min(time.Duration(t.Span)*time.Second, longestSpan)
	if a := m.averages[l.Shard]; a != nil && (a.epoch > epoch || a.epoch == epoch && a.span > span) {
		return
	}
	m.averages[l.Shard] = &average{
		epoch: epoch, fast: float64(t.Fast), slow: float64(t.Slow), work: float64(t.Work), span: span,
		inherited: r.cfg.Now(), bytes: l.Bytes,
	}
}

// forget drops the averages of a shard that has been split.
func (m *meter) forget(id sharding.ShardID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if a := m.averages[id]; a != nil {
		*a = average{epoch: a.epoch, started: true}
	}
}

// Report is the load of a runtime.
type Report struct {
	Entities int
	Backlog  int                   // messages in mailboxes
	Rate     float64               // messages a second, since the last report
	Shards   []protocol.ShardLoad  // in order; the others are idle and empty
	Hottest  []protocol.EntityLoad // by rate
	// HottestKeys is like Hottest, for shard keys.
	HottestKeys []protocol.EntityLoad
}

// Report measures the load since the last call, which should be about a second ago.
func (r *Runtime) Report() (out Report) {
	m := r.meter
	m.mu.Lock()
	defer m.mu.Unlock()
	before, now := m.reported, r.cfg.Now()
	interval := max(now.Sub(before), time.Millisecond)
	m.reported = now

	var begun uint64
	var work time.Duration
	out.Backlog = r.Backlog()
	r.outliers.refresh(now)
	measured := r.Measure()
	add := func(sample Measured) {
		if l, ok := m.update(r.shards.get(sample.Shard), sample, now, interval); ok {
			l.Type = r.cfg.Type
			out.Shards = append(out.Shards, l)
		}
	}
	for id := range m.averages { // unordered: sorted below
		byID := func(m Measured, id sharding.ShardID) int { return cmp.Compare(m.Shard, id) }
		if _, ok := slices.BinarySearchFunc(measured, id, byID); !ok {
			add(Measured{Shard: id})
		}
	}
	for _, sample := range measured {
		out.Entities, begun, work = out.Entities+sample.Entities, begun+sample.Begun, work+sample.Work
		add(sample)
	}
	slices.SortFunc(out.Shards, func(a, b protocol.ShardLoad) int { return cmp.Compare(a.Shard, b.Shard) })
	out.Rate, out.Hottest = float64(begun)/interval.Seconds(), m.hot.report(r, interval, begun)
	out.HottestKeys = m.hotKeys.report(r, interval, begun)
	r.reportSaturation(period{length: interval, work: work, begun: begun})
	return out
}

// update adds a sample to the averages of a shard, which is nil if it is not here. It returns false if there is nothing
// to report.
func (m *meter) update(
	s *shard, sample Measured, now sharding.Instant, interval time.Duration,
) (l protocol.ShardLoad, ok bool) {
	l = protocol.ShardLoad{Shard: sample.Shard, Entities: uint32(sample.Entities)}
	a := m.averages[sample.Shard]
	if a != nil && (s == nil || s.epoch != a.epoch) {
		if !a.started && now.Sub(a.inherited) < repeatFor && (s == nil || s.epoch < a.epoch) { // it is yet to start
			l.Rate, l.Traffic, l.Bytes = figure(a.fast/1000), a.traffic(), a.bytes
			return l, !a.idle() || l.Bytes > 0
		}
		delete(m.averages, sample.Shard)
		a = nil
	}
	if s == nil || a == nil && sample.Begun == 0 && sample.Work == 0 {
		return l, l.Entities > 0
	}

	age := now.Sub(s.started)
	observed := age - interval - warmUp // before this sample
	if a == nil {
		a = &average{epoch: s.epoch, span: min(max(observed, 0), longestSpan)}
		m.averages[sample.Shard] = a
	}
	a.started = true
	rate, work := float64(sample.Begun)/interval.Seconds(), 1e6*float64(sample.Work)/float64(interval)
	switch {
	case observed >= 0:
		a.add(1000*rate, work, interval)
	case a.span == 0: // provisional: the first sample after the warm-up replaces it
		a.fast, a.slow, a.work = 1000*rate, 1000*rate, work
	default:
		rate = a.fast / 1000
	}

	l.Rate = figure(rate)
	if now.Sub(a.inherited) < repeatFor {
		l.Bytes = a.bytes
	}
	if !a.idle() {
		l.Traffic, l.Age = a.traffic(), figure(math.Floor(age.Seconds()))
	} else if observed+interval+time.Second >= a.span && l.Bytes == 0 { // else it knows more than the shard's age says
		delete(m.averages, sample.Shard)
	}
	return l, l.Entities > 0 || !a.idle() || l.Bytes > 0
}

func (a *average) add(rate, work float64, interval time.Duration) {
	fast, slow := protocol.TrafficWeights(a.span, interval)
	a.fast += fast * (rate - a.fast)
	a.slow += slow * (rate - a.slow)
	a.work += slow * (work - a.work)
	a.span = min(a.span+interval, longestSpan)
}

// idle says that all averages round to 0.
func (a *average) idle() bool { return max(a.fast, a.slow, a.work) < 0.5 }

func (a *average) traffic() protocol.Traffic {
	return protocol.Traffic{Fast: figure(a.fast), Slow: figure(a.slow), Work: figure(a.work),
		Span: figure(math.Ceil(a.span.Seconds()))}
}

// figure rounds a value. The largest uint32 would mean "unknown" to a strategy.
func figure(v float64) uint32 { return uint32(min(math.Round(v), math.MaxUint32-1)) }
