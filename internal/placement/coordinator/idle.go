package coordinator

import "github.com/droverhq/drover/sharding"

// StrategyIdle reports whether this server leads, and a type's strategy has nothing to decide at present.
func (m *Machine) StrategyIdle(name sharding.TypeName) bool {
	r := m.runs[name]
	return r != nil && r.scheduler.StrategyIdle()
}
