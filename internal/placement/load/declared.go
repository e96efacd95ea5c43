package load

import (
	"slices"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
)

// A name's declared load stands in for its figure until that has been measured. A hard limit counts the larger of the
// two, and a policy applies its limits to the figures that it is shown. So it is shown that one.

// Limited reports whether a hard limit may count a metric, and the most that such a limit allows any node. That is
// protocol.MaxFigure if there is none, or if it is not known.
type Limited func(metric string) (limited bool, most protocol.Figure)

// columnsWithDeclared returns a copy of each metric of a type, with the declared loads of its names.
func (lt *Table) columnsWithDeclared(t *metadata.Type, isLimited Limited) (columns []column) {
	for _, c := range lt.columnsOf(t) {
		columns = append(columns, column{name: c.name, values: slices.Clone(c.values)})
	}
	if metadata.DeclarationsOf(t).Names == 0 {
		return columns
	}
	for _, metric := range t.WorkerSettings().Metrics {
		k := slices.IndexFunc(columns, func(c column) bool { return c.name == metric })
		if k < 0 {
			k, columns = len(columns), append(columns, column{name: metric, values: unmeasured(int(t.NumShards()))})
		}
		limited, _ := isLimited(metric)
		for i, measured := range columns[k].values {
			columns[k].values[i] = WithDeclared(t, uint32(i), metric, measured, limited)
		}
	}
	return columns
}

// WithDeclared returns the figure that a shard counts with, given its measured one or protocol.NoFigure.
func WithDeclared(
	t *metadata.Type, shard uint32, metric string, measured protocol.Figure, limited bool,
) protocol.Figure {
	declared, declares := metadata.DeclaredLoad(t, shard, metric)
	switch {
	case declares && measured == protocol.NoFigure:
		return declared
	case declares && limited:
		return max(declared, measured)
	}
	return measured
}

// Size returns the larger of a shard's measured and declared figures for a metric, or protocol.NoFigure.
func (lt *Table) Size(t *metadata.Type, metric string, shard uint32) protocol.Figure {
	return WithDeclared(t, shard, metric, lt.Figure(t, metric, shard), true)
}
