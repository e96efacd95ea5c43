package metadata

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol"
)

// A name may declare its load. The leader accepts only metrics of the type. If one is removed later, the names keep
// their figures for it, which count again once it returns.

// Declarations summarizes the declared loads of a type.
type Declarations struct {
	// Names counts the listed names that declare a load.
	Names int
	// Changes rises whenever DeclaredLoad may have another result for some shard. It is not in snapshots, so only its
	// values for the same *Type can be compared.
	Changes uint64
}

// DeclarationsOf returns the summary of a type, in constant time.
func DeclarationsOf(t *Type) Declarations { return t.names.declarations }

// DeclaredLoad returns what the name of a shard declares for a metric of its type, or protocol.NoFigure and false.
func DeclaredLoad(t *Type, shard uint32, metric string) (protocol.Figure, bool) {
	it := t.Item(shard)
	if it == nil || len(it.Load) == 0 || !slices.Contains(t.workers.Settings.Metrics, metric) {
		return protocol.NoFigure, false
	}
	return it.Load.Of(metric)
}

// follow notes that a number has another load, if it has.
func (d *Declarations) follow(old, next protocol.DeclaredLoad) {
	if !slices.Equal(old, next) {
		d.Changes++
	}
}

// checkLoads refuses puts whose loads cannot be stored.
func checkLoads(version uint8, puts []protocol.NamedShard) Result {
	for _, put := range puts {
		if len(put.Load) == 0 {
			continue
		}
		if version < protocol.VersionOfDeclaredLoads {
			return refuse(CodeConflict, "a name can declare its load from cluster version %d on, and version %d is "+
				"active: run drover cluster upgrade", protocol.VersionOfDeclaredLoads, version)
		}
		if err := put.Load.Check(); err != nil {
			return refuse(CodeRefused, "the load of %q %v", put.Name, err)
		}
	}
	return Result{}
}

// checkMetrics refuses puts that begin to declare a metric which the type lacks. Apply does not check this, since the
// metrics may change while an entry is in flight.
func checkMetrics(t *Type, puts []protocol.NamedShard) Result {
	for _, put := range puts {
		var previous protocol.DeclaredLoad
		if old := t.listedItem(put.Name); old != nil {
			previous = old.Load
		}
		if err := put.CheckMetrics(t.name, t.workers.Settings.Metrics, previous); err != nil {
			return refuse(CodeRefused, "%v", err)
		}
	}
	return Result{}
}
