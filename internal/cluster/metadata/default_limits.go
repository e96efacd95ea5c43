package metadata

import (
	"slices"

	"github.com/droverhq/drover/sharding/protocol"
)

// A strategy's fuel of 0 means the default, which grows with the input. Releases before cluster version 12 had other
// defaults, and wrote them into the log as explicit values. The activation of that version replaces them.
const (
	formerFuel   = 50_000_000
	formerMemory = 16 << 20
	// defaultMemory is what a node registers from version 12 on if its file sets no memory.
	defaultMemory = 32 << 20
)

// adoptDefaultLimits replaces each former default, unless some node's file sets that limit. It covers the strategies
// that a rollback can activate too. Their numbers stay, because no decision changes.
func (t *Type) adoptDefaultLimits() {
	var setsFuel, setsMemory bool
	for _, file := range t.cluster.Filed(t.name) {
		setsFuel, setsMemory = setsFuel || file.Spec.Fuel != 0, setsMemory || file.Spec.Memory != defaultMemory
	}
	adopt := func(spec *protocol.StrategySpec) {
		if spec.Fuel == formerFuel && !setsFuel {
			spec.Fuel = 0
		}
		if spec.Memory == formerMemory && !setsMemory {
			spec.Memory = defaultMemory
		}
	}
	g := &t.strategy
	adopt(&g.Spec)
	adopt(&g.Shadow.Spec)
	adopt(&g.Reverted)
	g.Good = slices.Clone(g.Good) // a snapshot that is being encoded may share it
	for i := range g.Good {
		adopt(&g.Good[i])
	}
}
