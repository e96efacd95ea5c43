package projection

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

// part is what one shard contributes to a call. Each of its marks is in one of the four lists.
type part struct {
	backlog   *backlog
	callBytes *atomic.Int64 // of all parts
	feed      *Definition
	began     time.Time
	stamp     string
	log       journal.Log

	unread     []*mark // the call has no room for them
	changes    []change
	unreadable []*batch
	postponed  []*mark // through no fault of their own
}

// change is an item as it was read.
type change struct {
	*mark
	json []byte        // nil: there is nothing to deliver
	rows []journal.Row // to write after the delivery
	skip []byte        // the value for sectionCursors if an operator drops it; nil if that passes over no entry
	more bool          // its log has further entries
	left bool          // it was skipped, because its entity had left in a split
}

// errLater postpones one mark.
var errLater = errors.New("the item cannot be delivered yet")

// postpone gives up the part after an error of its shard.
func (p *part) postpone() {
	for _, c := range p.changes {
		p.postponed = append(p.postponed, c.mark)
	}
	p.postponed, p.changes, p.unread = append(p.postponed, p.unread...), nil, nil
}

// read returns once the changes are read and committed. It holds a token of reading while it uses the store.
func (p *part) read(ctx context.Context, reading chan struct{}) error {
	s := p.backlog.shard
	opening, cancel := context.WithTimeout(ctx, shardTimeout)
	defer cancel()
	h, err := s.acquire(opening)
	if err != nil {
		return err
	}
	defer h.Close()
	p.feed, p.log, p.began = s.state.Load().numbered(p.backlog.sender.number), h.Journal(), s.typ.cfg.Wall()
	if p.feed == nil {
		return shardlog.ErrNotHere
	}
	p.stamp = fmt.Sprintf("%s%020d%016d", FirstStamp(p.feed), uint64(h.Epoch()), s.typ.stamps.Add(1))
	if err := s.awaitApplied(opening, p.log, s.log.Latest()); err != nil {
		return err
	}
	reading <- struct{}{}
	p.readItems(ctx)
	<-reading
	confirming, cancel := context.WithTimeout(ctx, shardTimeout)
	defer cancel()
	return s.confirm(confirming)
}

// FirstStamp returns a text that sorts before all stamps since a feed's start or resync, and after all earlier ones.
func FirstStamp(d *Definition) string { return fmt.Sprintf("%014d", d.Since) }

func (p *part) readItems(ctx context.Context) {
	for began := time.Now(); len(p.unread) > 0; p.unread = p.unread[1:] {
		if p.callBytes.Load() >= maxCallBytes || time.Since(began) > workSlice {
			return
		}
		c := change{mark: p.unread[0]}
		err := p.readItem(ctx, &c)
		if !p.backlog.shard.owner.Serves(c.id) { // asked afterwards: its rows may be gone, and the child has its mark
			c, err = change{mark: c.mark, left: true}, nil
		}
		size := int64(len(c.json) + 1)
		total := p.callBytes.Add(size)
		switch {
		case errors.Is(err, errLater):
			p.postponed = append(p.postponed, c.mark)
		case err != nil:
			p.unreadable = append(p.unreadable, &batch{marks: []*mark{c.mark}, err: err})
		case total >= maxCallBytes && total > size:
			return
		default:
			p.changes = append(p.changes, c)
		}
	}
}

func (p *part) readItem(ctx context.Context, c *change) (err error) {
	if c.collection == ofPurge {
		return p.readPurge(ctx, c)
	}
	b := contract.AppendString(append(make([]byte, 0, 256), `{"id":`...), strings.ToValidUTF8(c.id, "\uFFFD"))
	if !utf8.ValidString(c.id) {
		b = appendText(b, "escapedId", url.PathEscape(c.id))
	}
	b = appendText(b, "stamp", p.stamp)
	if c.collection == "" {
		b, err = p.appendState(ctx, b, c.id)
	} else {
		b, err = p.appendEntry(ctx, b, c.item)
	}
	if err == nil && c.collection == "" && p.feed.Log {
		b, err = p.appendLog(ctx, b, c)
	}
	if err == nil {
		c.json = append(b, '}')
	}
	return err
}

func appendText(b []byte, name, text string) []byte {
	return contract.AppendString(append(append(append(b, `,"`...), name...), `":`...), text)
}

const deleted = `,"deleted":true`

func (p *part) appendEntry(ctx context.Context, b []byte, it item) ([]byte, error) {
	key := collection.RowKey(it.collection, it.key)
	values, err := lookUp(ctx, p.log, it.id, keeper.CatalogKey, string(key))
	entry, _ := collection.EntryIn(sharding.Row{Key: key, Value: values[string(key)]})
	b = appendText(appendText(b, "collection", it.collection), "key", it.key)
	if entry.Value == nil || catalogIn(values).Clearing() {
		return append(b, deleted...), err
	}
	return appendText(append(append(b, `,"value":`...), entry.Value...), "etag", keeper.ETag(entry.Value)), err
}

func (p *part) appendState(ctx context.Context, b []byte, id string) ([]byte, error) {
	var also []string
	if p.backlog.shard.typ.hasEvents {
		also = []string{keeper.MetaKey}
	}
	e, err := readEntity(ctx, p.log, id, also...)
	if err != nil || e.damage != nil {
		return nil, cmp.Or(err, e.damage)
	}
	events, err := p.readEvents(ctx, id, e.meta)
	if err != nil {
		return nil, err
	}
	x := p.backlog.shard.typ.source.Export(keeper.Stored{State: e.state, Events: events})
	switch {
	case x.Unreadable != "":
		return nil, errors.New("its state cannot be read: " + x.Unreadable)
	case x.State == nil:
		return append(b, deleted...), nil
	}
	b = strconv.AppendInt(append(b, `,"version":`...), int64(x.Version), 10)
	b = append(append(b, `,"state":`...), x.State...)
	if !x.HasEvents {
		b = appendText(b, "etag", keeper.ETag(e.state))
	}
	return b, nil
}

// readEvents returns the events that the stored state does not include.
func (p *part) readEvents(ctx context.Context, id string, meta []byte) (events []sharding.Row, _ error) {
	from, to, n := keeper.RecentEvents(meta)
	if n == 0 {
		return nil, nil
	}
	rows, err := p.log.Select(ctx, id, between(from, to, n))
	if err == nil && len(rows) < n { // a snapshot has replaced them
		err = errLater
	}
	for _, r := range rows {
		events = append(events, sharding.Row{Key: r.Key, Value: r.Value})
	}
	return events, err
}

// logProgress is the value of a row in sectionCursors. The two positions differ only after a skip, and until the next
// delivery has told the receiver of the gap.
type logProgress struct {
	passed    uint64 // the last entry that was delivered or skipped
	delivered uint64 // the last one that the receiver has, or has been told to lack
}

// logProgressIn returns the zero value for the row of an earlier resync, which starts again with the first entry.
func logProgressIn(value []byte, feed *Definition) (p logProgress) {
	rest, current := bytes.CutPrefix(value, binary.BigEndian.AppendUint64(nil, feed.Since))
	passed, n := binary.Uvarint(rest)
	if !current || n <= 0 {
		return p
	}
	skipped, _ := binary.Uvarint(rest[n:]) // 0 if it is absent
	return logProgress{passed: passed, delivered: passed - min(skipped, passed)}
}

// encode puts the number of skipped entries last, where earlier releases ignore it.
func (p logProgress) encode(feed *Definition) []byte {
	value := binary.AppendUvarint(binary.BigEndian.AppendUint64(nil, feed.Since), p.passed)
	if p.delivered < p.passed {
		value = binary.AppendUvarint(value, p.passed-p.delivered)
	}
	return value
}

// appendLog appends a page of the entries after the last delivered or skipped one, and the gap before them.
func (p *part) appendLog(ctx context.Context, b []byte, c *change) ([]byte, error) {
	key := rowKey(p.feed.Number, sectionCursors, nil, c.id, "")
	values, err := lookUp(ctx, p.log, "", string(key))
	if err != nil {
		return nil, err
	}
	progress := logProgressIn(values[string(key)], p.feed)
	q := keeper.LogQuery{WithMarks: true, After: progress.passed}
	page, err := p.backlog.shard.owner.ReadLog(ctx, p.log, c.id, q)
	if refusal, ok := errors.AsType[*sharding.EntityError](err); ok && refusal.Code == keeper.CodeNoLog {
		return b, nil
	} else if err != nil || page.Last <= progress.delivered || page.Last < q.After {
		return b, err
	}
	end := page.End().Position
	c.more = end < page.Last
	c.rows = []journal.Row{{Key: key, Value: logProgress{passed: end, delivered: end}.encode(p.feed)}}
	c.skip = logProgress{passed: end, delivered: progress.delivered}.encode(p.feed)
	if page.Start() > progress.delivered {
		b = fmt.Appendf(b, `,"gap":%d`, page.Start()-progress.delivered)
	}
	b = append(b, `,"log":[`...)
	for i, e := range page.Entries {
		cursor := keeper.LogCursor{Position: e.Position, Mark: page.MarkOf(i)}
		b = fmt.Appendf(b, `{"position":%d,"cursor":"%s","value":%s},`, e.Position, cursor, e.Value)
	}
	return append(bytes.TrimSuffix(b, []byte(",")), ']'), nil
}

// readPurge repeats the erasure of a purge once its deletions are delivered or skipped. Until then, the feed's rows
// have the keys of the entity's entries, and errors that may quote its values.
func (p *part) readPurge(ctx context.Context, c *change) error {
	b := p.backlog
	b.sender.mu.Lock()
	state := b.marks[item{id: c.id}]
	recreated := state != nil && state.since.After(c.since)
	b.sender.mu.Unlock()
	own := markKey(p.feed.Number, c.item)
	marks := withIDPrefix(p.feed.Number, sectionMarks, c.id+"\x00", 2)
	if recreated { // a busy entity always has a mark
		marks.From = own
	}
	// Marks come first, because setting a change aside replaces its mark.
	for _, q := range []journal.Query{marks, withIDPrefix(p.feed.Number, sectionFailed, c.id+"\x00", 1)} {
		rows, err := p.log.Select(ctx, "", q)
		if err != nil {
			return err
		} else if slices.ContainsFunc(rows, func(r journal.Row) bool { return !bytes.Equal(r.Key, own) }) {
			return errLater
		}
	}
	c.rows = []journal.Row{journal.Erase(c.id)}
	return nil
}
