package metadata

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
)

// A hard limit has to hold for a leader that has no reports yet. So the log has the last figures of the metrics under
// one. The leader decides which those are, and when a figure is worth an entry (package load).
//
// A figure goes in the entry that makes it meaningless: one that deletes a name or changes its data, resizes a worker
// type, or removes the metric from it. Figures are not in the shard map, so they change no revision.

// storedMetric has the figures of one metric.
type storedMetric struct {
	name    string
	figures []protocol.Figure // by shard; never empty, but without the shards that were added since its last write
}

// StoredMetrics returns the metrics of a type that have stored figures.
func StoredMetrics(t *Type) (metrics []string) {
	for _, m := range t.measured {
		metrics = append(metrics, m.name)
	}
	return metrics
}

// Figures are those that the log has of one metric, by shard. They may end before the last shard.
type Figures []protocol.Figure

// Of returns the figure of a shard, or protocol.NoFigure.
func (f Figures) Of(shard uint32) protocol.Figure {
	if int(shard) >= len(f) {
		return protocol.NoFigure
	}
	return f[shard]
}

// StoredFigures returns nil if a metric is not stored. The result is valid until the next entry, and read only.
func StoredFigures(t *Type, metric string) Figures {
	if k := findMetric(t, metric); k >= 0 {
		return t.measured[k].figures
	}
	return nil
}

func findMetric(t *Type, metric string) int {
	return slices.IndexFunc(t.measured, func(m storedMetric) bool { return m.name == metric })
}

// MayStoreMetric reports whether the log takes figures of a metric. It knows only the metrics of worker types.
func MayStoreMetric(t *Type, metric string) bool {
	if t.workers != nil && !slices.Contains(t.workers.Settings.Metrics, metric) {
		return false
	}
	return len(t.measured) < protocol.MaxStoredMetrics || findMetric(t, metric) >= 0
}

// MayStoreFigure reports whether the log takes a figure for a shard. It takes none for a number without a listed name.
func MayStoreFigure(t *Type, shard uint32) bool {
	return shard < t.numShards && (!t.Named() || t.items[shard].listed())
}

// storeFigures applies an entry. It refuses nothing, because the leader writes again what is still missing.
func storeFigures(s *State, e *protocol.StoreFigures) Result {
	t := s.Type(e.Type)
	if t == nil || t.created > e.ReadAt || t.numShards != e.Shards {
		return Result{}
	}
	if e.Drop {
		t.measured = slices.DeleteFunc(t.measured, func(m storedMetric) bool { return m.name == e.Metric })
		return Result{}
	}
	for _, f := range e.Figures {
		i := uint32(f.Shard)
		if !MayStoreFigure(t, i) {
			continue
		}
		applies := t.changedAt[i] <= e.ReadAt
		if e.Restored {
			applies = StoredFigures(t, e.Metric).Of(i) == protocol.NoFigure
		}
		if applies {
			setFigure(t, e.Metric, i, f.Figure)
		}
	}
	return Result{}
}

func setFigure(t *Type, metric string, shard uint32, figure protocol.Figure) {
	if !MayStoreMetric(t, metric) {
		return
	}
	k := findMetric(t, metric)
	if k < 0 {
		k = len(t.measured)
		t.measured = append(t.measured, storedMetric{name: metric})
	}
	m := &t.measured[k]
	for len(m.figures) < int(t.numShards) {
		m.figures = append(m.figures, protocol.NoFigure)
	}
	if figure != protocol.NoFigure {
		figure = min(figure, protocol.MaxFigure)
	}
	m.figures[shard] = figure
}

// storeMeasured takes the figures that a restore puts together with their names.
func storeMeasured(t *Type, names []protocol.MeasuredName) {
	for _, n := range names {
		i, r := t.FindName(n.Name)
		if r.Code != "" {
			continue
		}
		for _, f := range n.Figures {
			setFigure(t, f.Metric, i, f.Value)
		}
	}
}

func forgetFigures(t *Type, shard uint32) {
	for _, m := range t.measured {
		if int(shard) < len(m.figures) {
			m.figures[shard] = protocol.NoFigure
		}
	}
}

// dropRemovedMetrics follows a change of a worker type's settings.
func dropRemovedMetrics(t *Type) {
	t.measured = slices.DeleteFunc(t.measured, func(m storedMetric) bool {
		return !slices.Contains(t.workers.Settings.Metrics, m.name)
	})
}

// metricForm is a storedMetric in a snapshot.
type metricForm struct {
	Name    string `cbor:"0,keyasint"`
	Figures []byte `cbor:"1,keyasint"` // see protocol.PackFigures
}

func metricForms(t *Type) (forms []metricForm) {
	for _, m := range t.measured {
		forms = append(forms, metricForm{m.name, protocol.PackFigures(m.figures)})
	}
	return forms
}

func restoreMetrics(t *Type, forms []metricForm) error {
	for _, f := range forms {
		figures, err := protocol.UnpackFigures(f.Figures, t.numShards)
		if err != nil {
			return fmt.Errorf("metric %q: %w", f.Name, err)
		}
		if len(figures) == 0 || len(t.measured) == protocol.MaxStoredMetrics || findMetric(t, f.Name) >= 0 {
			return fmt.Errorf("metric %q is empty, repeated or one too many", f.Name)
		}
		t.measured = append(t.measured, storedMetric{f.Name, figures})
	}
	return nil
}
