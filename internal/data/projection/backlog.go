package projection

import (
	"context"
	"time"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
)

// A sender has a bounded number of marks in memory. Turns add theirs while there is room. The others, and those of a
// former owner, are found by a scan of the shard's rows.
const (
	maxMarkBytes = 16 << 20 // of one feed on a node
	markBytes    = 256      // of a mark in memory, besides its names
)

// mark is an item that awaits its delivery. sender.mu guards it.
type mark struct {
	item
	backlog *backlog
	since   time.Time // of the earliest change that may be undelivered
	dirty   bool      // it has changed since it was last taken for a call
	stored  bool      // its row is known to exist. A scan may have seen one whose deletion was under way.
}

func (it item) size() int { return markBytes + len(it.id) + len(it.collection) + len(it.key) }

// backlog has the marks of one feed in one shard. sender.mu guards it.
type backlog struct {
	shard  *Shard
	sender *sender
	close  context.CancelFunc

	marks  map[item]*mark // nil once it is closed
	rescan bool           // a row may lie before cursor, and not be in marks
	cursor []byte         // of the scan in progress, or nil
	behind time.Time      // since when rows may be missing from marks; zero: none are
	share  Share          // of the shard, when it was last checked
}

func (s *Shard) newBacklog(d *Definition) *backlog {
	ctx, cancel := context.WithCancel(s.ctx)
	f := s.typ.senderOf(d)
	b := &backlog{shard: s, sender: f, close: cancel, marks: map[item]*mark{}, rescan: true, behind: s.typ.cfg.Wall()}
	context.AfterFunc(ctx, func() {
		defer s.typ.release(f)
		f.mu.Lock()
		defer f.mu.Unlock()
		for it := range b.marks {
			f.bytes -= it.size()
		}
		f.abandoned = f.abandoned || len(b.marks) > 0
		b.marks = nil
	})
	return b
}

// appendMarks appends the rows of the items that may have none; Shard.appending is held.
func (b *backlog) appendMarks(rows []journal.Row, items []item) []journal.Row {
	b.sender.mu.Lock()
	defer b.sender.mu.Unlock()
	for _, it := range items {
		if m := b.marks[it]; m == nil {
			rows = append(rows, markRow(b.sender.number, it, b.shard.typ.cfg.Wall()))
		} else if !m.stored {
			rows = append(rows, markRow(b.sender.number, it, m.since))
		}
	}
	return rows
}

// marked follows the append of those rows; Shard.appending is still held.
func (b *backlog) marked(items []item) {
	b.sender.mu.Lock()
	defer b.sender.mu.Unlock()
	for _, it := range items {
		m := b.marks[it]
		if m == nil && b.sender.bytes < maxMarkBytes {
			m = b.add(it, b.shard.typ.cfg.Wall())
		}
		if m != nil {
			m.dirty, m.stored = true, true
		} else {
			b.overflow()
		}
	}
}

// add queues an item, unless the backlog is closed.
func (b *backlog) add(it item, since time.Time) *mark {
	if b.marks == nil {
		return nil
	}
	m := &mark{item: it, backlog: b, since: since}
	b.marks[it] = m
	b.sender.bytes += it.size()
	b.sender.enqueue(m)
	return m
}

func (b *backlog) overflow() {
	b.rescan = true
	if b.behind.IsZero() {
		b.behind = b.shard.typ.cfg.Wall()
	}
}

// needsScan reports whether there may be further marks, and room for them. Scans have more room than turns, so that
// new changes cannot keep old ones waiting.
func (b *backlog) needsScan() bool {
	b.sender.mu.Lock()
	defer b.sender.mu.Unlock()
	if share := b.shard.share(); share != b.share { // entities return if a switch is undone
		b.share = share
		b.overflow()
	}
	return !b.behind.IsZero() && b.sender.bytes < maxMarkBytes+maxMarkBytes/4
}

func (s *Shard) scanMarks(ctx context.Context, h *shardlog.Handle, st *state) error {
	for _, b := range st.backlogs {
		if !b.needsScan() {
			continue
		}
		if err := b.scan(ctx, h.Journal()); err != nil {
			return err
		}
	}
	return nil
}

// scan queues the next rows.
func (b *backlog) scan(ctx context.Context, log journal.Log) error {
	f, s := b.sender, b.shard
	f.mu.Lock()
	if b.cursor == nil {
		b.cursor, b.rescan = sectionOf(f.number, sectionMarks), false
	}
	q := between(b.cursor, sectionOf(f.number, sectionMarks+1), stepRows)
	f.mu.Unlock()
	if err := s.awaitApplied(ctx, log, s.log.Latest()); err != nil {
		return err
	}
	rows, err := log.Select(ctx, "", q)
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range rows {
		if it, since := markIn(r); b.marks[it] == nil && s.owner.Serves(it.id) {
			b.add(it, since)
		}
	}
	b.cursor = nil
	if len(rows) == stepRows {
		b.cursor = keeper.Successor(rows[stepRows-1].Key)
	} else if !b.rescan {
		b.behind = time.Time{}
	}
	return nil
}

// acknowledge deletes the marks of delivered changes, and queues those again that are out of date. It does not wait
// for the commit: if the record is lost, the changes are delivered again.
func (b *backlog) acknowledge(ctx context.Context, p *part) error {
	s, f := b.shard, b.sender
	h, err := s.acquire(ctx)
	if err != nil {
		return err
	}
	defer h.Close()
	s.appending.Lock()
	defer s.appending.Unlock()
	d := s.state.Load().numbered(f.number)
	if d == nil {
		return nil
	}
	if rows := b.acknowledgement(p, d.Since != p.feed.Since); len(rows) > 0 {
		if _, err := s.log.Append(h.Journal(), rows); err != nil {
			return err
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range p.changes {
		if !c.more && !c.left {
			c.since = p.began
		}
		if c.dirty {
			f.enqueue(c.mark)
		} else if b.marks != nil {
			delete(b.marks, c.item)
			f.bytes -= c.size()
		}
	}
	return nil
}

func (b *backlog) acknowledgement(p *part, resynced bool) (rows []journal.Row) {
	b.sender.mu.Lock()
	defer b.sender.mu.Unlock()
	for _, c := range p.changes {
		c.dirty = c.dirty || c.more || resynced
		if !b.shard.owner.Serves(c.id) {
			continue
		}
		c.dirty = c.dirty || c.left // the switch was undone
		rows = append(rows, c.rows...)
		if !c.dirty {
			rows = append(rows, journal.Row{Key: markKey(b.sender.number, c.item)})
		}
	}
	return rows
}
