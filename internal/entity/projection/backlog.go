package projection

import (
	"context"
	"time"

	"github.com/droverhq/drover/internal/base/iolock"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
)

// A sender has a bounded number of marks in memory. Turns add theirs while there is room. The others, and those of a
// former owner, are found by a scan of the shard's rows.
const (
	maxMarkBytes = 16 << 20 // of one feed on a node
	markBytes    = 256      // of a mark in memory, besides its names
)

// While the queue is congested, scans stop at congestedBytes, and refused marks beyond evictBytes are left to a later
// scan. That keeps room for the changes of other tenants.
func (f *sender) congestedBytes() int { return f.maxBytes / 2 }
func (f *sender) evictBytes() int     { return f.maxBytes * 3 / 4 }

// mark is an item that awaits its delivery. sender.mu guards it.
type mark struct {
	item
	backlog *backlog
	since   time.Time // of the earliest change that may be undelivered
	dirty   bool      // it has changed since it was last taken for a call
	stored  bool      // its row is known to exist. A scan may have seen one whose deletion was under way.
	retry   bool      // it belongs to sender.retries, and is in backlog.marks only during a call
	failed  bool      // it is counted in backlog.failed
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

	failed failures
	// updating is held from a read of sectionFailed until the tallies reflect it, and during each write there.
	updating iolock.Mutex
	updated  journal.Position // of the latest such write; guarded by updating alone
}

func (s *Shard) newBacklog(d *Definition) *backlog {
	ctx, cancel := context.WithCancel(s.ctx)
	f := s.typ.senderOf(d)
	b := &backlog{shard: s, sender: f, close: cancel, marks: map[item]*mark{}, rescan: true, behind: s.typ.cfg.Wall()}
	b.failed.recount = true
	context.AfterFunc(ctx, func() {
		defer s.typ.release(f)
		f.mu.Lock()
		defer f.mu.Unlock()
		for it := range b.marks {
			f.bytes -= it.size()
		}
		f.abandoned = true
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
		if m == nil && b.sender.bytes < b.sender.maxBytes {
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

// forget removes a mark that is in no queue from the memory.
func (b *backlog) forget(m *mark) {
	if b.marks[m.item] == m {
		delete(b.marks, m.item)
		b.sender.bytes -= m.size()
	}
}

// evict is forget for a mark whose row stays.
func (b *backlog) evict(m *mark) {
	b.forget(m)
	b.overflow()
	if m.since.Before(b.behind) {
		b.behind = m.since
	}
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
		b.share, b.failed.recount, b.failed.counted = share, true, false
		b.overflow()
	}
	limit := b.sender.maxBytes * 5 / 4
	if b.sender.queue.congested() {
		limit = b.sender.congestedBytes()
	}
	return !b.behind.IsZero() && b.sender.bytes < limit
}

// eachBacklog returns a step that works on the backlogs that need it.
func eachBacklog(needs func(*backlog) bool, do func(*backlog, context.Context, journal.Log) error) step {
	return func(_ *Shard, ctx context.Context, h *shardlog.Handle, st *state) error {
		for _, b := range st.backlogs {
			if !needs(b) {
				continue
			}
			if err := do(b, ctx, h.Journal()); err != nil {
				return err
			}
		}
		return nil
	}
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
		it, since := markIn(r)
		if m := b.marks[it]; m == nil && s.owner.Serves(it.id) {
			b.add(it, since)
		} else if m != nil && m.retry {
			m.dirty = true // so that it is queued after its call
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
	items := make([]item, len(p.changes))
	for i, c := range p.changes {
		items[i] = c.item
	}
	return b.update(ctx, items, func(u *update) error {
		if err := u.append(b.acknowledgement(p, u)); err != nil {
			return err
		}
		b.sender.mu.Lock()
		defer b.sender.mu.Unlock()
		for _, c := range p.changes {
			c.failed = false // a round may have queued it before another call delivered it
			if !c.more && !c.left {
				c.since = p.began
			}
			if c.dirty {
				b.sender.enqueue(c.mark)
			} else {
				b.forget(c.mark)
			}
		}
		return nil
	})
}

func (b *backlog) acknowledgement(p *part, u *update) (rows []journal.Row) {
	b.sender.mu.Lock()
	defer b.sender.mu.Unlock()
	number := b.sender.number
	for _, c := range p.changes {
		c.dirty = c.dirty || c.more || u.feed.Since != p.feed.Since
		if !b.shard.owner.Serves(c.id) {
			continue
		}
		c.dirty = c.dirty || c.left // the switch was undone
		rows = append(rows, c.rows...)
		_, wasAside := u.failed[c.item]
		if wasAside {
			rows = append(rows, journal.Row{Key: failedKey(number, c.item)})
		}
		if !c.dirty {
			rows = append(rows, journal.Row{Key: markKey(number, c.item)})
		} else if wasAside && !c.stored {
			rows = append(rows, markRow(number, c.item, c.since))
		}
	}
	return rows
}
