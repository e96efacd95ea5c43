package protocol

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/droverhq/drover/sharding"
)

// VersionOfDeclaredLoads brings NamedShard.Load.
const VersionOfDeclaredLoads = 15

// The limits of a DeclaredLoad, which are those of load.metrics. Apply checks them, so a change needs a cluster
// version.
const (
	MaxDeclaredMetrics = 4
	MaxMetricName      = 64 // bytes
)

// figureBytes is what a declared figure counts towards the limits of a list.
const figureBytes = 8

// DeclaredLoad is what an operator expects a name to need. It is sorted by metric, and never changed in place.
type DeclaredLoad []DeclaredFigure

// DeclaredFigure is the part of a DeclaredLoad for one metric.
type DeclaredFigure struct {
	_      struct{} `cbor:",toarray"`
	Metric string
	Value  Figure
}

// DeclareLoad checks values by metric, and rounds them to figures. It returns nil if there are none.
func DeclareLoad(values map[string]float64) (load DeclaredLoad, _ error) {
	if len(values) == 0 {
		return nil, nil
	}
	for _, metric := range slices.Sorted(maps.Keys(values)) {
		value := values[metric]
		if !(value >= 0 && value <= MaxLoad) { // NaN fails too
			return nil, fmt.Errorf("has %g for %.64q: want a number from 0 to %g", value, metric, MaxLoad)
		}
		load = append(load, DeclaredFigure{Metric: metric, Value: FigureOf(value)})
	}
	return load, load.Check()
}

// Check says what is wrong with a load, in words that follow "the load".
func (l DeclaredLoad) Check() error {
	if len(l) > MaxDeclaredMetrics {
		return fmt.Errorf("has %d metrics, and a type has at most %d: keep those of its load.metrics", len(l),
			MaxDeclaredMetrics)
	}
	for k, f := range l {
		switch {
		case f.Metric == "" || len(f.Metric) > MaxMetricName:
			return fmt.Errorf("has the key %.64q: want a metric of the type's load.metrics", f.Metric)
		case f.Value > MaxFigure:
			return fmt.Errorf("has too much for %q: want a number from 0 to %g", f.Metric, MaxLoad)
		case k > 0 && l[k-1].Metric >= f.Metric:
			return errors.New("is not sorted by metric, or has one twice")
		}
	}
	return nil
}

// Of returns the figure of a metric, or NoFigure and false.
func (l DeclaredLoad) Of(metric string) (Figure, bool) {
	for _, f := range l {
		if f.Metric == metric {
			return f.Value, true
		}
	}
	return NoFigure, false
}

// Values returns the values from which DeclareLoad makes the same load again, or nil for an empty one.
func (l DeclaredLoad) Values() map[string]float64 {
	if len(l) == 0 {
		return nil
	}
	values := make(map[string]float64, len(l))
	for _, f := range l {
		values[f.Metric] = f.Value.Float()
		if f.Value >= 1<<53 { // Float would round twice
			values[f.Metric] = float64(f.Value/FigureOne) + (f.Value % FigureOne).Float()
		}
	}
	return values
}

// CheckMetrics refuses a load with a metric that its type lacks. Those of the name's previous load are accepted, so
// that a list can still be put after a metric has been removed from the type.
func (n NamedShard) CheckMetrics(t sharding.TypeName, metrics []string, previous DeclaredLoad) error {
	for _, f := range n.Load {
		if _, had := previous.Of(f.Metric); !had && !slices.Contains(metrics, f.Metric) {
			return fmt.Errorf("the load of %q has the metric %q, and load.metrics of %s is %q: correct it, or add it "+
				"there", n.Name, f.Metric, t, metrics)
		}
	}
	return nil
}

func (l DeclaredLoad) size() (size int) {
	for _, f := range l {
		size += len(f.Metric) + figureBytes
	}
	return size
}
