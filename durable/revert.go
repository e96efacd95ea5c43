package durable

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/data/collection"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

// timeline is the saved states of an entity, oldest first, followed by the present one, whose Number is 0.
type timeline []saved

// timeline returns the states up to the one with a row. now is the host's time.
func (h *history) timeline(row []byte, entries collection.Mark, now int64) timeline {
	t, l := slices.Clone(h.states()), h.current()
	for i := range t {
		t[i].Skewed = t[i].Skewed || t[i].Replaced > millis(now)+minClockReset.Milliseconds()
	}
	return append(t, saved{
		Sum: sumOf(row), Release: l.release, Written: l.written, Origin: l.origin, Entries: entries,
	})
}

// at returns the index of the latest state that is known to be written by a time, or -1. Without a history, the
// present state may be of any time.
func (t timeline) at(ms int64) int {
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
func (t timeline) writtenBy(i int, release string) bool {
	if t[i].Release != keeper.ByRevert || release == keeper.ByRevert {
		return t[i].Release == release
	}
	var writers []string
	for _, s := range t[:i] {
		if s.value() == t[i].value() && s.Release != keeper.ByRevert {
			writers = append(writers, s.Release)
		}
	}
	return slices.Equal(slices.Compact(writers), []string{release})
}

// firstBy returns the index of a release's first state that has not been reverted yet, or -1. other is the index of a
// later state by another release, or -1.
func (t timeline) firstBy(release string) (first, other int) {
	first, other = -1, -1
	for i, s := range t {
		switch own := t.writtenBy(i, release); {
		case own && first < 0:
			first = i
		case own, first < 0:
		case first > 0 && s.Release == keeper.ByRevert && s.value() == t[first-1].value():
			first, other = -1, -1
		default:
			other = i
		}
	}
	return first, other
}

// choose returns the index of the state that a request asks for, which is -1 if the history lacks it. If that would
// lose another release's write, other is its index.
func (t timeline) choose(r keeper.DataRequest) (target, other int) {
	switch {
	case r.Number != 0:
		return slices.IndexFunc(t, func(s saved) bool { return s.Number == r.Number }), -1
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
func (t timeline) lostFrom(target int, r keeper.DataRequest) int64 {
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

// recreatedAfter reports whether the entity was deleted after a state, and then created again other than by a revert.
func (t timeline) recreatedAfter(target int) bool {
	for i := target + 1; i < len(t)-1; i++ {
		if t[i].Sum == 0 && t[i+1].Release != keeper.ByRevert {
			return t[len(t)-1].Sum != 0
		}
	}
	return false
}

// revert puts a saved state. It never deletes the entity.
func (o operator) revert(ctx sharding.Context, r keeper.DataRequest, out *output) (keeper.DataReply, error) {
	if len(o.kind.events) > 0 {
		return rejected("%s", errPutOfEvents), nil
	}
	present, err := o.stateRow()
	if err != nil {
		return keeper.DataReply{}, err
	}
	t := o.history.timeline(present, o.collections.catalog.Mark(), o.now)
	reply, err := o.revertIn(ctx, t, r, present, out)
	for _, s := range t {
		if (s.Sum != 0 || s.Release != "") && !slices.Contains(reply.Releases, s.Release) {
			reply.Releases = append(reply.Releases, s.Release)
		}
	}
	return reply, err
}

func (o operator) revertIn(ctx sharding.Context, t timeline, r keeper.DataRequest, present []byte, out *output) (
	keeper.DataReply, error,
) {
	now := t[len(t)-1]
	target, reply := o.history.planRevert(t, r, withEntries(etagOf(present), now.Entries.Sum), o.retention(), o.meta.Born)
	if target == nil {
		return reply, nil
	}
	row, err := o.host.Row(pastKey(target.Number))
	if err != nil {
		return keeper.DataReply{}, err
	}
	if sumOf(row) != target.Sum || !o.collections.catalog.Reaches(target.Entries) {
		return rejected("state %d of the history is missing or damaged", target.Number), nil
	}
	next, err := o.prepare(ctx, keeper.DataRequest{Stored: row})
	if _, down := errors.AsType[*unavailable](err); down {
		return keeper.DataReply{}, err
	} else if err != nil {
		return rejected("%s", err), nil
	} else if bytes.Equal(next.row, present) && target.Entries.Sum == now.Entries.Sum {
		return reply, nil
	}
	if !r.DryRun {
		if c := o.collections.catalog; c.Clearing() {
			return keeper.DataReply{}, &unavailable{c.Busy()}
		}
		o.store(next, keeper.ByRevert, out)
		o.history.noteRevert(*target, next.row)
		o.revertEntries(target.Entries)
	}
	return keeper.DataReply{
		Outcome: keeper.Reverted, ETag: withEntries(keeper.ETag(next.row), target.Entries.Sum),
		States: []keeper.PastState{target.describe()}, LostFrom: reply.LostFrom,
	}, nil
}

// planRevert returns the saved state that a revert restores, or nil if the entity must stay as it is. The reply is the
// one to give if nothing is stored. etag is that of the present state, and born is the entity's creation time in ns.
func (h *history) planRevert(t timeline, r keeper.DataRequest, etag string, retention time.Duration, born int64,
) (*saved, keeper.DataReply) {
	target, other := t.choose(r)
	now, lostFrom := t[len(t)-1], t.lostFrom(target, r)
	unchanged := keeper.DataReply{Outcome: keeper.Unchanged, ETag: etag, LostFrom: lostFrom}
	switch gap := h.gapIn(t, target, r, retention, born); {
	case gap != "":
		reply := leftAlone(keeper.NoEarlierState, "%s", gap)
		reply.HistoryGap = true
		return nil, reply
	case lostFrom != 0 && !r.Force:
		return nil, leftAlone(keeper.Conflict, "the state of that time was not saved: the latest before it is number %d, "+
			"which lacks the writes from %s on; --force goes back to it", t[target].Number, timeText(lostFrom))
	case target >= 0 && t[target].value() == now.value(), target < 0 && now.Sum == 0 && r.Number == 0:
		return nil, unchanged
	case target < 0:
		return nil, leftAlone(keeper.NoEarlierState, "the history has no such state: the entity was created later, "+
			"or the state has expired or was never saved")
	case t[target].Sum == 0:
		return nil, leftAlone(keeper.NoEarlierState, "the entity had been deleted, and was created again later")
	}
	if why := h.conflictOfRevert(t, target, other, r, etag); why != "" {
		return nil, leftAlone(keeper.Conflict, "%s", why)
	}
	return &t[target], unchanged
}

// stateBefore reports whether a release has written the entity, and returns the key of the saved state that a revert of
// that release would restore, or nil. state and entries are the present row and the checksum of the collections.
func (h *history) stateBefore(release string, state []byte, entries uint64) (before []byte, written bool) {
	t := h.timeline(state, collection.Mark{Sum: entries}, 0)
	first, _ := t.firstBy(release)
	if h.current().unsaved.has(release) {
		return nil, true
	}
	if first > 0 && t[first-1].Sum != 0 {
		before = pastKey(t[first-1].Number)
	}
	return before, first >= 0
}

// gapIn returns why the history cannot say which state a request means, or "". The entity may then need a repair that
// a revert cannot make. born is meta.Born.
func (h *history) gapIn(t timeline, target int, r keeper.DataRequest, retention time.Duration, born int64) string {
	present, unsaved := len(t)-1, h.current().unsaved
	off := retention == 0 && t[present].Written == 0
	const whyOff = "the entity's owner keeps no history: set history in the [[type]] on every node"
	switch {
	case r.Number != 0:
	case r.Release == "":
		existed := millis(born) <= r.To && (off || h.lineage != nil)
		switch {
		case target < 0 && existed && off:
			return whyOff
		case target < 0 && existed, t.lostFrom(target, r) != 0 && t[target].Sum == 0:
			return "the state of that time has expired, or was never saved"
		}
	case off:
		return whyOff
	case target == present && unsaved.has(r.Release), target < 0 && unsaved != 0:
		return "the release has written the entity, but the state before was not saved: the history was off, or the " +
			"disk was full"
	case target < 0 && (t[0].Sum == 0 || t[0].Number > 1):
		return "the release has written the entity, but the state before has expired"
	}
	return ""
}

// conflictOfRevert returns what going back to a state would discard against the operator's intent, or "".
func (h *history) conflictOfRevert(t timeline, target, other int, r keeper.DataRequest, etag string) string {
	switch {
	case r.ETag != "" && r.ETag != cmp.Or(etag, keeper.NoState):
		return fmt.Sprintf("the entity has changed: its etag is not %.40s", r.ETag)
	case r.Force:
	case other >= 0 && t[other].Release == "":
		return "an unknown release has changed the entity since"
	case other >= 0:
		return fmt.Sprintf("release %q has changed the entity since", t[other].Release)
	case r.Release != "" && h.current().unsaved.has(r.Release):
		return "the release also wrote the entity while no history was kept; --force undoes only its later writes"
	case r.Release == "" && r.ETag == "" && t.recreatedAfter(target):
		return fmt.Sprintf("the entity was deleted and created again since; --if-match %s or --force overwrites it",
			etag)
	}
	return ""
}

func timeText(ms int64) string { return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z") }

func (s saved) describe() keeper.PastState {
	return keeper.PastState{Number: s.Number, Release: s.Release, Written: s.Written, Replaced: s.Replaced}
}

// listPast replies with a page of the history, newest first. The first page begins with the present state.
func (o operator) listPast(before uint64) (reply keeper.DataReply, err error) {
	if len(o.kind.events) > 0 {
		return rejected("the kind has events, which are its history: see drover entity log"), nil
	}
	present, err := o.stateRow()
	if err != nil {
		return reply, err
	}
	t, size := o.history.timeline(present, o.collections.catalog.Mark(), o.now), 0
	reply.Retention = o.retention()
	for _, s := range slices.Backward(t) {
		if before != 0 && (s.Number == 0 || s.Number >= before) || len(t) == 1 && present == nil {
			continue
		}
		if size > reportState && reply.States[len(reply.States)-1].Number != 0 {
			reply.Next = reply.States[len(reply.States)-1].Number
			break
		}
		row := present
		if s.Number != 0 {
			row, err = o.host.Row(pastKey(s.Number))
			if err != nil {
				return reply, err
			}
		}
		reply.States, size = append(reply.States, o.showPast(s, row)), size+len(row)
	}
	return reply, nil
}

func (o operator) showPast(s saved, row []byte) keeper.PastState {
	p := s.describe()
	if s.Sum == 0 {
		return p
	}
	p.ETag = withEntries(fmt.Sprintf("%016x", s.Sum), s.Entries.Sum)
	p.OtherEntries = s.Entries.Sum != o.collections.catalog.Mark().Sum
	err := o.protect(func() (err error) {
		if row == nil {
			return errors.New("its row is missing")
		}
		p.Version, p.State, err = o.kind.storedJSON(keeper.Stored{State: row})
		return err
	})
	if err == nil && len(p.State) > reportState {
		err = fmt.Errorf("its JSON has %d bytes", len(p.State))
	}
	if err != nil {
		p.State, p.Omitted = nil, errorText(err)
	}
	return p
}
