package durable

import (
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

// entityLog is the log of one entity. Its counters are meta.Event, Stated, Over and Swept.
type entityLog struct {
	entryBits byte // no row that was appended has more than 1<<entryBits bytes; 0: there was none
}

// load reads the row l.
func (l *entityLog) load(value []byte) error {
	if len(value) != 1 || value[0] == 0 {
		return errNewerRow
	}
	l.entryBits = value[0]
	return nil
}

// hasLog is false for a kind that has events, and keeps no history of them.
func (k *kind) hasLog() bool { return len(k.events) == 0 || k.history > 0 }

// hidden returns the latest event that the log no longer shows.
func (l *entityLog) hidden(k *kind, m *meta) uint64 {
	if l.entryBits > 0 && len(k.events) == 0 {
		return m.Over
	}
	return max(m.Over, m.Event-min(m.Event, k.history))
}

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

func checkAppends(w *work, values []json.RawMessage) error {
	if len(values) > contract.MaxAppends {
		return &refusalError{Code: "too-large", Text: fmt.Sprintf("a turn of %s/%s appends %d entries, and the limit is %d: "+
			"use several commands", w.entity.Type(), w.entity.ID(), len(values), contract.MaxAppends)}
	}
	for _, v := range values {
		if len(v) > contract.MaxEntry {
			return &refusalError{Code: "too-large", Text: fmt.Sprintf("an entry of the log of %s/%s has %d bytes, and the "+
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

// append writes a turn's entries, and applies its trim. The entries of a turn that deletes the entity only use up
// their positions.
func (l *entityLog) append(w *work, m *meta, out *output) {
	if len(w.appends) == 0 && w.trim == 0 {
		return
	}
	before := *m
	for _, v := range w.appends {
		m.Event++
		if w.deleted {
			continue
		}
		h := happened{At: m.Now, Event: encodeOwn(contract.OneLine(v))}
		out.write(rowOf(keyOf(rowEvent, m.Event), h))
		if size := byte(bits.Len(uint(len(v) + entryOverhead))); size > l.entryBits {
			l.entryBits = size
			out.write(sharding.Row{Key: []byte{rowLog}, Value: []byte{size}})
		}
	}
	m.Stated = m.Event
	m.Over = max(m.Over, min(w.trim, m.Event))
	if w.deleted {
		m.Over = m.Event
	}
	if *m != before && len(out.Rows) == 0 { // otherwise handle writes it
		out.write(m.row())
	}
}

// recoverPositions replaces the counters of a damaged meta row, for an entity that is about to be deleted. The stored
// entries have no gaps, so a binary search finds the last one. If all were trimmed, nothing records the last position:
// the log then continues at the Unix time in milliseconds, which no count of entries reaches.
func (l *entityLog) recoverPositions(stored keeper.Reader, now int64, m *meta) error {
	first, err := storedFrom(stored, 1)
	if err != nil {
		return err
	}
	var swept, last uint64
	switch {
	case first > 0:
		swept, last = first-1, first
		for end := uint64(contract.MaxPosition); last < end; {
			middle := end - (end-last)/2
			switch found, err := storedFrom(stored, middle); {
			case err != nil:
				return err
			case found > 0:
				last = found
			default:
				end = middle - 1
			}
		}
	case l.entryBits > 0:
		last = uint64(max(now, 0) / int64(time.Millisecond))
		swept = last
	}
	m.Event, m.Stated, m.Over, m.Swept = last, last, swept, swept
	return nil
}

// storedFrom returns the first position from a given one on that has a row, or 0 if there is none.
func storedFrom(stored keeper.Reader, position uint64) (uint64, error) {
	rows, err := eventRows(stored, position, 1)
	if err != nil || len(rows) == 0 {
		return 0, err
	}
	found, _ := numberIn(rows[0].Key) // a key without a number must not prevent the deletion
	return found, nil
}

// sweepAtOnce is how many events one record removes at most.
const sweepAtOnce = 1000

// sweep removes events that neither the state nor the history needs.
func (*entityLog) sweep(m *meta, out *output) {
	for n := 0; m.Swept < m.Over && n < sweepAtOnce && out.bytes < batchBytes; n++ {
		m.Swept++
		out.write(gone(keyOf(rowEvent, m.Swept)))
	}
}

// eventRows reads events from a number on, without the other rows that follow them.
func eventRows(stored keeper.Reader, from uint64, limit int) ([]sharding.Row, error) {
	rows, err := stored.Rows(keyOf(rowEvent, from), limit)
	return slices.DeleteFunc(rows, func(r sharding.Row) bool {
		return keeper.OnDemand(r.Key) || keeper.Selectable(r.Key)
	}), err
}
