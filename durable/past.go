package durable

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"time"
	"unique"

	"github.com/cespare/xxhash/v2"

	"github.com/droverhq/drover/internal/data/collection"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

// An entity records which release wrote its state. If its type keeps a history, it also saves states that it replaces.
//
// A saved state is a row that is read on demand. The row h lists them, and is loaded with the entity, so a turn needs
// no read to save a state. The release and the time of the present state are fields of the meta row, which every record
// writes anyway. A turn that saves nothing therefore writes no further row.

const (
	// saveInterval is how often one release's states are saved, in ms.
	saveInterval = int64(time.Minute / time.Millisecond)
	maxSaved     = 100
)

// history is the lineage and the saved states of one entity. The zero value has neither.
type history struct {
	lineage *lineage // nil: nothing is known of it
}

// present is what a history needs to know of its entity at the time of a call.
type present struct {
	now       int64         // meta.Now
	retention time.Duration // of replaced states
	active    bool          // the host supports keeper.DataOps

	version int    // of the code's state
	state   []byte // as it was last written, in that version; nil: there is none
	differs bool   // the state's row has an older version, or cannot be read
	entries collection.Mark
}

func (p present) hasRow() bool { return p.state != nil || p.differs }

// lineage says where the present state comes from. After a deletion it describes that.
type lineage struct {
	release string // "": unknown
	written int64  // ms since 1970; 0 without a history
	past    *past  // nil: nothing is saved, and there is no row

	unsaved  releaseSet      // those whose states the history lacks for a reason other than their age
	revision keeper.Revision // the highest of the states that were deleted
	origin   uint64          // see saved.Origin
	edited   int64           // see keeper.LogPage.Edited
}

// past is the history of an entity. Its exported fields are the row h.
type past struct {
	States []saved `cbor:"0,keyasint"` // oldest first
	Expire int64   `cbor:"1,keyasint"` // ns since 1970, at which expired states are next removed
	row    []byte  // of the present state, while present.differs is set
}

// saved describes a state that was replaced. Times are in ms since 1970.
type saved struct {
	Number   uint64 `cbor:"0,keyasint"` // in the key of its row
	Release  string `cbor:"1,keyasint,omitempty"`
	Written  int64  `cbor:"2,keyasint,omitempty"`
	Replaced int64  `cbor:"3,keyasint"`
	Sum      uint64 `cbor:"4,keyasint,omitempty"` // of its row; 0: the entity had no state, and there is no row
	// Origin is the Sum of the state that a revert has brought back, if this one differs from it in its revision.
	Origin uint64 `cbor:"5,keyasint,omitempty"`
	// Skewed says that it was replaced under a wrong clock, at some time between Written and Replaced.
	Skewed bool `cbor:"6,keyasint,omitempty"`
	// Entries identifies the collections that the entity had with it.
	Entries collection.Mark `cbor:"7,keyasint,omitzero"`
}

// stateSum is equal for states that differ at most in a revision that a revert has raised.
func (s saved) stateSum() uint64 { return cmp.Or(s.Origin, s.Sum) }

// value is equal for such states with equal collections.
func (s saved) value() [2]uint64 { return [2]uint64{s.stateSum(), s.Entries.Sum} }

func pastKey(number uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(keeper.PastPrefix), number)
}

func sumOf(row []byte) uint64 {
	if row == nil {
		return 0
	}
	return max(xxhash.Sum64(row), 1)
}

func millis(ns int64) int64 { return ns / int64(time.Millisecond) }

// load reads the row h.
func (h *history) load(value []byte) error {
	var p past
	err := rowDecoding.Unmarshal(value, &p)
	if err == nil {
		h.own().past = &p
	}
	return err
}

// loadLineage takes the lineage that the meta row stores.
func (h *history) loadLineage(l lineage) {
	l.past = h.own().past
	*h.lineage = l
}

// noteEdit records that an operator has changed the entity at a time, in ns.
func (h *history) noteEdit(now int64) {
	l := h.own()
	l.edited = max(l.edited+1, millis(now))
}

// lists reports whether a key is that of a saved state in the list.
func (h *history) lists(key []byte) bool {
	return slices.ContainsFunc(h.states(), func(s saved) bool { return bytes.Equal(key, pastKey(s.Number)) })
}

func (h *history) own() *lineage {
	if h.lineage == nil {
		h.lineage = &lineage{}
	}
	return h.lineage
}

func (h *history) ownPast() *past {
	if h.own().past == nil {
		h.lineage.past = &past{}
	}
	return h.lineage.past
}

// states returns the saved states, oldest first.
func (h *history) states() []saved {
	if p := h.current().past; p != nil {
		return p.States
	}
	return nil
}

// marks returns the oldest and the latest mark of the saved states, or nil if there is none. Marks are not in order,
// since a state that is saved during a revert has that of the revert's target.
func (h *history) marks() (oldest, latest *collection.Mark) {
	states := h.states()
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

// noteRow receives the state's row, which was just read or is being written as it is.
func (h *history) noteRow(at present, row []byte) {
	if at.retention == 0 {
		return
	}
	if at.differs {
		h.ownPast().row = row
	}
	h.own()
	h.boundWritten(at)
}

// boundWritten dates a write or a deletion that was made without a history. It is no later than the latest record.
func (h *history) boundWritten(at present) {
	if l := h.lineage; l != nil && l.written == 0 && at.retention > 0 && at.active {
		l.written = millis(at.now)
	}
}

// supersede is called before a release replaces or deletes the state. It saves the state if always is set, if another
// release has written it, or if none was saved lately.
func (h *history) supersede(at present, release string, always bool, out *output) {
	if !at.active {
		release, at.retention = "", 0
	}
	if h.lineage == nil && release == "" && at.retention == 0 && !always {
		return
	}
	l, states, now := h.own(), h.states(), millis(at.now)
	recent := len(states) > 0 && now-states[len(states)-1].Replaced < saveInterval
	switch {
	case at.retention == 0:
		now = 0
		recreated := !at.hasRow() && len(states) > 0 // a revert would not know of the deletion
		if always || l.release != release || recreated {
			h.replaceUnsaved(at, out)
		}
	case !at.hasRow():
		if len(states) > 0 { // records that it was deleted, and by whom
			h.save(at, nil, out)
		}
	case recent && !always && l.release == release:
	case at.differs:
		h.save(at, h.ownPast().row, out)
	default:
		h.save(at, versioned(at.version, at.state), out)
	}
	if l.release != release {
		l.release = unique.Make(release).Value()
	}
	l.written, l.origin = now, 0
	if l.past != nil {
		l.past.row = nil
	}
}

// noteDeletion is supersede for a deletion. On a full disk, a deletion must free space, so it saves nothing.
func (h *history) noteDeletion(at present, release string, diskFull func() bool, out *output) {
	switch {
	case !at.hasRow():
	case at.retention > 0 && at.active && diskFull():
		h.replaceUnsaved(at, out)
		l := h.lineage
		l.release, l.written, l.origin, l.past = unique.Make(release).Value(), millis(at.now), 0, nil
	default:
		h.supersede(at, release, true, out)
	}
}

// purge removes the saved states and the lineage, and keeps only a revision.
func (h *history) purge(revision keeper.Revision, out *output) {
	h.forgetAll(out)
	h.lineage = nil
	h.keepRevision(revision)
}

// keepRevision makes the revision of a deleted state outlive it.
func (h *history) keepRevision(r keeper.Revision) {
	if r > 0 {
		h.own().revision = r
	}
}

// noteRevert records the value of the saved state that a revert has just brought back as row.
func (h *history) noteRevert(from saved, row []byte) {
	if from.stateSum() != sumOf(row) {
		h.lineage.origin = from.stateSum()
	}
}

// current returns the lineage of the present state, which is zero if it is unknown.
func (h *history) current() lineage {
	if h.lineage == nil {
		return lineage{}
	}
	return *h.lineage
}

// forgetAll removes the saved states and the row h.
func (h *history) forgetAll(out *output) {
	if n := len(h.states()); n > 0 {
		h.forget(0, n, out)
		out.write(gone([]byte{rowPast}))
	}
}

// save adds the present state to the history. The copy does not count towards the size of the record, because the
// runtime can commit it separately; see keeper.IsHistory.
func (h *history) save(at present, row []byte, out *output) {
	p, l := h.ownPast(), h.lineage
	s := saved{
		Number: 1, Release: l.release, Written: l.written, Replaced: millis(at.now), Sum: sumOf(row),
		Origin: l.origin, Entries: at.entries,
	}
	if n := len(p.States); n > 0 {
		s.Number = p.States[n-1].Number + 1
	}
	p.States = append(p.States, s)
	if row != nil {
		out.Rows, out.saved = append(out.Rows, sharding.Row{Key: pastKey(s.Number), Value: row}), out.saved+len(row)
	}
	if len(p.States) > maxSaved {
		i := leastNeeded(p.States)
		h.forget(i, i+1, out)
	}
	h.trim(at, out)
}

// leastNeeded returns the index of the state to drop from a full history. It keeps the state before each release's
// first write and the latest deletion, then the other boundaries between releases, and spaces the rest in proportion to
// their age.
func leastNeeded(states []saved) int {
	now := states[len(states)-1].Replaced
	begun, deletion := map[string]bool{}, -1
	for i, s := range states {
		if s.Sum == 0 {
			deletion = i
		}
	}
	best, bestRank, bestGap := 0, math.MaxInt, math.Inf(1)
	for i, s := range states[:len(states)-1] {
		rank, next := 0, states[i+1]
		if next.Release != s.Release && !begun[next.Release] {
			rank, begun[next.Release] = 2, true
		} else if i == deletion {
			rank = 2
		} else if next.Release != s.Release || next.Sum == 0 || s.Sum == 0 {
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

// forget removes the saved states from one index up to another. The caller writes the row h.
func (h *history) forget(from, to int, out *output) {
	p := h.lineage.past
	for _, s := range p.States[from:to] {
		if s.Sum != 0 {
			out.Rows = append(out.Rows, gone(pastKey(s.Number)))
		}
	}
	p.States = slices.Delete(p.States, from, to)
}

// trim removes expired states, and writes the row h. Expiry is late by up to a sixteenth of the retention, so that
// an idle entity is not loaded for each of its states.
func (h *history) trim(at present, out *output) {
	p := h.lineage.past
	expiry := func(s saved) int64 { return after(s.Replaced*int64(time.Millisecond), at.retention) }
	expired := 0
	for expired < len(p.States) && expiry(p.States[expired]) <= at.now {
		expired++
	}
	h.forget(0, expired, out)
	if len(p.States) == 0 {
		p.States, p.Expire = nil, 0
		out.Rows = append(out.Rows, gone([]byte{rowPast}))
		return
	}
	p.Expire = scanTime(after(expiry(p.States[0]), at.retention/16))
	out.Rows = append(out.Rows, rowOf([]byte{rowPast}, p))
}

// expires returns when saved states are next removed, or 0.
func (h *history) expires() int64 {
	if len(h.states()) == 0 {
		return 0
	}
	return h.lineage.past.Expire
}

// expire removes expired states, if it is time.
func (h *history) expire(at present, out *output) {
	switch due := h.expires(); {
	case due == 0 || due > at.now:
	case at.retention == 0:
		h.abandon(out)
	default:
		h.trim(at, out)
	}
}

// resetClock replaces the times in the future by the present, which is the latest that they can have been.
func (h *history) resetClock(at present, out *output) {
	if h.lineage == nil {
		return
	}
	now, states := millis(at.now), h.states()
	h.lineage.written = min(h.lineage.written, now)
	for i := range states {
		if s := &states[i]; s.Replaced > now {
			s.Written, s.Replaced, s.Skewed = min(s.Written, now), now, true
		}
	}
	if len(states) > 0 && at.retention > 0 {
		h.trim(at, out)
	}
}

// releaseSet holds a 16-bit hash of each of the four releases that were added last. It is that small because it is
// part of the meta row. A collision only makes a revert more cautious.
type releaseSet uint64

func releaseHash(release string) uint16 { return max(uint16(xxhash.Sum64String(release)), 1) }

func (s releaseSet) has(release string) bool {
	for hash := releaseHash(release); s != 0; s >>= 16 {
		if uint16(s) == hash {
			return true
		}
	}
	return false
}

func (s *releaseSet) add(release string) {
	if !s.has(release) {
		*s = *s<<16 | releaseSet(releaseHash(release))
	}
}

// abandon removes the saved states before they expire, and remembers which releases wrote them.
func (h *history) abandon(out *output) {
	for _, s := range h.states() {
		h.lineage.unsaved.add(s.Release)
	}
	h.forgetAll(out)
}

// replaceUnsaved records that the present state is replaced without a copy. The saved states go too, or a revert would
// take one of them for it.
func (h *history) replaceUnsaved(at present, out *output) {
	h.abandon(out)
	if l := h.own(); at.active && (at.hasRow() || l.release != "") {
		l.unsaved.add(l.release)
	}
}
