package trace

import (
	"cmp"
	"math"
	"slices"

	"github.com/droverhq/drover/internal/strategy/queueing"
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

// table is the second pass. Until finish, rates and sizes hold the changes from one row of the table to the next, so
// that a row of the file costs the same however long it lasts.
type table struct {
	Trace
	survey   *survey
	interval int64     // the seconds over which a row's messages are spread
	aligns   bool      // the rows are samples, and each series has an offset of its own
	last     int64     // the latest second of a row, from the start
	byShard  []float64 // messages
	sized    map[uint64]sizeSpan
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
	if period := s.series.period(); period > t.interval && h.at[countColumn] >= 0 {
		t.interval, t.aligns, t.last = period, true, s.series.lastAligned(s.first, s.last, period)
	}
	seconds := t.last + t.interval
	most := int64(max(min(cmp.Or(o.Rounds, DefaultRounds), maxCells/o.Shards), 1))
	speed := ceilDiv(seconds, most*secondsPerRound)
	t.Summary = Summary{Rows: s.rows, Messages: s.messages, Seconds: seconds, Speed: speed, Shards: o.Shards,
		Rounds: int(ceilDiv(seconds, speed*secondsPerRound)), Columns: h.used(), KeySeparator: o.KeySeparator,
		EstimatedSizes: s.sample.threshold > 0, Interval: t.interval}
	t.rates = grid(t.Rounds*secondsPerRound+2, o.Shards) // changes may lie just after the end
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
	t.changeRate(at, shard, rate)
	t.changeRate(at+t.interval, shard, -rate)
	if r.hasBytes && r.entity == "" {
		t.setSize(uint64(shard), at, shard, r.bytes)
	} else if r.hasBytes {
		if hash, size, sampled := s.sample.weigh(r.entity, r.bytes); sampled {
			t.setSize(hash, at, shard, size)
		}
	}
	return nil
}

// changeRate adds to a shard's rate from a second of the trace on, which may lie inside a simulated second.
func (t *table) changeRate(at int64, shard int, rate float64) {
	late := float64(rate * float64(at%t.Speed) / float64(t.Speed))
	t.rates[at/t.Speed][shard] += rate - late
	t.rates[at/t.Speed+1][shard] += late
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
	for _, changes := range [...][][]float64{t.rates, t.sizes} {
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
	var averages queueing.Averages
	played := 0
	return func(round int) (actual, reported pluginapi.ShardLoads) {
		round = min(round, t.Rounds)
		if played == 0 || round < played {
			played, averages = 0, queueing.NewAverages(t.Shards)
		}
		for ; played < round; played++ {
			for _, second := range t.rates[played*secondsPerRound:][:secondsPerRound] {
				averages.Add(second)
			}
		}
		l := pluginapi.ShardLoads{Rate: queueing.Column(t.rates[round*secondsPerRound-1], 1),
			RateFast: queueing.Column(averages.Fast, 1000), RateSlow: queueing.Column(averages.Slow, 1000),
			Work: queueing.Column(averages.Slow, workPerMessage)}
		if t.sizes != nil {
			l.Bytes = make([]uint64, t.Shards)
			for shard, size := range t.sizes[round-1] {
				l.Bytes[shard] = uint64(math.Round(min(size, maxShardBytes)))
			}
		}
		return l, l
	}
}
