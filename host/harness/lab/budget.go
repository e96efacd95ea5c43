package lab

import (
	"slices"
	"time"

	"github.com/droverhq/drover/pluginapi"
)

// afford removes the moves of a rebalance that exceed the copy budget, as the coordinator does. Moves to a standby and
// from a draining node are free.
func (m *meter) afford(a *Answer, percent int) {
	now := time.Duration(m.second(m.round)) * time.Second
	m.budget.Measure(now, percent, m.c.s.Load.Bytes)
	planned := len(a.Moves) + len(a.Standbys)
	a.Moves = slices.DeleteFunc(a.Moves, func(move Move) bool {
		to := m.c.node(move.To)
		free := to == pluginapi.NoTarget || m.standbyOn(move.Shard, to) != nil || m.c.goes(m.c.node(move.From))
		return !free && m.budget.Take(now, move.Shard) > 0
	})
	a.Standbys = slices.DeleteFunc(a.Standbys, func(move Move) bool { return m.budget.Take(now, move.Shard) > 0 })
	m.load.Deferred = planned - len(a.Moves) - len(a.Standbys)
}
