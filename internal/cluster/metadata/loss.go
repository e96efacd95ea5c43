package metadata

import "github.com/droverhq/drover/sharding/protocol"

// After a restore or the loss of a volume, callers may hold versions and stamps of writes that no longer exist.
// Nothing records the highest of those, so new ones start from the time of the loss. The time is in the shard map, so
// an owner knows it no later than its grant.

// maxLossGap is a day in ms, which leaves room for 86 billion versions of each entity.
const maxLossGap = 24 * 60 * 60 * 1000

// noteLoss records that a type may have lost writes. It takes the entry's time, because s.now stands still after a
// clock has been ahead.
//
// If the previous loss or after is ahead of now, versions have been counted up from there for an unknown time, so this
// leaves a gap. The gap is no larger than the lead: slight skew must not date a loss later than a future restore of an
// older backup.
func (t *Type) noteLoss(after uint64, now int64) {
	if t.cluster.version < protocol.VersionOfStateLoss {
		return
	}
	at := uint64(max(now, 0))
	if latest := max(t.lostAt, after); latest >= at {
		at = latest + min(max(latest-at, 1), maxLossGap)
	}
	t.lostAt, t.changed = at, t.cluster.index
	t.cluster.mapChanged()
}

// resyncFeeds raises the stamps of a restored type's feeds. They may have been defined long before the restore.
func (t *Type) resyncFeeds(now int64) {
	for _, p := range t.projections.All {
		if t.cluster.version >= protocol.VersionOfStateLoss && p.IsFeed() && !p.Removed() {
			t.cluster.applySetProjection(&protocol.SetProjection{Type: t.name, Key: p.Key, Resync: true}, now)
		}
	}
}
