package history

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/keeper"
)

// Timeline is the saved states of an entity, oldest first, followed by the present one, whose Number is 0.
type Timeline []State

// Timeline returns the saved states followed by the present one, whose row and collections are given. now is the
// host's time, in ns.
func (h *History) Timeline(row []byte, entries collection.Mark, now int64) Timeline {
	t, l := slices.Clone(h.States()), h.Lineage()
	for i := range t {
		t[i].Skewed = t[i].Skewed || t[i].Replaced > rows.Millis(now)+MaxClockSkew.Milliseconds()
	}
	return append(t, State{
		Checksum: Checksum(row), Release: l.Release, Written: l.Written, Origin: l.Origin, Entries: entries,
	})
}

// at returns the index of the latest state that is known to be written by a time, or -1. Without a history, the
// present state may be of any time.
func (t Timeline) at(ms int64) int {
	if t[len(t)-1].Written == 0 {
		return -1
	}
	for i, s := range slices.Backward(t) {
		if s.Written != 0 && s.Written <= ms {
			return i
		}
	}
	return -1
}

// writtenBy reports whether a state is a release's. So is one of its states that a revert has brought back.
func (t Timeline) writtenBy(i int, release string) bool {
	if t[i].Release != keeper.ByRevert || release == keeper.ByRevert {
		return t[i].Release == release
	}
	var writers []string
	for _, s := range t[:i] {
		if s.contents() == t[i].contents() && s.Release != keeper.ByRevert {
			writers = append(writers, s.Release)
		}
	}
	return slices.Equal(slices.Compact(writers), []string{release})
}

// firstBy returns the index of a release's first state that has not been reverted yet, or -1. other is the index of a
// later state by another release, or -1.
func (t Timeline) firstBy(release string) (first, other int) {
	first, other = -1, -1
	for i, s := range t {
		switch own := t.writtenBy(i, release); {
		case own && first < 0:
			first = i
		case own, first < 0:
		case first > 0 && s.Release == keeper.ByRevert && s.contents() == t[first-1].contents():
			first, other = -1, -1
		default:
			other = i
		}
	}
	return first, other
}

// choose returns the index of the state that a request asks for, which is -1 if the history lacks it. If that would
// lose another release's write, other is its index.
func (t Timeline) choose(r keeper.DataRequest) (target, other int) {
	switch {
	case r.Number != 0:
		return slices.IndexFunc(t, func(s State) bool { return s.Number == r.Number }), -1
	case r.Release == "":
		return t.at(r.To), -1
	}
	first, other := t.firstBy(r.Release)
	if first < 0 {
		return len(t) - 1, -1
	}
	return first - 1, other
}

// lostFrom returns when the target of a revert to a time was replaced, if that was before the time, and otherwise 0.
// The writes from then on were not saved.
func (t Timeline) lostFrom(target int, r keeper.DataRequest) int64 {
	switch {
	case target < 0 || r.Number != 0 || r.Release != "":
		return 0
	case t[target].Skewed:
		return max(t[target].Written, 1)
	case t[target].Replaced > r.To:
		return 0
	}
	return t[target].Replaced
}

// EndsVersion reports whether a saved state is known to be the last of its version, given that the next one is newer.
func (t Timeline) EndsVersion(i int) bool {
	return t[i].Upgraded || t[i].Release != t[i+1].Release || t[i].Replaced == t[i+1].Written
}

// recreatedAfter reports whether the entity was deleted after a state, and then created again other than by a revert.
func (t Timeline) recreatedAfter(target int) bool {
	for i := target + 1; i < len(t)-1; i++ {
		if t[i].Checksum == 0 && t[i+1].Release != keeper.ByRevert {
			return t[len(t)-1].Checksum != 0
		}
	}
	return false
}

// PlanRevert returns the saved state that a revert restores, or nil if the entity must stay as it is. The reply is the
// one to give if nothing is stored. etag is that of the present state, and created is the entity's creation time in ns.
func (h *History) PlanRevert(t Timeline, r keeper.DataRequest, etag string, retention time.Duration, created int64,
) (*State, keeper.DataReply) {
	target, other := t.choose(r)
	now, lostFrom := t[len(t)-1], t.lostFrom(target, r)
	unchanged := keeper.DataReply{Outcome: keeper.Unchanged, ETag: etag, LostFrom: lostFrom}
	switch gap := h.gapIn(t, target, r, retention, created); {
	case gap != "":
		reply := Declined(keeper.NoEarlierState, "%s", gap)
		reply.HistoryGap = true
		return nil, reply
	case lostFrom != 0 && !r.Force:
		return nil, Declined(keeper.Conflict, "the state of that time was not saved: the latest before it is "+
			"number %d, which lacks the writes from %s on; --force goes back to it",
			t[target].Number, time.UnixMilli(lostFrom).UTC().Format("2006-01-02T15:04:05.000Z"))
	case target >= 0 && t[target].contents() == now.contents(), target < 0 && now.Checksum == 0 && r.Number == 0:
		return nil, unchanged
	case target < 0:
		return nil, Declined(keeper.NoEarlierState, "the history has no such state: the entity was created later, "+
			"or the state has expired or was never saved")
	case t[target].Checksum == 0:
		return nil, Declined(keeper.NoEarlierState, "the entity had been deleted, and was created again later")
	}
	if why := h.conflictOfRevert(t, target, other, r, etag); why != "" {
		return nil, Declined(keeper.Conflict, "%s", why)
	}
	return &t[target], unchanged
}

// WasAbsent reports whether the entity is known to have had no state at a time, in ms, or only one that was purged.
// created is rows.Meta.Created, and now is the host's time, in ns.
func (h *History) WasAbsent(t Timeline, ms, created, now int64) bool {
	l, target := h.Lineage(), t.at(ms)
	if target >= 0 {
		return t[target].Checksum == 0 && !t[target].Skewed && t[target].Replaced > ms
	}
	until := max(rows.Millis(created), l.AbsentUntil)
	// A time in the future, or after that of a state, is from a clock that was wrong.
	return until > ms && until <= rows.Millis(now)+MaxClockSkew.Milliseconds() && until <= cmp.Or(t[0].Written, until)
}

// MayHaveAlarmFrom reports whether a present alarm can date from a time, in ms, for which WasAbsent holds.
func (t Timeline) MayHaveAlarmFrom(ms int64) bool {
	target := t.at(ms)
	return target >= 0 && !t[target].NoAlarms
}

// UpgradeRuns returns the names of the upgrades whose writes have not been reverted.
func (t Timeline) UpgradeRuns() (runs []string) {
	for _, s := range t {
		if !keeper.IsUpgrade(s.Release) || slices.Contains(runs, s.Release) {
			continue
		}
		if first, _ := t.firstBy(s.Release); first >= 0 {
			runs = append(runs, s.Release)
		}
	}
	return runs
}

// StateBefore reports whether a release has written the entity, and returns the key of the saved state that a revert of
// that release would restore, or nil. state and entries are the present row and the checksum of the collections.
func (h *History) StateBefore(release string, state []byte, entries uint64) (before []byte, written bool) {
	t := h.Timeline(state, collection.Mark{Sum: entries}, 0)
	if release == keeper.ByUpgrade {
		release = cmp.Or(append(t.UpgradeRuns(), release)...)
	}
	first, _ := t.firstBy(release)
	if h.Lineage().Unsaved.has(release) {
		return nil, true
	}
	if first > 0 && t[first-1].Checksum != 0 {
		before = Key(t[first-1].Number)
	}
	return before, first >= 0
}

// gapIn returns why the history cannot say which state a request means, or "". The entity may then need a repair that
// a revert cannot make. created is rows.Meta.Created.
func (h *History) gapIn(t Timeline, target int, r keeper.DataRequest, retention time.Duration, created int64) string {
	present, unsaved := len(t)-1, h.Lineage().Unsaved
	off := retention == 0 && t[present].Written == 0
	const whyOff = "the entity's owner keeps no history: set history in the [[type]] on every node"
	switch {
	case r.Number != 0:
	case r.Release == "":
		existed := rows.Millis(created) <= r.To && (off || h.lineage != nil)
		switch {
		case target < 0 && existed && off:
			return whyOff
		case target < 0 && existed, t.lostFrom(target, r) != 0 && t[target].Checksum == 0:
			return "the state of that time has expired, or was never saved"
		}
	case off:
		return whyOff
	case target == present && unsaved.has(r.Release), target < 0 && unsaved != 0:
		return "the release has written the entity, but the state before was not saved: the history was off, or the " +
			"disk was full"
	case target < 0 && (t[0].Checksum == 0 || t[0].Number > 1):
		return "the release has written the entity, but the state before has expired"
	}
	return ""
}

// conflictOfRevert returns what going back to a state would discard against the operator's intent, or "".
func (h *History) conflictOfRevert(t Timeline, target, other int, r keeper.DataRequest, etag string) string {
	switch {
	case r.ETag != "" && r.ETag != cmp.Or(etag, keeper.NoState):
		return fmt.Sprintf("the entity has changed: its etag is not %.40s", r.ETag)
	case r.Force:
	case other >= 0 && t[other].Release == "":
		return "an unknown release has changed the entity since"
	case other >= 0:
		return fmt.Sprintf("release %q has changed the entity since", t[other].Release)
	case r.Release != "" && h.Lineage().Unsaved.has(r.Release):
		return "the release also wrote the entity while no history was kept; --force undoes only its later writes"
	case r.Release == "" && r.ETag == "" && t.recreatedAfter(target):
		return fmt.Sprintf("the entity was deleted and created again since; --if-match %s or --force overwrites it",
			etag)
	}
	return ""
}

// Describe returns what an operator sees of a state, without its data.
func (s State) Describe() keeper.PastState {
	return keeper.PastState{Number: s.Number, Release: s.Release, Written: s.Written, Replaced: s.Replaced}
}

// MaxClockSkew is how far an entity's time may be ahead of its host's before it counts as wrong.
const MaxClockSkew = time.Minute

// Declined returns the reply to an operator's request that was not carried out, with the reason.
func Declined(o keeper.Outcome, format string, args ...any) keeper.DataReply {
	return keeper.DataReply{Outcome: o, Detail: wire.ErrorText(fmt.Errorf(format, args...))}
}
