package durable

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/sharding"
)

// An entity's log is its event rows. A kind with events fills them with Emit, and Options.History says how many stay.
// Any other kind, and a service, fills them with Append: such an event has no name, changes no state, is never
// replayed, and stays until it is trimmed. Numbering, deletion and sweeping are the same for both.

// Append adds a value, as JSON of at most 1 MiB, to the entity's log, and returns its position. It is kept with the
// turn's other changes. It needs cluster version 8. A kind with events cannot append: its events are its log.
func (t *Turn) Append(value any) uint64 {
	text, err := checkedJSON(&value)
	if err != nil {
		t.on.fail(fmt.Errorf("an entry of the log cannot be encoded: %w", err))
	}
	position := t.NextPosition()
	t.on.appends = append(t.on.appends, text)
	return position
}

// NextPosition returns the position that the next entry gets. Positions are contiguous from 1, and none is used twice,
// even after Delete.
func (t *Turn) NextPosition() uint64 {
	if t.on.next == 0 {
		t.on.fail(errNoLogs)
	}
	return t.on.next + uint64(len(t.on.appends)+len(t.on.events))
}

// Trim removes the log's entries up to and including a position, at the end of the turn.
func (t *Turn) Trim(position uint64) {
	t.NextPosition() // fails the turn if the node is too old
	t.on.trim = max(t.on.trim, min(position, contract.MaxPosition))
}

var (
	errNoLogs = errors.New("logs need a newer node, and cluster version 8: upgrade the nodes, then run drover " +
		"cluster upgrade")
	errLogOfEvents = errors.New("the log of a kind with events is its events: use Emit and Options.History instead " +
		"of Append and Trim")
	errNoHistory = errors.New("an effect asks for the log, but the kind keeps no history of its events: set " +
		"Options.History")
)

// nextPosition returns the position of the next entry, or 0 until cluster version 8 is active.
func (e *entity) nextPosition() uint64 {
	if !e.host.Supports(keeper.EffectOptions) {
		return 0
	}
	return e.meta.Event + 1
}

// hasLog is false for a kind that has events, and keeps no history of them.
func (e *entity) hasLog() bool { return len(e.kind.events) == 0 || e.kind.history > 0 }

// checkLog refuses changes of the log that cannot be stored, and effects that could never read it.
func (e *entity) checkLog(w *work) error {
	switch {
	case !e.hasLog() && slices.ContainsFunc(w.sends, func(s *sending) bool { return s.options().LogFrom > 0 }):
		return errNoHistory
	case len(w.appends) == 0 && w.trim == 0:
		return nil
	case len(e.kind.events) > 0:
		return errLogOfEvents
	case !e.host.Supports(keeper.EffectOptions):
		return errNoLogs
	}
	return checkAppends(w, w.appends)
}

func checkAppends(w *work, values []json.RawMessage) error {
	if len(values) > contract.MaxAppends {
		return &Error{Code: "too-large", Text: fmt.Sprintf("a turn of %s/%s appends %d entries, and the limit is %d: "+
			"use several commands", w.entity.Type(), w.entity.ID(), len(values), contract.MaxAppends)}
	}
	for _, v := range values {
		if len(v) > contract.MaxEntry {
			return &Error{Code: "too-large", Text: fmt.Sprintf("an entry of the log of %s/%s has %d bytes, and the "+
				"limit is %d: append it in parts", w.entity.Type(), w.entity.ID(), len(v), contract.MaxEntry)}
		}
	}
	return nil
}

// entryOverhead is an upper bound on the bytes that a row adds to an entry's value.
const entryOverhead = 32

func appendedBytes(values []json.RawMessage) (size int) {
	for _, v := range values {
		size += len(v) + entryOverhead
	}
	return size
}

// keepLog writes a turn's entries, and applies its trim. The entries of a turn that deletes the entity only use up
// their positions.
func (e *entity) keepLog(w *work, out *output) {
	if len(w.appends) == 0 && w.trim == 0 {
		return
	}
	before := e.meta
	for _, v := range w.appends {
		e.meta.Event++
		if w.deleted {
			continue
		}
		h := happened{At: e.meta.Now, Event: encodeOwn(oneLine(v))}
		out.write(rowOf(keyOf(rowEvent, e.meta.Event), h))
		if size := byte(bits.Len(uint(len(v) + entryOverhead))); size > e.entryBits {
			e.entryBits = size
			out.write(sharding.Row{Key: []byte{rowLog}, Value: []byte{size}})
		}
	}
	e.meta.Stated = e.meta.Event
	if e.meta.Over = max(e.meta.Over, min(w.trim, e.meta.Event)); w.deleted {
		e.meta.Over = e.meta.Event
	}
	if e.meta != before && len(out.Rows) == 0 { // otherwise handle writes it
		out.write(e.meta.row())
	}
}

// recoverPositions replaces the counters of a damaged meta row, for an entity that is about to be deleted. The stored
// entries have no gaps, so a binary search finds the last one. If all were trimmed, nothing records the last position:
// the log then continues at the Unix time in milliseconds, which no count of entries reaches.
func (e *entity) recoverPositions() error {
	first, err := e.storedFrom(1)
	if err != nil {
		return err
	}
	var swept, last uint64
	switch {
	case first > 0:
		swept, last = first-1, first
		for end := uint64(contract.MaxPosition); last < end; {
			middle := end - (end-last)/2
			switch found, err := e.storedFrom(middle); {
			case err != nil:
				return err
			case found > 0:
				last = found
			default:
				end = middle - 1
			}
		}
	case e.entryBits > 0:
		last = uint64(max(e.now, 0) / int64(time.Millisecond))
		swept = last
	}
	e.meta.Event, e.meta.Stated, e.meta.Over, e.meta.Swept = last, last, swept, swept
	return nil
}

// storedFrom returns the first position from a given one on that has a row, or 0 if there is none.
func (e *entity) storedFrom(position uint64) (uint64, error) {
	rows, err := e.eventRows(position, 1)
	if err != nil || len(rows) == 0 {
		return 0, err
	}
	found, _ := numberIn(rows[0].Key) // a key without a number must not prevent the deletion
	return found, nil
}

// oneLine removes the line breaks of valid JSON, which can only be white space.
func oneLine(text []byte) []byte {
	if !bytes.ContainsAny(text, "\r\n") {
		return text
	}
	line := make([]byte, 0, len(text))
	for _, c := range text {
		if c != '\r' && c != '\n' {
			line = append(line, c)
		}
	}
	return line
}

// expired returns the latest event that the log no longer shows, when last is the latest of all.
func (e *entity) expired(last uint64) uint64 {
	if e.entryBits > 0 && len(e.kind.events) == 0 {
		return e.meta.Over
	}
	return max(e.meta.Over, last-min(last, e.kind.history))
}
