package durable

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/droverhq/drover/internal/data/codec"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/sharding"
)

// Entry is an entry of an entity's log.
type Entry struct {
	Position uint64          `json:"position"`
	Value    json.RawMessage `json:"value"`
}

// ReadLog yields the entries of an entity's log after a position, through a node or the test kit; package client has
// its own methods. If the first position is above after+1, the entries between were trimmed. An error is the last
// element.
func ReadLog[S any](ctx context.Context, s sharding.System, of Ref[S], after uint64) iter.Seq2[Entry, error] {
	entries := readLog(ctx, s, of.Type, of.ID, keeper.LogQuery{After: after})
	return func(yield func(Entry, error) bool) {
		entries(func(e contract.Entry, err error) bool { return yield(Entry(e), err) })
	}
}

var errLogReplaced = errors.New("the log was replaced while it was read, as by a restore: read it again")

// EffectLog returns the entries that an effect has asked for with EffectOptions.LogAfter. ctx is the effect's. If it
// fails, return the error from the effect.
func EffectLog(ctx context.Context) ([]Entry, error) {
	entries, err := contract.LogOf(ctx)
	own := make([]Entry, len(entries))
	for i, e := range entries {
		own[i] = Entry(e)
	}
	if r := findRefusal(err); r != nil {
		err = (*Error)(r)
	}
	return own, err
}

// withLog lets an attempt read the entries that its effect has asked for. It asks the entity, because the attempt runs
// outside of it, and perhaps on its former owner. A trim between two pages has also removed the earlier ones.
func withLog(ctx context.Context, s sharding.System, t sharding.TypeName, id string, o options) context.Context {
	if o.LogFrom == 0 || o.LogFrom > o.LogTo {
		return ctx
	}
	return contract.WithLog(ctx, func(ctx context.Context) (entries []contract.Entry, _ error) {
		size, last := 0, uint64(0)
		for e, err := range readLog(ctx, s, t, id, keeper.LogQuery{After: o.LogFrom - 1, Before: o.LogTo + 1}) {
			if err != nil { // not wrapped: a refusal in it would end the effect
				return nil, fmt.Errorf("cannot read the log: %s", errorText(err))
			}
			if e.Position != last+1 {
				entries, size = nil, 0
			}
			last = e.Position
			size += e.Size()
			if size > contract.MaxEffectLog {
				return nil, (*refusalError)(contract.LogTooLarge(o.LogFrom - 1))
			}
			entries = append(entries, e)
		}
		if last != o.LogTo {
			return nil, nil
		}
		return entries, nil
	})
}

// logReader reads the log of one entity as it was when the reader was made.
type logReader struct {
	stored    keeper.Reader
	kind      *kind
	born      int64 // meta.Born
	entryBits byte
	// The positions of the latest entry that was trimmed, that the log no longer shows, and that exists.
	trimmed, hidden, last uint64
}

func (l *entityLog) reader(stored keeper.Reader, k *kind, m *meta) logReader {
	return logReader{stored, k, m.Born, l.entryBits, m.Over, l.hidden(k, m), m.Event}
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
			entry, err := l.kind.entryIn(r)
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
				p.Marks = append(p.Marks, l.markOf(r.Value))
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
	rows, err := l.stored.CommittedRows(keyOf(rowEvent, from), n)
	rows = consecutive(rows, from)
	if !errors.Is(err, errors.ErrUnsupported) && (err != nil || len(rows) == n || noWait) {
		return rows, err
	}
	rows, err = l.stored.Rows(keyOf(rowEvent, from), n)
	rows = consecutive(rows, from)
	if err == nil && len(rows) < n {
		err = fmt.Errorf("entry %d of the log is missing", from+uint64(len(rows)))
	}
	return rows, err
}

// consecutive returns the first rows that are events from a number on, without a gap.
func consecutive(rows []sharding.Row, from uint64) []sharding.Row {
	for i, r := range rows {
		if number, err := numberIn(r.Key); err != nil || number != from+uint64(i) {
			return rows[:i]
		}
	}
	return rows
}

// entryIn returns an event as the log shows it.
func (k *kind) entryIn(r sharding.Row) (entry contract.Entry, err error) {
	number, h, err := eventIn(r)
	entry.Position = number
	switch {
	case err != nil:
	case h.Name == "":
		err = rowDecoding.Unmarshal(h.Event, (*[]byte)(&entry.Value))
	default:
		var past pastEvent
		past, err = k.show(happenedAt{number, h}, sharding.FormatJSON)
		if err == nil {
			entry.Value, err = codec.JSON(nil, &past)
		}
	}
	if err != nil {
		return entry, fmt.Errorf("entry %d of the log cannot be read: %w", number, err)
	}
	return entry, nil
}

// markOf returns the mark of an entry's row, or with nil that of a trimmed entry.
func (l logReader) markOf(row []byte) keeper.LogMark {
	var born [8]byte
	binary.BigEndian.PutUint64(born[:], uint64(l.born))
	var entry uint32
	if row != nil {
		entry = max(uint32(xxhash.Sum64(row)), 1)
	}
	return keeper.NewLogMark(uint32(xxhash.Sum64(born[:])), entry)
}

// markAt returns the mark of a position that has been used. Position 0 belongs to every history, and has none.
func (l logReader) markAt(position uint64) (keeper.LogMark, error) {
	switch {
	case position == 0:
		return 0, nil
	case position <= l.trimmed:
		return l.markOf(nil), nil
	}
	rows, err := l.rows(position, 1, false)
	if err != nil {
		return 0, err
	}
	return l.markOf(rows[0].Value), nil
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
	p.Replaced = !q.Mark.Matches(now)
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

// readLog yields the entries that a query selects, and asks the entity for one page at a time.
func readLog(ctx context.Context, s sharding.System, t sharding.TypeName, id string, from keeper.LogQuery,
) iter.Seq2[contract.Entry, error] {
	ctx = sharding.WithCommand(ctx, sharding.Incarnation{}, 0)
	from.WithMarks = true
	return func(yield func(contract.Entry, error) bool) {
		for q := from; ; {
			var p keeper.LogPage
			reply, err := s.AskEntity(ctx, t, id, keeper.EncodeLog(q))
			if err == nil {
				p, err = keeper.DecodeLog[keeper.LogPage](reply)
			}
			if err == nil && p.Replaced {
				err = errLogReplaced
			}
			if err != nil {
				yield(contract.Entry{}, err)
				return
			}
			for _, e := range p.Entries {
				if !yield(e, nil) {
					return
				}
			}
			q.After, q.Mark = p.End().Position, p.End().Mark
			if len(p.Entries) == 0 || q.After == p.Last || q.After+1 == q.Before {
				return
			}
		}
	}
}
