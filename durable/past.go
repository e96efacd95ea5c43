package durable

import (
	"cmp"
	"encoding/binary"
	"math"
	"slices"
	"time"
	"unique"

	"github.com/cespare/xxhash/v2"

	"github.com/droverhq/drover/internal/data/codec"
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

// lineage says where the present state comes from. After a deletion it describes that.
type lineage struct {
	release string // "": unknown
	written int64  // ms since 1970; 0 without a history
	past    *past  // nil: nothing is saved, and there is no row

	unsaved  releaseSet      // see entity.unsaved
	revision keeper.Revision // the highest of the states that were deleted
	origin   uint64          // see saved.Origin
}

// past is the history of an entity. Its exported fields are the row h.
type past struct {
	States []saved `cbor:"0,keyasint"` // oldest first
	Expire int64   `cbor:"1,keyasint"` // ns since 1970, at which expired states are next removed
	row    []byte  // of the present state, while entity.rowDiffers is set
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
}

// value is equal for states that differ at most in a revision that a revert has raised.
func (s saved) value() uint64 { return cmp.Or(s.Origin, s.Sum) }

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

// storedMeta is the meta row. Older releases drop the fields of the lineage, which is then unknown.
type storedMeta struct {
	meta
	Written  int64           `cbor:"12,keyasint,omitempty"`
	Release  string          `cbor:"13,keyasint,omitempty"`
	Unsaved  releaseSet      `cbor:"14,keyasint,omitempty"`
	Revision keeper.Revision `cbor:"15,keyasint,omitempty"`
	Origin   uint64          `cbor:"16,keyasint,omitempty"`
}

// metaRow writes what rowOf would for a storedMeta.
func (e *entity) metaRow() sharding.Row {
	r := e.meta.row()
	if l := e.lineage; l != nil {
		if l.written > 0 {
			r.Value[0]++ // the head counts the entries
			r.Value = codec.AppendHead(append(r.Value, 12), codec.MajorUint, uint64(l.written))
		}
		if l.release != "" {
			r.Value[0]++
			r.Value = appendText(append(r.Value, 13), l.release)
		}
		for i, n := range [...]uint64{uint64(l.unsaved), uint64(l.revision), l.origin} {
			if n != 0 {
				r.Value[0]++
				r.Value = codec.AppendHead(append(r.Value, byte(14+i)), codec.MajorUint, n)
			}
		}
	}
	return r
}

func (e *entity) decodeMeta(value []byte) error {
	var m storedMeta
	err := rowDecoding.Unmarshal(value, &m)
	if e.meta = m.meta; m != (storedMeta{meta: m.meta}) {
		l := e.ownLineage()
		l.written, l.release = m.Written, unique.Make(m.Release).Value()
		l.unsaved, l.revision, l.origin = m.Unsaved, m.Revision, m.Origin
	}
	return err
}

func (e *entity) decodePast(value []byte) error {
	var p past
	err := rowDecoding.Unmarshal(value, &p)
	if err == nil {
		e.ownLineage().past = &p
	}
	return err
}

func (e *entity) ownLineage() *lineage {
	if e.lineage == nil {
		e.lineage = &lineage{}
	}
	return e.lineage
}

func (e *entity) ownPast() *past {
	if e.ownLineage().past == nil {
		e.lineage.past = &past{}
	}
	return e.lineage.past
}

// savedStates returns the history, oldest first.
func (e *entity) savedStates() []saved {
	if e.lineage == nil || e.lineage.past == nil {
		return nil
	}
	return e.lineage.past.States
}

// retention returns how long replaced states are kept. The history of a kind with events is its events.
func (e *entity) retention() time.Duration {
	if len(e.kind.events) == 0 {
		return e.host.History()
	}
	return 0
}

func (e *entity) hasStateRow() bool { return e.kept.all != nil || e.rowDiffers }

// noteRow prepares the history for the state's row, which was just read or is being written as it is.
func (e *entity) noteRow(row []byte) {
	if e.rowDiffers = e.stateErr != nil || !e.kind.isPresentVersion(row); e.retention() == 0 {
		return
	}
	if e.rowDiffers {
		e.ownPast().row = row
	}
	e.ownLineage()
	e.boundWritten()
}

// boundWritten dates a write or a deletion that was made without a history. It is no later than the latest record.
func (e *entity) boundWritten() {
	if l := e.lineage; l != nil && l.written == 0 && e.retention() > 0 && e.host.Supports(keeper.DataOps) {
		l.written = millis(e.meta.Now)
	}
}

// supersede is called before a release replaces or deletes the state. It saves the state if always is set, if another
// release has written it, or if none was saved lately.
func (e *entity) supersede(release string, always bool, out *output) {
	retention := e.retention()
	if !e.host.Supports(keeper.DataOps) {
		release, retention = "", 0
	}
	if e.lineage == nil && release == "" && retention == 0 && !always {
		return
	}
	l, states, now := e.ownLineage(), e.savedStates(), millis(e.meta.Now)
	recent := len(states) > 0 && now-states[len(states)-1].Replaced < saveInterval
	switch {
	case retention == 0:
		if now = 0; always || l.release != release {
			e.replaceUnsaved(out)
		}
	case !e.hasStateRow():
		if len(states) > 0 { // records that it was deleted, and by whom
			e.save(nil, out)
		}
	case always, l.release != release, !recent:
		row := e.keptRow()
		if e.rowDiffers {
			row = e.ownPast().row
		}
		e.save(row, out)
	}
	if l.release != release {
		l.release = unique.Make(release).Value()
	}
	if l.written, l.origin = now, 0; l.past != nil {
		l.past.row = nil
	}
}

// noteDeletion is supersede for a deletion. On a full disk, a deletion must free space, so it saves nothing.
func (e *entity) noteDeletion(release string, out *output) {
	switch {
	case !e.hasStateRow():
	case e.retention() > 0 && e.host.Supports(keeper.DataOps) && e.host.DiskFull():
		e.replaceUnsaved(out)
		l := e.lineage
		l.release, l.written, l.origin, l.past = unique.Make(release).Value(), millis(e.meta.Now), 0, nil
	default:
		e.supersede(release, true, out)
	}
}

// dropPast removes the history and the lineage, except for the revision.
func (e *entity) dropPast(out *output) {
	e.forgetAll(out)
	revision := e.highestRevision()
	if e.lineage = nil; revision > 0 {
		e.lineage = &lineage{revision: revision}
	}
}

// forgetAll removes the saved states and the row h.
func (e *entity) forgetAll(out *output) {
	if n := len(e.savedStates()); n > 0 {
		e.forget(0, n, out)
		out.write(gone([]byte{rowPast}))
	}
}

// save adds the present state to the history. The copy does not count towards the size of the record, because the
// runtime can commit it separately; see keeper.IsHistory.
func (e *entity) save(row []byte, out *output) {
	p, l := e.ownPast(), e.lineage
	s := saved{
		Number: 1, Release: l.release, Written: l.written, Replaced: millis(e.meta.Now), Sum: sumOf(row),
		Origin: l.origin,
	}
	if n := len(p.States); n > 0 {
		s.Number = p.States[n-1].Number + 1
	}
	if p.States = append(p.States, s); row != nil {
		out.Rows, out.saved = append(out.Rows, sharding.Row{Key: pastKey(s.Number), Value: row}), out.saved+len(row)
	}
	if len(p.States) > maxSaved {
		i := leastNeeded(p.States)
		e.forget(i, i+1, out)
	}
	e.trimPast(out)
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
func (e *entity) forget(from, to int, out *output) {
	p := e.lineage.past
	for _, s := range p.States[from:to] {
		if s.Sum != 0 {
			out.Rows = append(out.Rows, gone(pastKey(s.Number)))
		}
	}
	p.States = slices.Delete(p.States, from, to)
}

// trimPast removes expired states, and writes the row h. Expiry is late by up to a sixteenth of the retention, so that
// an idle entity is not loaded for each of its states.
func (e *entity) trimPast(out *output) {
	p, retention := e.lineage.past, e.retention()
	expiry := func(s saved) int64 { return after(s.Replaced*int64(time.Millisecond), retention) }
	expired := 0
	for expired < len(p.States) && expiry(p.States[expired]) <= e.meta.Now {
		expired++
	}
	if e.forget(0, expired, out); len(p.States) == 0 {
		p.States, p.Expire = nil, 0
		out.Rows = append(out.Rows, gone([]byte{rowPast}))
		return
	}
	p.Expire = scanTime(after(expiry(p.States[0]), retention/16))
	out.Rows = append(out.Rows, rowOf([]byte{rowPast}, p))
}

// pastExpires returns when saved states are next removed, or 0.
func (e *entity) pastExpires() int64 {
	if len(e.savedStates()) == 0 {
		return 0
	}
	return e.lineage.past.Expire
}

// expirePast removes expired states, if it is time.
func (e *entity) expirePast(out *output) {
	switch at := e.pastExpires(); {
	case at == 0 || at > e.meta.Now:
	case e.retention() == 0:
		e.abandonPast(out)
	default:
		e.trimPast(out)
	}
}
