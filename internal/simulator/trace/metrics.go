package trace

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"unicode/utf8"
)

const (
	// MaxMetrics is the most metrics of a type: two of a proxy, and four of its servers.
	MaxMetrics = 6
	// maxMetricName is in bytes.
	maxMetricName = 64
	// coarseLevel is the level below which rounding loses too much.
	coarseLevel = 10
)

// CheckMetrics refuses names that cannot be those of one type's metrics.
func CheckMetrics(names []string) error {
	if len(names) > MaxMetrics {
		return fmt.Errorf("there are %d metrics: name at most %d", len(names), MaxMetrics)
	}
	for k, name := range names {
		switch {
		case name == "" || len(name) > maxMetricName || !utf8.ValidString(name):
			return errors.New("a metric needs a name of 1 to 64 bytes in UTF-8")
		case slices.Contains(names[:k], name):
			return fmt.Errorf("the metric %s is named twice: name it once", quote(name))
		}
	}
	return nil
}

// nameMetrics keeps the columns of metrics from getting another role by their names.
func (f *file) nameMetrics(metrics []string) error {
	names := map[string]string{}
	maps.Copy(names, f.names)
	for k, name := range metrics {
		names[strconv.Itoa(k)] = name
	}
	f.names, f.metrics = names, metrics
	return CheckMetrics(metrics)
}

// findMetrics finds the column of each metric.
func (h *header) findMetrics(metrics []string) error {
	for _, name := range metrics {
		matches := func(column string) bool { return normal(column) == normal(name) }
		i := slices.IndexFunc(h.names, matches)
		switch {
		case i < 0:
			return errorAt(h.line, "there is no column for the metric %s: name one of %.200q", quote(name), h.names)
		case slices.ContainsFunc(h.names[i+1:], matches):
			return errorAt(h.line, "two columns have the name %s: rename one", h.quoted(i))
		}
		h.metrics = append(h.metrics, i)
	}
	return nil
}

// checkLevels refuses a metric whose sums a node could not report. fractional says which metrics have fractions.
func (t *Trace) checkLevels(fractional []bool) error {
	for k, levels := range t.levels {
		peak := 0.0
		for _, second := range levels {
			peak = max(peak, slices.Max(second))
		}
		switch name := quote(t.Metrics[k]); {
		case peak >= math.MaxUint32:
			return errorAt(0, "the metric %s reaches %.0f in one shard, above 2^32: use a larger unit", name, peak)
		case peak < coarseLevel && fractional[k]:
			return errorAt(0, "the metric %s stays below %d in every shard, but is played in whole numbers: use a "+
				"smaller unit, such as thousandths", name, coarseLevel)
		}
	}
	return nil
}
