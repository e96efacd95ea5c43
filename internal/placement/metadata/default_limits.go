package metadata

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol"
)

// A strategy's fuel of 0 means the default, which grows with the input. Releases before cluster version 12 had other
// defaults, and wrote them into the log as explicit values. The activation of that version replaces them.
const (
	formerFuel   = 50_000_000
	formerMemory = 16 << 20
	// defaultMemory is what a node registers from version 12 on if its file sets no memory.
	defaultMemory = 32 << 20
)

// withDefaultLimits returns a stored strategy as that activation leaves it. Each former default is replaced, unless
// one of some files sets that limit.
func withDefaultLimits(spec protocol.StrategySpec, files ...Filed) protocol.StrategySpec {
	setsFuel := slices.ContainsFunc(files, func(f Filed) bool { return f.Spec.Fuel != 0 })
	if spec.Fuel == formerFuel && !setsFuel {
		spec.Fuel = 0
	}
	setsMemory := slices.ContainsFunc(files, func(f Filed) bool { return f.Spec.Memory != defaultMemory })
	if spec.Memory == formerMemory && !setsMemory {
		spec.Memory = defaultMemory
	}
	return spec
}

// adoptDefaultLimits also covers the strategies that a rollback can activate. Their numbers stay. After a restart of
// the whole cluster, the registered files are those of the old processes, which spell out the former defaults.
func (t *Type) adoptDefaultLimits(restarted bool) {
	g := &t.strategy
	var files []Filed
	if !restarted {
		files = t.cluster.Filed(t.name)
	}
	g.Good = slices.Clone(g.Good) // a snapshot that is being encoded may share it
	for i := range g.Good {
		g.Good[i] = withDefaultLimits(g.Good[i], files...)
	}
	for _, spec := range []*protocol.StrategySpec{&g.Spec, &g.Shadow.Spec, &g.Reverted} {
		*spec = withDefaultLimits(*spec, files...)
	}
}
