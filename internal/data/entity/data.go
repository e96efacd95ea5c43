package entity

import (
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding/protocol"
)

var _ keeper.DataHost = (*keeping)(nil)

// DataActive implements keeper.DataHost.
func (k *keeping) DataActive() bool {
	version := k.cell.shard.rt.cfg.Version
	return version == nil || version() >= protocol.VersionOfData
}

// leaveAfterBulk passivates an entity that was loaded only for a bulk operation, unless it has work. Otherwise an
// import would fill the memory, and evict the entities that callers use.
func (k *keeping) leaveAfterBulk(x *call) {
	if k.keeper != nil && k.indexed.due != atOnce && !k.cell.shard.rt.cfg.Habits.Remember && !k.waits() && !k.overdue() {
		x.StopSelf()
	}
}
