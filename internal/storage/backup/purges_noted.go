package backup

import (
	"time"

	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// A purge can be recorded at once only in the locations of schedules. But the entity keeps the time of its latest
// purge, so each later backup knows of it. Whoever writes a backup therefore records its purges in that location.

// CollectPurges has Each list the purges that the backup's entities have had in PastPurges.
func (r *Reader) CollectPurges() { r.collectsPurges = true }

func (s *Summary) notePurge(t sharding.TypeName, row Row) {
	if row.Entity == "" || string(row.Key) != keeper.MetaKey {
		return
	}
	purge := keeper.PurgeIn(row.Value)
	if purge.Now == 0 {
		return
	}
	// The entity's clock may have been ahead. The record must still not follow this backup.
	at := time.UnixMilli(min(purge.Now/1e6, s.Began-1))
	s.PastPurges = append(s.PastPurges, NewPurge(t, string(row.Entity), purge, at))
}

// Covers reports whether there is a record of a purge, or of a later one of its entity.
func (all Purges) Covers(p Purge) bool {
	known, found := all[p.Entity]
	return found && known.Now >= p.Now
}
