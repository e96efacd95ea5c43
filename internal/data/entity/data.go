package entity

import (
	"strings"
	"time"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding/protocol"
)

var _ keeper.DataHost = (*keeping)(nil)

// DataActive implements keeper.DataHost.
func (k *keeping) DataActive() bool {
	version := k.cell.shard.rt.cfg.Version
	return version == nil || version() >= protocol.VersionOfData
}

// History implements keeper.DataHost.
func (k *keeping) History() time.Duration { return k.cell.shard.rt.cfg.Habits.History }

// DiskFull implements keeper.DataHost.
func (k *keeping) DiskFull() bool {
	why := k.storage.Store().Refuses()
	return why != nil && strings.Contains(why.Error(), journal.DiskFull)
}

// appendHistoryFirst appends the rows of an outcome that is too large for one record because of its saved states. Those
// go ahead, with the new rows of the index, which make them expire even if the last record is lost.
func (k *keeping) appendHistoryFirst(log, last journal.Log, rows []journal.Row) error {
	var ahead, rest []journal.Row
	for _, r := range rows {
		if r.Entity == "" && r.Value != nil || r.Entity != "" && keeper.IsHistory(r.Key) {
			ahead = append(ahead, r)
		} else {
			rest = append(rest, r)
		}
	}
	if _, err := journal.CheckRows(rest); err != nil {
		return err
	}
	for len(ahead) > 0 {
		n := len(ahead)
		for _, err := journal.CheckRows(ahead); err != nil && n > 1; _, err = journal.CheckRows(ahead[:n]) {
			n--
		}
		if err := k.append(log, ahead[:n:n]); err != nil {
			return err
		}
		ahead = ahead[n:]
	}
	return k.append(last, rest)
}

// leaveAfterBulk passivates an entity that was loaded only for a bulk operation, unless it has work. Otherwise an
// import would fill the memory, and evict the entities that callers use.
func (k *keeping) leaveAfterBulk(x *call) {
	remembered := k.cell.shard.rt.cfg.Habits.Remember
	if k.keeper != nil && k.indexed.Due != shardlog.AtOnce && !remembered && !k.waits() && !k.overdue() {
		x.StopSelf()
	}
}
