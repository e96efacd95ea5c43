package trace

import (
	"cmp"
	"math"
	"slices"

	"github.com/droverhq/drover/internal/simulator/queueing"
	"github.com/droverhq/drover/pluginapi"
)

const (
	// maxCells bounds rounds times shards, and with it the table, to about 100 MB.
	maxCells = 4 << 20
	// secondsPerRound is the default rebalance_interval.
	secondsPerRound = 2
	// maxShardBytes keeps the sums of sizes from overflowing.
	maxShardBytes = 1 << 43
	// workPerMessage is in microseconds, as in generated workloads.
	workPerMessage = 100
)

// table is the second pass. Until finish, rates, sizes and levels hold the changes from one row of the table to the
// next, so that a row of the file costs the same however long it lasts.
type table struct {
	Trace
	survey   *survey
	interval int64     // the seconds over which a row's messages are spread
	aligns   bool      // the rows are samples, and each series has an offset of its own
	last     int64     // the latest second of a row, from the start
	byShard  []float64 // messages
	sized    map[uint64]sizeSpan

	fractional []bool // by metric: some value is no whole number
}

// sizeSpan has the earliest and the latest known size of an entity or a shard.
type sizeSpan struct {
	first, last         int64 // seconds
	firstSize, lastSize float64
}

func newTable(s *survey, h *header) *table {
	o := &s.options
	t := &table{survey: s, interval: s.interval(), byShard: make([]float64, o.Shards), sized: map[uint64]sizeSpan{}}
	t.last = s.last - s.first
	if period := s.series.period(); period > t.interval && (h.at[countColumn] >= 0 || h.metrics != nil) {
		t.interval, t.aligns, t.last = period, true, s.series.lastAligned(s.first, s.last, period)
	}
	seconds := t.last + t.interval
	most := int64(max(min(cmp.Or(o.Rounds, DefaultRounds), maxCells/o.Shards/(1+len(o.Metrics))), 1))
	speed := ceilDiv(seconds, most*secondsPerRound)
	t.Summary = Summary{Rows: s.rows, Messages: s.messages, Seconds: seconds, Speed: speed, Shards: o.Shards,
		Rounds: int(ceilDiv(seconds, speed*secondsPerRound)), Columns: h.used(), KeySeparator: o.KeySeparator,
		EstimatedSizes: s.sample.threshold > 0, Interval: t.interval, Metrics: o.Metrics}
	t.rates = grid(t.Rounds*secondsPerRound+2, o.Shards) // changes may lie just after the end
	for range o.Metrics {
		t.levels, t.fractional = append(t.levels, grid(len(t.rates), o.Shards)), append(t.fractional, false)
	}
	if h.at[bytesColumn] >= 0 {
		t.sizes = grid(t.Rounds, o.Shards)
	}
	for _, n := range s.keys {
		*n = 0 // they are counted exactly this time
	}
	return t
}

func ceilDiv(a, b int64) int64 { return (a + b - 1) / b }

func grid(rows, columns int) [][]float64 {
	return slices.Collect(slices.Chunk(make([]float64, rows*columns), columns))
}

func (t *table) add(r *row) error {
	s, shard := t.survey, r.shard
	if r.entity != "" {
		var key string
		if key, shard = locate(r.entity, t.KeySeparator, t.Shards); s.keys[key] != nil {
			*s.keys[key] += r.count
		}
	}
	at, rate := r.second-s.first, r.count/float64(t.interval)
	if t.aligns {
		at = s.series[seriesOf(r)].align(r.second, s.first, t.interval)
	}
	if at < 0 || at > t.last || shard >= t.Shards {
		return errorAt(r.line, "the file has changed while it was read: use a copy")
	}
	t.byShard[shard] += r.count
	t.spread(t.rates, at, shard, rate)
	for k, value := range r.metrics {
		t.spread(t.levels[k], at, shard, value)
		t.fractional[k] = t.fractional[k] || value != math.Floor(value)
	}
	if r.hasBytes && r.entity == "" {
		t.setSize(uint64(shard), at, shard, r.bytes)
	} else if r.hasBytes {
		if hash, size, sampled := s.sample.weigh(r.entity, r.bytes); sampled {
			t.setSize(hash, at, shard, size)
		}
	}
	return nil
}

// spread adds to a shard's figure for one interval from a second of the trace, which may lie inside a simulated second.
func (t *table) spread(changes [][]float64, at int64, shard int, figure float64) {
	for range 2 {
		late := float64(figure * float64(at%t.Speed) / float64(t.Speed))
		changes[at/t.Speed][shard] += figure - late
		changes[at/t.Speed+1][shard] += late
		at, figure = at+t.interval, -figure
	}
}

// setSize notes a size. The earliest one also holds before its time. One between the earliest and the latest that have
// been read comes too late, and is ignored.
func (t *table) setSize(id uint64, at int64, shard int, size float64) {
	round := func(at int64) []float64 { return t.sizes[at/t.Speed/secondsPerRound] }
	span, known := t.sized[id]
	switch {
	case !known:
		t.sizes[0][shard] += size
		span = sizeSpan{at, at, size, size}
	case at >= span.last:
		round(at)[shard] += size - span.lastSize
		span.last, span.lastSize = at, size
	case at < span.first:
		t.sizes[0][shard] += size - span.firstSize
		round(span.first)[shard] -= size - span.firstSize
		span.first, span.firstSize = at, size
	}
	t.sized[id] = span
}

func (t *table) finish() *Trace {
	for _, changes := range append([][][]float64{t.rates, t.sizes}, t.levels...) {
		for i := 1; i < len(changes); i++ {
			for shard, before := range changes[i-1] {
				changes[i][shard] += before
			}
		}
		for _, row := range changes {
			for shard, x := range row {
				row[shard] = max(x, 0) // rounding leaves traces
			}
		}
	}
	t.summarise(t.byShard, t.survey.keys)
	trace := t.Trace // without the rest of the table
	return &trace
}

// Workload returns a lab.Options.Workload for t.Rounds rounds. It is not for concurrent use.
func (t *Trace) Workload() func(round int) (actual, reported pluginapi.ShardLoads) {
	figures := append([][][]float64{t.rates}, t.levels...)
	all, played := make([]queueing.Averages, len(figures)), 0
	averages := &all[0]
	return func(round int) (actual, reported pluginapi.ShardLoads) {
		round = min(round, t.Rounds)
		if round < played {
			played = 0
		}
		for k, seconds := range figures {
			if played == 0 {
				all[k] = queueing.NewAverages(t.Shards)
			}
			for _, second := range seconds[played*secondsPerRound : round*secondsPerRound] {
				all[k].Add(second)
			}
		}
		played = round
		l := pluginapi.ShardLoads{Rate: queueing.Column(t.rates[round*secondsPerRound-1], 1),
			RateFast: queueing.Column(averages.Fast, 1000), RateSlow: queueing.Column(averages.Slow, 1000),
			Work: queueing.Column(averages.Slow, workPerMessage)}
		if t.sizes != nil {
			l.Bytes = make([]uint64, t.Shards)
			for shard, size := range t.sizes[round-1] {
				l.Bytes[shard] = uint64(math.Round(min(size, maxShardBytes)))
			}
		}
		actual, reported = l, l
		for k, name := range t.Metrics {
			fast, slow := queueing.Column(all[k+1].Fast, 1), queueing.Column(all[k+1].Slow, 1)
			actual.Metrics = append(actual.Metrics, pluginapi.ShardMetric{Name: name, Values: fast})
			reported.Metrics = append(reported.Metrics, pluginapi.ShardMetric{Name: name, Values: slow})
		}
		return actual, reported
	}
}
