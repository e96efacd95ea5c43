package machine

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/droverhq/drover/durable/internal/delivery"
	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// An entity's log is its event rows. A kind with events fills them with Emit, and Options.History says how many stay.
// Any other kind, and a service, fills them with Append: such an event has no name, changes no state, is never
// replayed, and stays until it is trimmed. Numbering, deletion and sweeping are the same for both.

// entityLog is the log of one entity. Its counters are rows.Meta.LastEvent, Snapshot, Trimmed and Swept.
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

// hidden returns the latest event that the log no longer shows.
func (l *entityLog) hidden(k *program.Kind, m *rows.Meta) uint64 {
	if l.entryBits > 0 && len(k.Events) == 0 {
		return m.Trimmed
	}
	return max(m.Trimmed, m.LastEvent-min(m.LastEvent, k.History))
}

var (
	errLogOfEvents = errors.New("the log of a kind with events is its events: use Emit and Options.History instead " +
		"of Append and Trim")
	errNoHistory = errors.New("an effect asks for the log, but the kind keeps no history of its events: set " +
		"Options.History")
)

func checkAppends(w *program.Work, values []json.RawMessage) error {
	if len(values) > contract.MaxAppends {
		return wire.TooLarge("a turn of %s/%s appends %d entries, and the limit is %d: "+
			"use several commands", w.Entity.Type(), w.Entity.ID(), len(values), contract.MaxAppends)
	}
	for _, v := range values {
		if len(v) > contract.MaxEntry {
			return wire.TooLarge("an entry of the log of %s/%s has %d bytes, and the "+
				"limit is %d: append it in parts", w.Entity.Type(), w.Entity.ID(), len(v), contract.MaxEntry)
		}
	}
	return nil
}

// append writes a turn's entries, and applies its trim. The entries of a turn that deletes the entity only use up
// their positions.
func (l *entityLog) append(w *program.Work, m *rows.Meta, out *rows.Output) {
	if len(w.Appends) == 0 && w.Trim == 0 {
		return
	}
	before := *m
	for _, v := range w.Appends {
		m.LastEvent++
		if w.Deleted {
			continue
		}
		h := program.Event{At: m.Now, Data: rows.Encode(contract.OneLine(v))}
		out.Write(rows.Put(rows.NumberedKey(rows.KeyEvent, m.LastEvent), h))
		if size := byte(bits.Len(uint(len(v) + program.EntryOverhead))); size > l.entryBits {
			l.entryBits = size
			out.Write(sharding.Row{Key: []byte{rows.KeyLog}, Value: []byte{size}})
		}
	}
	m.Snapshot = m.LastEvent
	m.Trimmed = max(m.Trimmed, min(w.Trim, m.LastEvent))
	if w.Deleted {
		m.Trimmed = m.LastEvent
	}
	if *m != before && len(out.Rows) == 0 { // otherwise finish writes it
		out.Write(m.Row())
	}
}

// recoverPositions replaces the counters of a damaged meta row, for an entity that is about to be deleted. The stored
// entries have no gaps, so a binary search finds the last one. If all were trimmed, nothing records the last position:
// the log then continues at the Unix time in milliseconds, which no count of entries reaches.
func (l *entityLog) recoverPositions(stored keeper.Reader, now int64, m *rows.Meta) error {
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
	m.LastEvent, m.Snapshot, m.Trimmed, m.Swept = last, last, swept, swept
	return nil
}

// storedFrom returns the first position from a given one on that has a row, or 0 if there is none.
func storedFrom(stored keeper.Reader, position uint64) (uint64, error) {
	loaded, err := eventRows(stored, position, 1)
	if err != nil || len(loaded) == 0 {
		return 0, err
	}
	found, _ := rows.KeyNumber(loaded[0].Key) // a key without a number must not prevent the deletion
	return found, nil
}

// sweepAtOnce is how many events one record removes at most.
const sweepAtOnce = 1000

// sweep removes events that neither the state nor the history needs.
func (*entityLog) sweep(m *rows.Meta, out *rows.Output) {
	for n := 0; m.Swept < m.Trimmed && n < sweepAtOnce && out.Bytes < rows.TargetBytes; n++ {
		m.Swept++
		out.Write(rows.Delete(rows.NumberedKey(rows.KeyEvent, m.Swept)))
	}
}

// eventRows reads events from a number on, without the other rows that follow them.
func eventRows(stored keeper.Reader, from uint64, limit int) ([]sharding.Row, error) {
	found, err := stored.Rows(rows.NumberedKey(rows.KeyEvent, from), limit)
	return slices.DeleteFunc(found, func(r sharding.Row) bool {
		return keeper.OnDemand(r.Key) || keeper.Selectable(r.Key)
	}), err
}

func (e *entity) logReader() logReader {
	l := e.log.reader(e.host, e.kind, &e.meta)
	l.swept = e.sweptMark
	return l
}

// nextPosition returns the position of the next entry.
func (e *entity) nextPosition() uint64 { return e.meta.LastEvent + 1 }

// checkLog refuses changes of the log that cannot be stored, and effects that could never read it.
func (e *entity) checkLog(w *program.Work) error {
	switch {
	case !e.kind.HasLog() &&
		slices.ContainsFunc(w.Sends, func(s *delivery.Item) bool { return s.Settings().LogFrom > 0 }):
		return errNoHistory
	case len(w.Appends) == 0 && w.Trim == 0:
		return nil
	case len(e.kind.Events) > 0:
		return errLogOfEvents
	}
	return checkAppends(w, w.Appends)
}

// noteEdit records for the log's readers that an operator has changed the state or a collection.
func (e *entity) noteEdit() {
	if e.meta.LastEvent > 0 {
		e.history.NoteEdit(e.meta.Now)
	}
}

// serveLog answers a keeper.LogQuery.
func (e *entity) serveLog(in *sharding.Incoming, out *rows.Output) {
	q, err := keeper.DecodeLog[keeper.LogQuery](in.Payload)
	if err != nil {
		out.Err = fmt.Errorf("%w: %w", sharding.ErrBadMessage, err)
		return
	}
	if !e.kind.HasLog() {
		out.Err = &sharding.EntityError{Code: keeper.CodeNoLog,
			Text: fmt.Sprintf("the kind %s has events, and keeps no history of them", e.kind.Name)}
		return
	}
	if q.ByCommand() {
		rec, err := e.findRecord(q.Client, q.Seq)
		out.Err, out.Unbegun = err, err != nil
		if err != nil {
			return
		}
		if rec == nil {
			out.Err = &sharding.EntityError{Code: keeper.CodeNoCommand,
				Text: "the entity has not run a command with this key, or has forgotten it"}
			return
		}
		q.After = rec.LogAfter
	}
	var page keeper.LogPage
	out.Err = e.protect(func() error { return e.logReader().readPage(&page, q) })
	if out.Err == nil {
		page.Edited = e.history.Lineage().Edited
		out.Reply = keeper.EncodeLog(page)
	}
}

// ReadLog implements keeper.LogReader. It loads only the two rows that describe the log.
func (e *entity) ReadLog(host keeper.Host, now time.Time, payload []byte) ([]byte, error) {
	*e = *newEntity(e.kind, host, nil)
	e.records.SkipLoad()
	// In this order, in case the first append comes between.
	for _, key := range [][]byte{{rows.KeyMeta}, {rows.KeyLog}} {
		found, err := host.Rows(key, 1)
		if err == nil && len(found) > 0 && bytes.Equal(found[0].Key, key) {
			err = e.decodeRow(found[0])
		}
		if err != nil {
			return nil, err
		}
	}
	e.meta.Now = max(e.meta.Now, now.UnixNano())
	var out rows.Output
	e.serveLog(&sharding.Incoming{Payload: payload}, &out)
	return out.Reply, out.Err
}

// PastEvents implements program.Source.
func (e *entity) PastEvents(after uint64) ([]program.NumberedEvent, bool, error) {
	return e.logReader().events(after)
}

// logReader reads the log of one entity as it was when the reader was made.
type logReader struct {
	stored    keeper.Reader
	kind      *program.Kind
	created   int64 // rows.Meta.Created
	entryBits byte
	// The positions of the latest entry that was trimmed, that the log no longer shows, and that exists.
	trimmed, hidden, last uint64
	swept                 sweptMark
}

func (l *entityLog) reader(stored keeper.Reader, k *program.Kind, m *rows.Meta) logReader {
	return logReader{stored, k, m.Created, l.entryBits, m.Trimmed, l.hidden(k, m), m.LastEvent, 0}
}

// fillPage reads the entries of a query, in chunks whose size in memory is bounded.
func (l logReader) fillPage(p *keeper.LogPage, q keeper.LogQuery) error {
	// The entries that are left to read are those after low, up to high.
	low, high := max(q.After, p.First-1), min(cmp.Or(q.Before, keeper.LogEnd)-1, p.Last)
	limit, room := within(q.Limit, keeper.MaxPageEntries), within(q.Bytes, keeper.MaxPageBytes)
	chunk := uint64(16) // events, whose size is not known
	if l.entryBits > 0 {
		chunk = max(uint64(2*room)>>l.entryBits, 4)
	}
	for full := false; low < high && len(p.Entries) < limit && !full; {
		n := min(chunk, high-low, uint64(limit-len(p.Entries)))
		from := low + 1
		if q.Backward {
			from, high = high-n+1, high-n
		} else {
			low += n
		}
		rows, err := l.rows(from, int(n), q.NoWait)
		if err != nil {
			return err
		}
		full = len(rows) < int(n)
		if q.Backward {
			slices.Reverse(rows)
		}
		for _, r := range rows {
			entry, err := l.kind.LogEntry(r)
			if err != nil {
				return err
			}
			room -= entry.Size()
			if room < 0 && len(p.Entries) > 0 {
				full = true
				break
			}
			p.Entries = append(p.Entries, entry)
			if q.WithMarks {
				p.Marks = append(p.Marks, l.markOf(entryChecksum(r.Value)))
			}
		}
	}
	if q.Backward {
		slices.Reverse(p.Entries)
		slices.Reverse(p.Marks)
	}
	return nil
}

// within returns n if it is from 1 to most, and otherwise most.
func within(n, most int) int { return min(cmp.Or(max(n, 0), most), most) }

// rows reads n consecutive events, or with noWait the first of them that are committed. An event never changes, so
// the entity waits for its latest record only if it needs that one.
func (l logReader) rows(from uint64, n int, noWait bool) ([]sharding.Row, error) {
	found, err := l.stored.CommittedRows(rows.NumberedKey(rows.KeyEvent, from), n)
	found = consecutive(found, from)
	if !errors.Is(err, errors.ErrUnsupported) && (err != nil || len(found) == n || noWait) {
		return found, err
	}
	found, err = l.stored.Rows(rows.NumberedKey(rows.KeyEvent, from), n)
	found = consecutive(found, from)
	if err == nil && len(found) < n {
		err = fmt.Errorf("entry %d of the log is missing", from+uint64(len(found)))
	}
	return found, err
}

// consecutive returns the first rows that are events from a number on, without a gap.
func consecutive(found []sharding.Row, from uint64) []sharding.Row {
	for i, r := range found {
		if number, err := rows.KeyNumber(r.Key); err != nil || number != from+uint64(i) {
			return found[:i]
		}
	}
	return found
}

// markOf returns the mark of an entry with a checksum, which is 0 if that is not known.
func (l logReader) markOf(entry uint32) keeper.LogMark {
	var born [8]byte
	binary.BigEndian.PutUint64(born[:], uint64(l.created))
	return keeper.NewLogMark(uint32(xxhash.Sum64(born[:])), entry)
}

// markAt returns the mark of a position that has been used. Position 0 belongs to every history, and has none.
func (l logReader) markAt(position uint64) (keeper.LogMark, error) {
	switch {
	case position == 0:
		return 0, nil
	case position <= l.trimmed:
		return l.markOf(l.swept.checksumAt(position)), nil
	}
	rows, err := l.rows(position, 1, false)
	if err != nil {
		return 0, err
	}
	return l.markOf(entryChecksum(rows[0].Value)), nil
}

// readPage fills a page, unless the query belongs to another history.
func (l logReader) readPage(p *keeper.LogPage, q keeper.LogQuery) (err error) {
	*p = keeper.LogPage{First: l.hidden + 1, Last: l.last, After: q.After}
	var now keeper.LogMark
	if q.Mark != 0 && q.After <= p.Last {
		now, err = l.markAt(q.After)
		if err != nil {
			return err
		}
	}
	knewNoChecksum := q.After <= l.trimmed && q.Mark == l.markOf(0) // it was issued before the sweep, or by v0.10.0
	p.Replaced = !q.Mark.Matches(now) && !knewNoChecksum
	if p.Replaced {
		return nil
	}
	if err := l.fillPage(p, q); err != nil || !q.WithMarks {
		return err
	}
	switch start := p.Start(); {
	case start == q.After && now != 0:
		p.StartMark = now
	case start > q.After || len(p.Entries) == 0:
		p.StartMark, _ = l.markAt(start) // a damaged entry must not keep a reader from those after it
	}
	return nil
}

// The bounds of a page. It has one event at least.
const (
	pageEvents = 100
	pageBytes  = 1 << 20
)

// events reads a page of events.
func (l logReader) events(after uint64) (events []program.NumberedEvent, more bool, err error) {
	after = max(after, l.hidden)
	if after >= l.last {
		return nil, false, nil
	}
	rows, err := eventRows(l.stored, after+1, int(min(pageEvents, l.last-after)))
	if err != nil {
		return nil, false, err
	}
	size := 0
	for i, r := range rows {
		size += len(r.Value)
		if i > 0 && size > pageBytes {
			break
		}
		number, h, err := program.DecodeEvent(r)
		if err != nil {
			return nil, false, err
		}
		events, after = append(events, program.NumberedEvent{Number: number, Event: h}), number
	}
	return events, after < l.last, nil
}
