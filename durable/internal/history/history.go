// Package history saves the states that an entity replaces, and chooses the one that a revert restores. It never
// decodes a state, and knows the entity only as a [Present].
//
// Each state has a release: the name of the deployed code that wrote it, or of an operator's tool, such as
// keeper.ByRevert. [History.BeforeWrite] saves a state when another release or an operator replaces it, before a
// deletion, and otherwise at most once a minute. At most 100 states stay, until the retention ends. Each is a row that
// is read on demand. Their list is loaded with the entity, so saving needs no read.
//
// [History.PlanRevert] chooses one of these:
//
//   - by number, that saved state;
//   - by time, the latest state written by then. If unsaved writes followed it before that time, it needs --force;
//   - by release, the state before that release's first write that has not been reverted. If another release has
//     written since, it needs --force.
//
// A revert to a version names the number of that version's last state, which is always saved. It undoes the
// deletions by newer code.
//
// The caller stores that state as a new write, so a revert can be reverted too. It also restores the collections (the
// entity's ordered maps) to the state's mark, which is a position in their undo log. Nothing else goes back: alarms,
// Sends, effects, idempotency records and the log stay. A revert deletes an entity only on request.
//
// An etag is the checksum by which an operator names the state that it expects. A revision is a counter in some states
// that clients use for compare-and-swap, so it must rise even across a deletion or a revert.
package history

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"time"
	"unique"

	"github.com/cespare/xxhash/v2"

	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

const (
	// saveInterval is how often one release's states are saved, in ms.
	saveInterval = int64(time.Minute / time.Millisecond)
	MaxSaved     = 100

	lostToSetting = "saved states are being removed, because the type has no history any more"
	lostToDisk    = "deleted entities lose their history and cannot be reverted, because the disk is full"
)

// History is the lineage and the saved states of one entity. The zero value has neither.
type History struct {
	lineage *Lineage // nil: nothing is known of it
}

// Present describes an entity at the time of a call.
type Present struct {
	Now       int64         // the entity's time, in ns since 1970
	Retention time.Duration // how long replaced states are kept; 0: none is saved
	// NotesAbsence is set unless this is the entity's first message, whose time it keeps, or the entity already has an
	// alarm.
	NotesAbsence bool
	// Upgrades is set if the write raises the version of the state.
	Upgrades bool
	// DeletedBy is the state version of the code that deletes the entity; 0: unknown.
	DeletedBy int

	Version    int             // of the state's type in the running release
	State      []byte          // as it was last written, in that version; nil: there is none
	RowDiffers bool            // the state's row has an older version, or cannot be read
	Entries    collection.Mark // identifies the contents of its collections
}

func (p Present) hasRow() bool { return p.State != nil || p.RowDiffers }

// Lineage says which release wrote the present state, or deleted the last one, and when. Its exported fields are
// stored in the meta row, beside the entity's clock and counters.
type Lineage struct {
	Release string      // "": unknown
	Written int64       // ms since 1970; 0 without a history
	index   *stateIndex // nil: nothing is saved, and there is no row

	Unsaved  ReleaseSet      // releases whose states the history lacks for a reason other than age
	Revision keeper.Revision // the highest of the states that were deleted
	Origin   uint64          // see State.Origin
	Edited   int64           // changes with each edit by an operator; see keeper.LogPage.Edited
	// AbsentUntil is a time, in ms since 1970, before which the entity had no state, or only purged ones; 0: unknown.
	AbsentUntil int64
	// Imported is the checksum of the exported line that has created the entity, or 0.
	Imported uint64
	// Purged is the time of the latest purge, in ns since 1970, or 0. It stays when the entity is created again. An
	// older release stores 1 instead of the time.
	Purged int64
}

// stateIndex lists the saved states. Its exported fields are the row h.
type stateIndex struct {
	States []State `cbor:"0,keyasint"` // oldest first
	Expire int64   `cbor:"1,keyasint"` // ns since 1970, at which expired states are next removed
	row    []byte  // of the present state, while Present.RowDiffers is set

	changes []uint64 // the numbers of the rows that follow the row h
}

// State describes a state that was replaced. Times are in ms since 1970.
type State struct {
	Number   uint64 `cbor:"0,keyasint"` // in the key of its row
	Release  string `cbor:"1,keyasint,omitempty"`
	Written  int64  `cbor:"2,keyasint,omitempty"`
	Replaced int64  `cbor:"3,keyasint"`
	Checksum uint64 `cbor:"4,keyasint,omitempty"` // of its row; 0: the entity had no state, and there is no row
	// Origin is the Checksum of the state that a revert has restored, if this one differs from it in its revision.
	Origin uint64 `cbor:"5,keyasint,omitempty"`
	// Skewed says that the entity's clock was wrong, so it was replaced at an unknown time from Written to Replaced.
	Skewed bool `cbor:"6,keyasint,omitempty"`
	// Entries identifies the collections that the entity had with it.
	Entries collection.Mark `cbor:"7,keyasint,omitzero"`
	// NoAlarms is set if the entity had no state, and is known to have had no alarm when it got the next one.
	NoAlarms bool `cbor:"8,keyasint,omitempty"`
	// Upgraded is set if code of a higher version is known to have replaced or deleted it.
	Upgraded bool `cbor:"9,keyasint,omitempty"`
	// DeletedBy is the state version of the code that is known to have deleted it, or 0.
	DeletedBy int `cbor:"10,keyasint,omitempty"`
}

// stateSum is equal for states that differ at most in a revision that a revert has raised.
func (s State) stateSum() uint64 { return cmp.Or(s.Origin, s.Checksum) }

// contents is equal for states with the same stateSum and equal collections.
func (s State) contents() [2]uint64 { return [2]uint64{s.stateSum(), s.Entries.Sum} }

// Key returns the key of a saved state's row.
func Key(number uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(keeper.PastPrefix), number)
}

// Checksum hashes a state's row. It returns 0 only for nil.
func Checksum(row []byte) uint64 {
	if row == nil {
		return 0
	}
	return max(xxhash.Sum64(row), 1)
}

// LoadLineage takes the lineage that the meta row stores.
func (h *History) LoadLineage(l Lineage) {
	l.index = h.ensureLineage().index
	*h.lineage = l
}

// NoteEdit records that an operator has changed the entity at a time, in ns.
func (h *History) NoteEdit(now int64) {
	l := h.ensureLineage()
	l.Edited = max(l.Edited+1, rows.Millis(now))
}

// NoteImport sets Lineage.Imported.
func (h *History) NoteImport(line uint64) { h.ensureLineage().Imported = line }

// HasKey reports whether a key is that of a saved state in the list.
func (h *History) HasKey(key []byte) bool {
	return slices.ContainsFunc(h.States(), func(s State) bool { return bytes.Equal(key, Key(s.Number)) })
}

func (h *History) ensureLineage() *Lineage {
	if h.lineage == nil {
		h.lineage = &Lineage{}
	}
	return h.lineage
}

func (h *History) ensureIndex() *stateIndex {
	if h.ensureLineage().index == nil {
		h.lineage.index = &stateIndex{}
	}
	return h.lineage.index
}

// States returns the saved states, oldest first.
func (h *History) States() []State {
	if p := h.Lineage().index; p != nil {
		return p.States
	}
	return nil
}

// Marks returns the oldest and the latest mark of the saved states, or nil if there is none. Marks are not in order,
// since a state that is saved during a revert has that of the revert's target.
func (h *History) Marks() (oldest, latest *collection.Mark) {
	states := h.States()
	for i := range states {
		m := &states[i].Entries
		if oldest == nil || m.Undo < oldest.Undo {
			oldest = m
		}
		if latest == nil || m.Undo > latest.Undo {
			latest = m
		}
	}
	return oldest, latest
}

// NoteRow takes the state's row, which was just loaded, or set by an operator. If Present cannot reproduce the row,
// the history keeps it in memory, to save it unchanged later.
func (h *History) NoteRow(at Present, row []byte) {
	if at.Retention == 0 {
		return
	}
	if at.RowDiffers {
		h.ensureIndex().row = row
	}
	h.ensureLineage()
	h.EstimateWriteTime(at)
}

// EstimateWriteTime dates a write or a deletion that was made without a history. It is no later than at.Now.
func (h *History) EstimateWriteTime(at Present) {
	if l := h.lineage; l != nil && l.Written == 0 && at.Retention > 0 {
		l.Written = rows.Millis(at.Now)
	}
}

// BeforeWrite is called before a release replaces or deletes the state. It saves the state if always is set, if another
// release has written it, if it is the last of its version, or if none was saved within saveInterval.
func (h *History) BeforeWrite(at Present, release string, always bool, out *rows.Output) {
	if h.lineage == nil && release == "" && at.Retention == 0 && !always {
		return
	}
	l, states, now := h.ensureLineage(), h.States(), rows.Millis(at.Now)
	recent := len(states) > 0 && now-states[len(states)-1].Replaced < saveInterval
	switch {
	case at.Retention == 0:
		now = 0
		recreated := !at.hasRow() && len(states) > 0 // a revert would not know of the deletion
		if always || l.Release != release || recreated {
			if len(states) > 0 {
				out.HistoryLoss = lostToSetting
			}
			h.replaceUnsaved(at, out)
		}
	case !at.hasRow():
		if len(states) > 0 { // records that it was deleted, and by whom
			h.save(at, nil, out)
		} else if at.NotesAbsence && (*l == Lineage{} || h.IsErased()) {
			l.AbsentUntil = now
		}
	case recent && !always && !at.Upgrades && l.Release == release:
	case at.RowDiffers:
		h.save(at, h.ensureIndex().row, out)
	default:
		h.save(at, rows.Versioned(at.Version, at.State), out)
	}
	if l.Release != release {
		l.Release = unique.Make(release).Value()
	}
	l.Written, l.Origin = now, 0
	if l.index != nil {
		l.index.row = nil
	}
}

// BeforeDelete is BeforeWrite for a deletion. On a full disk, a deletion must free space, so it saves nothing.
func (h *History) BeforeDelete(at Present, release string, diskFull func() bool, out *rows.Output) {
	switch {
	case !at.hasRow():
	case at.Retention > 0 && diskFull():
		out.HistoryLoss = lostToDisk
		h.replaceUnsaved(at, out)
		l := h.lineage
		l.Release, l.Written, l.Origin, l.index = unique.Make(release).Value(), rows.Millis(at.Now), 0, nil
	default:
		h.BeforeWrite(at, release, true, out)
	}
}

// Purge serves an operator's erasure: it removes the saved states and the lineage, and keeps only a revision.
func (h *History) Purge(revision keeper.Revision, out *rows.Output) {
	h.removeAll(out)
	h.lineage = nil
	h.KeepRevision(revision)
}

// NotePurge records the time of a purge, in ns, so that a revert does not take the erased states for lost ones.
func (h *History) NotePurge(now int64) {
	l := h.ensureLineage()
	l.Written, l.AbsentUntil = rows.Millis(now), rows.Millis(now)
	l.Purged = max(now, 1)
}

// IsErased reports whether nothing was written since a purge, given that the entity has no state.
func (h *History) IsErased() bool {
	l := h.Lineage()
	// Before cluster version 12, a purge left only the time of an edit that no release has made.
	unattributed := l.Edited != 0 && l.Release == "" && l.Unsaved == 0 && l.Written <= l.Edited
	return len(h.States()) == 0 && (unattributed || l.AbsentUntil != 0 && l.Written == l.AbsentUntil)
}

// KeepRevision makes the revision of a deleted state outlive it.
func (h *History) KeepRevision(r keeper.Revision) {
	if r > 0 {
		h.ensureLineage().Revision = r
	}
}

// NoteRevert records the checksum of the saved state that a revert has just brought back as row.
func (h *History) NoteRevert(from State, row []byte) {
	if from.stateSum() != Checksum(row) {
		h.lineage.Origin = from.stateSum()
	}
}

// Lineage returns the lineage of the present state, which is zero if it is unknown.
func (h *History) Lineage() Lineage {
	if h.lineage == nil {
		return Lineage{}
	}
	return *h.lineage
}

// removeAll removes the saved states and their list.
func (h *History) removeAll(out *rows.Output) {
	if n := len(h.States()); n > 0 {
		h.remove(0, n, out)
		h.lineage.index.write(out)
	}
}

// save adds the present state to the history. The copy does not count towards the size of the journal record, because
// the runtime can commit it separately; see keeper.IsHistory.
func (h *History) save(at Present, row []byte, out *rows.Output) {
	p, l := h.ensureIndex(), h.lineage
	s := State{
		Number: 1, Release: l.Release, Written: l.Written, Replaced: rows.Millis(at.Now), Checksum: Checksum(row),
		Origin: l.Origin, Entries: at.Entries, NoAlarms: row == nil && at.NotesAbsence, Upgraded: at.Upgrades,
		DeletedBy: at.DeletedBy,
	}
	if n := len(p.States); n > 0 {
		s.Number = p.States[n-1].Number + 1
	}
	p.States = append(p.States, s)
	if row != nil {
		out.Rows = append(out.Rows, sharding.Row{Key: Key(s.Number), Value: row})
		out.HistoryBytes += len(row)
	}
	var removed []uint64
	if len(p.States) > MaxSaved {
		i := leastNeeded(p.States)
		removed = h.remove(i, i+1, out)
	}
	removed = append(removed, h.removeExpired(at, out)...)
	p.writeSave(removed, out)
}

// leastNeeded returns the index of the state to drop from a full history. It keeps the state before each release's
// first write, the last state of each version and the latest deletion, then the other boundaries between releases, and
// spaces the rest in proportion to their age.
//
// An upgrade of many entries alternates with commands, and those boundaries would displace all other states. So only
// its last two count, which show a revert that both have written, and each release's first state.
func leastNeeded(states []State) int {
	now := states[len(states)-1].Replaced
	begun, deletion, intoUpgrade, outOfUpgrade := map[string]bool{}, -1, -1, -1
	for i, s := range states {
		if s.Checksum == 0 {
			deletion = i
		}
		if i > 0 && s.Release != states[i-1].Release && keeper.IsUpgrade(s.Release) {
			intoUpgrade = i - 1
		} else if i > 0 && s.Release != states[i-1].Release && keeper.IsUpgrade(states[i-1].Release) {
			outOfUpgrade = i - 1
		}
	}
	// first is the latest state so far that is the first of its release since a revert.
	first, sinceRevert := -1, map[string]bool{}
	best, bestRank, bestGap := 0, math.MaxInt, math.Inf(1)
	for i, s := range states[:len(states)-1] {
		rank, next := 0, states[i+1]
		alternates := (keeper.IsUpgrade(s.Release) || keeper.IsUpgrade(next.Release)) &&
			i != intoUpgrade && i != outOfUpgrade && i != first
		if s.Release == keeper.ByRevert {
			clear(sinceRevert)
		}
		if next.Release != s.Release && !sinceRevert[next.Release] {
			sinceRevert[next.Release], first, alternates = true, i+1, false
		}
		if next.Release != s.Release && !begun[next.Release] {
			rank, begun[next.Release] = 2, true
		} else if i == deletion || s.Upgraded {
			rank = 2
		} else if next.Release != s.Release && !alternates || next.Checksum == 0 || s.Checksum == 0 {
			rank = 1
		}
		gap := math.Inf(1) // the oldest state sets how far back the history reaches
		if i > 0 {
			gap = float64(next.Replaced-states[i-1].Replaced) / float64(now-s.Replaced+saveInterval)
		} else {
			rank = max(rank, 1)
		}
		if rank < bestRank || rank == bestRank && gap < bestGap {
			best, bestRank, bestGap = i, rank, gap
		}
	}
	return best
}

// remove removes the saved states from one index up to another, and returns their numbers. The caller writes the list.
func (h *History) remove(from, to int, out *rows.Output) (numbers []uint64) {
	p := h.lineage.index
	for _, s := range p.States[from:to] {
		numbers = append(numbers, s.Number)
		if s.Checksum != 0 {
			out.Rows = append(out.Rows, rows.Delete(Key(s.Number)))
		}
	}
	p.States = slices.Delete(p.States, from, to)
	return numbers
}

// removeExpired is remove for the expired states, and sets the next expiry. That is late by up to a sixteenth of the
// retention, so that an idle entity is not loaded for each of its states.
func (h *History) removeExpired(at Present, out *rows.Output) (numbers []uint64) {
	p := h.lineage.index
	expiry := func(s State) int64 { return rows.AddTime(s.Replaced*int64(time.Millisecond), at.Retention) }
	expired := 0
	for expired < len(p.States) && expiry(p.States[expired]) <= at.Now {
		expired++
	}
	numbers = h.remove(0, expired, out)
	if len(p.States) > 0 {
		p.Expire = rows.CeilSecond(rows.AddTime(expiry(p.States[0]), at.Retention/16))
	}
	return numbers
}

// trim removes expired states, and writes the list.
func (h *History) trim(at Present, out *rows.Output) {
	h.removeExpired(at, out)
	h.lineage.index.write(out)
}

// Expires returns when saved states are next removed, or 0.
func (h *History) Expires() int64 {
	if len(h.States()) == 0 {
		return 0
	}
	return h.lineage.index.Expire
}

// Expire removes expired states, if it is time.
func (h *History) Expire(at Present, out *rows.Output) {
	switch due := h.Expires(); {
	case due == 0 || due > at.Now:
	case at.Retention == 0:
		out.HistoryLoss = lostToSetting
		h.Abandon(out)
	default:
		h.trim(at, out)
	}
}

// ResetClock replaces the times in the future by the present, which is the latest that they can have been.
func (h *History) ResetClock(at Present, out *rows.Output) {
	if h.lineage == nil {
		return
	}
	now, states := rows.Millis(at.Now), h.States()
	if h.lineage.AbsentUntil > now {
		h.lineage.AbsentUntil = 0
		if !at.hasRow() && len(states) == 0 { // it stays erased
			h.lineage.AbsentUntil = now
		}
	}
	h.lineage.Written = min(h.lineage.Written, now)
	for i := range states {
		if s := &states[i]; s.Replaced > now {
			s.Written, s.Replaced, s.Skewed = min(s.Written, now), now, true
		}
	}
	if len(states) > 0 && at.Retention > 0 {
		h.trim(at, out)
	}
}

// ReleaseSet holds a 16-bit hash of each of the four releases that were added last. It is that small because it is
// part of the meta row. A collision only makes a revert more cautious.
type ReleaseSet uint64

func releaseHash(release string) uint16 { return max(uint16(xxhash.Sum64String(release)), 1) }

func (s ReleaseSet) has(release string) bool {
	for hash := releaseHash(release); s != 0; s >>= 16 {
		if uint16(s) == hash {
			return true
		}
	}
	return false
}

func (s *ReleaseSet) add(release string) {
	if !s.has(release) {
		*s = *s<<16 | ReleaseSet(releaseHash(release))
	}
}

// Abandon removes the saved states before they expire, and remembers which releases wrote them.
func (h *History) Abandon(out *rows.Output) {
	for _, s := range h.States() {
		h.lineage.Unsaved.add(s.Release)
	}
	h.removeAll(out)
}

// replaceUnsaved records that the present state is replaced without a copy. The saved states go too, or a revert would
// take one of them for it.
func (h *History) replaceUnsaved(at Present, out *rows.Output) {
	h.Abandon(out)
	if l := h.ensureLineage(); at.hasRow() || l.Release != "" {
		l.Unsaved.add(l.Release)
	}
}
