package machine

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/durable/internal/delivery"
	"github.com/droverhq/drover/durable/internal/evolve"
	"github.com/droverhq/drover/durable/internal/history"
	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/internal/encoding/delta"
	"github.com/droverhq/drover/sharding"
)

// present describes the entity to its history.
func (e *entity) present() history.Present {
	return history.Present{
		Now: e.meta.Now, Retention: e.retention(),
		Version: e.kind.States.Version, State: e.image.Stored, RowDiffers: e.rowDiffers,
		NotesAbsence: e.meta.Created < e.meta.Now && len(e.alarms) == 0,
		Entries:      e.collections.catalog.Mark(),
	}
}

// presentAtDeletion adds the version of the code whose turn deletes the entity, since that leaves no state to show it.
func (e *entity) presentAtDeletion(w *program.Work) history.Present {
	at := e.present()
	switch {
	case at.Retention == 0 || !e.hasStateRow():
	case e.remote == nil:
		at.DeletedBy, at.Upgrades = at.Version, e.rowDiffers
	default:
		d, err := e.remote.service.Describe(w.Entity) // the turn has needed it, so this makes no call
		if err == nil {
			at.DeletedBy, at.Upgrades = d.Version, d.Version > keeper.ServiceVersion(at.State)
		}
	}
	return at
}

// retention returns how long replaced states are kept. The history of a kind with events is its events.
func (e *entity) retention() time.Duration {
	if len(e.kind.Events) > 0 {
		return 0
	}
	return e.host.History()
}

func (e *entity) hasStateRow() bool { return e.image.Stored != nil || e.rowDiffers }

// noteRow receives the state's row, which was just read or is being written as it is.
func (e *entity) noteRow(row []byte) {
	e.rowDiffers = e.stateErr != nil || !e.kind.IsCurrentVersion(row)
	e.history.NoteRow(e.present(), row)
}

// stateRow returns the value of the state's row, or nil if there is none.
func (e *entity) stateRow() ([]byte, error) {
	switch {
	case e.rowDiffers:
		return e.readStateRow()
	case e.image.Stored == nil:
		return nil, nil
	}
	return rows.Versioned(e.kind.States.Version, e.image.Stored), nil
}

// highestRevision returns the highest keeper.Revision that a caller may hold, or 0.
func (e *entity) highestRevision() keeper.Revision {
	return max(e.ownRevision(), keeper.RevisionAt(e.host.LostAt()))
}

// ownRevision is highestRevision without the writes that the type has lost.
func (e *entity) ownRevision() keeper.Revision {
	highest := e.history.Lineage().Revision
	if s, ok := e.state.(keeper.Revised); ok {
		highest = max(highest, *s.Revision())
		if e.stateErr != nil { // its revision is unknown
			highest = max(highest, keeper.RevisionAt(uint64(max(rows.Millis(e.meta.Now), 0))))
		}
	}
	return highest
}

// stateLimit returns the most bytes that the next state may have. One that an upgrade has taken above maxState may
// still shrink.
func (e *entity) stateLimit() int { return max(maxState, len(e.image.Stored)) }

// encodeState updates e.image, and reports whether the state has changed. The checks are part of encoding, and run
// even if the bytes turn out to be the same, since a change to a field that would be lost leaves them as they were.
func (e *entity) encodeState(w *program.Work) (changed bool, err error) {
	now, err := wire.EncodeValue(e.state, codec.Stored)
	unwritten := e.isNew() && len(w.Events) == 0
	switch {
	case err != nil && unwritten && program.IsZero(e.state):
		return false, nil
	case err != nil:
	case bytes.Equal(now, e.image.Known) && !e.hasUnstoredValues(), unwritten && bytes.Equal(now, e.kind.ZeroState):
		return false, nil
	default:
		var all []byte
		all, err = evolve.Merge(e.kind.States.Type, e.image, now, e.meta.StrictMerge != 0)
		if err != nil {
			break
		}
		if most := e.stateLimit(); len(all) > most {
			return false, program.StateTooLarge(w, len(all), most)
		}
		e.image = evolve.Image{Stored: all, Known: now}
		return true, nil
	}
	return false, fmt.Errorf("the state of %s/%s cannot be kept: %w", w.Entity.Type(), w.Entity.ID(), err)
}

// hasUnstoredValues reports whether loading has upgraded the state or added fields. A command may have set those to
// the values that they had, and indexes see only what is stored. A kind with events has no index.
func (e *entity) hasUnstoredValues() bool {
	return len(e.kind.Events) == 0 && (e.rowDiffers || !e.image.Complete(e.kind.States.Type))
}

// recentEvents holds the events since the latest snapshot.
type recentEvents struct {
	events []program.Event
	bytes  int  // of their rows
	tagged bool // one of them carries this program's schema
	// noSnapshot is set if a snapshot by this program would lose what a newer one has stored.
	noSnapshot bool

	// replayed is a second copy of the state, made of the snapshot and the first replayedEvents alone; or nil.
	replayed       any
	replayedEvents int
}

// add appends a stored event of the given size. own is this program's schema.
func (l *recentEvents) add(h program.Event, size int, own evolve.Schema) {
	if h.Schema != nil {
		l.tagged = l.tagged || slices.Equal(h.Schema, own)
		l.noSnapshot = l.noSnapshot || !own.Covers(h.Schema)
	}
	l.events, l.bytes = append(l.events, h), l.bytes+size
}

// A small change of a large state is stored as a delta, in the rows t 0, t 1 and so on. The rest of the package writes
// the state's row whole, and writeDelta replaces that at the end of the record. Load applies the chain.
//
// The chain is folded, by writing the row whole and deleting the deltas, when it is full, when an operator changes the
// state, and at the latest after foldAfter, because the row and the earlier deltas still have what was removed.

const (
	// bytesPerDelta bounds the chain of a state by its size, and so the time to load it.
	bytesPerDelta = 256
	foldAfter     = time.Hour
)

func deltaKey(n int) []byte { return []byte{rows.KeyDelta, byte(n)} }

// deltaBase returns the state from which the record of a message may write a delta, or nil.
func (e *entity) deltaBase(payload []byte) []byte {
	if len(e.image.Stored) < rows.MinDeltaBytes || e.rowDiffers || len(e.kind.Events) > 0 || keeper.IsData(payload) {
		return nil
	}
	return e.image.Stored
}

// writeDelta replaces the state's row in a record with a delta from base, or else deletes the chain.
func (e *entity) writeDelta(base []byte, out *rows.Output) {
	if out.StateIndex == 0 || base == nil && e.deltas.Rows == 0 {
		return
	}
	x := e.ensureExtras()
	if len(e.image.Stored) < len(base) && e.host.DiskFull() { // the store takes only records that free space
		base = nil
	}
	if e.kind.Service && base != nil && keeper.ServiceVersion(base) != keeper.ServiceVersion(e.image.Stored) {
		base = nil // see keeper.VersionIn
	}
	size := len(e.image.Stored)
	limit := rows.DeltaChain{Rows: min(size/bytesPerDelta, rows.MaxDeltas), Bytes: size / 2}
	d := x.deltas.Extend(base, e.image.Stored, limit)
	if d == nil {
		for n := range x.deltas.Rows {
			out.Write(rows.Delete(deltaKey(n)))
		}
		x.deltas = rows.DeltaChain{}
		return
	}
	out.Rows[out.StateIndex-1] = sharding.Row{Key: deltaKey(x.deltas.Rows - 1), Value: d}
	if x.foldAt == 0 {
		x.foldAt = rows.CeilSecond(rows.AddTime(e.meta.Now, foldAfter))
	}
}

// foldIfDue writes the state whole if it is time, and reports whether it has.
func (e *entity) foldIfDue(out *rows.Output) bool {
	if e.foldAt == 0 || e.foldAt > e.meta.Now {
		return false
	}
	e.foldAt = 0
	out.Write(e.meta.Row()) // it may be the only change
	if e.deltas.Rows == 0 {
		return false
	}
	row, err := e.stateRow()
	switch {
	case err != nil || e.host.DiskFull():
		e.foldAt = rows.CeilSecond(rows.AddTime(e.meta.Now, delivery.MaxBackoff))
	case !bytes.HasPrefix(row, []byte(rows.BrokenChain)):
		out.Write(sharding.Row{Key: []byte{rows.KeyState}, Value: row})
	}
	return out.StateIndex > 0
}

// stateRows collects the row of a state and its deltas.
type stateRows struct {
	base   []byte
	deltas [][]byte
	chain  rows.DeltaChain
}

// take reports whether a row is one of those.
func (s *stateRows) take(r sharding.Row) bool {
	switch {
	case string(r.Key) == keeper.StateKey:
		s.base = r.Value
	case keeper.IsDelta(r.Key):
		s.deltas = append(s.deltas, r.Value)
		s.chain = rows.DeltaChain{Rows: int(r.Key[1]) + 1, Bytes: s.chain.Bytes + len(r.Value)}
	default:
		return false
	}
	return true
}

// folded returns the row with its deltas applied, or nil if there is none.
func (s *stateRows) folded() []byte {
	row, err := delta.Fold(s.base, s.deltas)
	if err != nil {
		return slices.Concat([]byte(rows.BrokenChain), s.base)
	}
	return row
}

// readStateRow reads the state's row from the store, and applies its deltas.
func (e *entity) readStateRow() ([]byte, error) {
	found, err := e.host.Rows([]byte{rows.KeyState}, 1+e.deltas.Rows)
	var s stateRows
	for _, r := range found {
		s.take(r)
	}
	return s.folded(), err
}
