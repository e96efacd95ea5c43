package load

import (
	"slices"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
)

// Operators see the figures that strategies see. Nothing is kept for that: each answer is computed when it is asked
// for, in at most one pass over the shards.

// Readings are the figures of a worker type's shards for one metric. They are valid until the table or the state
// changes.
type Readings struct {
	Metric string

	t        *metadata.Type
	column   *column // nil until a worker has reported
	declares bool    // some name of the type has a declared load
}

// Readings returns those of each metric of a worker type, in the order of load.metrics.
func (lt *Table) Readings(t *metadata.Type) (all []Readings) {
	columns := lt.columnsOf(t)
	for _, metric := range t.WorkerSettings().Metrics {
		r := Readings{Metric: metric, t: t, declares: metadata.DeclarationsOf(t).Names > 0}
		if k := slices.IndexFunc(columns, func(c *column) bool { return c.name == metric }); k >= 0 {
			r.column = columns[k]
		}
		all = append(all, r)
	}
	return all
}

// Measured returns a shard's figure, or protocol.NoFigure. A shard without an owner keeps its last one.
func (r *Readings) Measured(shard uint32) protocol.Figure {
	if r.column == nil {
		return protocol.NoFigure
	}
	return r.column.values[shard]
}

func (r *Readings) declared(shard uint32) protocol.Figure {
	if !r.declares || r.t.Item(shard) == nil {
		return protocol.NoFigure
	}
	figure, _ := r.t.Item(shard).Load.Of(r.Metric)
	return figure
}

// Reading is the figure of one shard: the measured one, or else the declared one.
type Reading struct {
	Shard    uint32
	Figure   protocol.Figure // protocol.NoFigure if it has neither
	Declared bool
}

func (r *Readings) of(shard uint32) Reading {
	if measured := r.Measured(shard); measured != protocol.NoFigure {
		return Reading{Shard: shard, Figure: measured}
	}
	declared := r.declared(shard)
	return Reading{Shard: shard, Figure: declared, Declared: declared != protocol.NoFigure}
}

// Sum is the load of some shards.
type Sum struct {
	Value    float64
	Declared int // shards that count with their declared load
	Unknown  int // shards that Value leaves out
}

func (s *Sum) add(r Reading) {
	if r.Figure == protocol.NoFigure {
		s.Unknown++
		return
	}
	s.Value += r.Figure.Float()
	if r.Declared {
		s.Declared++
	}
}

// Sum adds up the readings of some shards.
func (r *Readings) Sum(shards []uint32) (sum Sum) {
	for _, i := range shards {
		sum.add(r.of(i))
	}
	return sum
}

// SumUnder adds up the shards that a hard limit selects. Each counts with the larger of its two figures.
func (r *Readings) SumUnder(limit *pluginapi.Term, shards []uint32) (sum Sum) {
	for _, i := range shards {
		if !limit.Selects(i) {
			continue
		}
		reading := r.of(i)
		if declared := r.declared(i); declared != protocol.NoFigure && declared > reading.Figure {
			reading = Reading{Shard: i, Figure: declared, Declared: true}
		}
		sum.add(reading)
	}
	return sum
}

// Hottest returns the n highest readings above 0 of the shards that should run, and the sum of all of those shards.
func (r *Readings) Hottest(n int) (hottest []Reading, all Sum) {
	for i := range r.t.NumShards() {
		if !r.t.Wanted(i) {
			continue
		}
		reading := r.of(i)
		all.add(reading)
		if reading.Figure == 0 || reading.Figure == protocol.NoFigure {
			continue
		}
		rank := len(hottest)
		for rank > 0 && hottest[rank-1].Figure < reading.Figure {
			rank--
		}
		if rank < n {
			hottest = slices.Insert(hottest[:min(len(hottest), n-1)], rank, reading)
		}
	}
	return hottest, all
}
