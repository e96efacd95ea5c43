package load

import (
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
)

// A strategy's input has 32 bits for a shard's figure. So a metric appears as whole numbers, which every strategy
// understands, and if those are not exact, also in the finest unit in which its largest figure fits.
// A figure far above every hard limit is cut off instead. It fits nowhere anyway, and a coarse unit would make all
// other shards seem too large.

// ShardMetric returns the figures of all shards as a strategy's input has them.
func ShardMetric(name string, figures []protocol.Figure) pluginapi.ShardMetric {
	return newMetricSum(name, figures).metric(protocol.MaxFigure)
}

// FiguresOf is the reverse of ShardMetric.
func FiguresOf(m *pluginapi.ShardMetric) []protocol.Figure {
	values, scale := m.Values, pluginapi.WholeScale
	if m.Scaled != nil {
		values, scale = m.Scaled, m.Scale
	}
	figures := make([]protocol.Figure, len(values))
	for i, v := range values {
		switch {
		case v == pluginapi.UnknownLoad:
			figures[i] = protocol.NoFigure
		case protocol.Figure(v) > protocol.MaxFigure/protocol.Figure(scale):
			figures[i] = protocol.MaxFigure
		default:
			figures[i] = protocol.Figure(v) * protocol.Figure(scale)
		}
	}
	return figures
}

// metricSum is a metric of some shards and their followers.
type metricSum struct {
	name    string
	figures []protocol.Figure
	whole   []uint32 // each term is rounded before it is added
}

func newMetricSum(name string, figures []protocol.Figure) metricSum {
	s := metricSum{name: name, figures: figures, whole: unknown(len(figures))}
	for i, f := range figures {
		if f != protocol.NoFigure {
			s.whole[i] = f.Whole()
		}
	}
	return s
}

func (s metricSum) add(shard uint32, f protocol.Figure) {
	if f == protocol.NoFigure || s.figures[shard] == protocol.NoFigure {
		s.figures[shard], s.whole[shard] = protocol.NoFigure, pluginapi.UnknownLoad
		return
	}
	s.figures[shard] = s.figures[shard].Plus(f)
	s.whole[shard] = sumOf(s.whole[shard], f.Whole())
}

// metric rounds the scaled figures up, so that what fits a limit by those also fits it by the exact ones.
func (s metricSum) metric(limit protocol.Figure) pluginapi.ShardMetric {
	m := pluginapi.ShardMetric{Name: s.name, Values: s.whole}
	largest, isExact := protocol.Figure(0), true
	for i, f := range s.figures {
		if f != protocol.NoFigure {
			largest = max(largest, f)
			isExact = isExact && f == protocol.Figure(s.whole[i])*protocol.FigureOne
		}
	}
	if isExact {
		return m
	}
	unit := protocol.Figure(1)
	largest = min(largest, limit.Plus(limit))
	for (largest+unit-1)/unit > maxFigure {
		unit = coarser(unit)
	}
	m.Scaled, m.Scale = unknown(len(s.figures)), pluginapi.Scale(unit)
	for i, f := range s.figures {
		if f != protocol.NoFigure {
			m.Scaled[i] = uint32(min((f+unit-1)/unit, maxFigure))
		}
	}
	return m
}

// coarser returns the next unit. Above 1 it doubles, which keeps both 8 GiB and 5 000 000 000 exact.
func coarser(unit protocol.Figure) protocol.Figure {
	if unit < protocol.FigureOne {
		return 10 * unit
	}
	return 2 * unit
}
