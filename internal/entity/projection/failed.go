package projection

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/internal/storage/split"
)

// A change that fails twice alone, although the receiver is up, is set aside: a row in sectionFailed replaces its mark,
// and it leaves the memory. A later turn marks the item as usual. Only a delivery or an operator deletes the row.
//
// A refusal may still be the receiver's fault, so the sender retries all such rows in rounds. They pass through a queue
// of their own, a page at a time, which has one call and its own pauses.

// roundInterval is the time between two rounds of retries.
const roundInterval = 10 * time.Second

// FailedChange is a change that is set aside.
type FailedChange struct {
	Position []byte `cbor:"0,keyasint,omitempty"` // the key of its row within the section; not stored in the value
	Since    int64  `cbor:"1,keyasint"`           // when its earliest undelivered write was made, in ms since 1970
	Error    string `cbor:"2,keyasint"`
	// Cursor is the value for sectionCursors that passes over its log entries, and More says that others follow.
	Cursor []byte `cbor:"3,keyasint,omitempty"`
	More   bool   `cbor:"4,keyasint,omitempty"`
}

// Item returns what has changed. A state has no collection.
func (c FailedChange) Item() (id, collection, key string) {
	it := markedItem(c.Position)
	return it.id, it.collection, it.key
}

func failedKey(number uint64, it item) []byte {
	key := markKey(number, it)
	key[sectionBytes-1] = sectionFailed
	return key
}

func failedIn(r journal.Row) (c FailedChange) {
	if cbor.Unmarshal(r.Value, &c) != nil {
		c = FailedChange{Error: "the stored error cannot be read"}
	}
	c.Position = r.Key[sectionBytes:]
	return c
}

// failures is what a backlog knows of its rows in sectionFailed.
type failures struct {
	tally   tally
	counted bool   // tally covers all rows
	recount bool   // another count has to begin
	partial tally  // of the rows before countAt
	countAt []byte // the next key of the count in progress, or nil

	round   uint64 // the latest sender.round that it has joined
	retryAt []byte // the next key of that round, or nil
}

// tally summarises rows. After a deletion, only its count is exact until they are counted again.
type tally struct {
	count   int
	oldest  time.Time
	example string // the error of one of the rows, or empty
	quoted  item   // that row
}

// apply accounts for a row, or for its deletion.
func (t *tally) apply(r journal.Row, existed bool) {
	if existed {
		t.count--
	}
	it := markedItem(r.Key)
	if it == t.quoted { // it may have been purged
		t.quoted, t.example = item{}, ""
	}
	if r.Value == nil {
		return
	}
	c := failedIn(r)
	if since := time.UnixMilli(c.Since); t.count <= 0 || since.Before(t.oldest) {
		t.oldest, t.example = since, ""
	}
	if t.example == "" {
		t.quoted, t.example = it, fmt.Sprintf("%s: %s", it, c.Error)
	}
	t.count++
}

func (b *backlog) mayHaveFailed() bool {
	b.sender.mu.Lock()
	defer b.sender.mu.Unlock()
	return !b.failed.counted || b.failed.tally.count > 0
}

// selectFailed returns the rows of the entities that the shard serves, and the key at which to continue, or nil.
// b.updating is held.
func (b *backlog) selectFailed(ctx context.Context, log journal.Log, q journal.Query) ([]journal.Row, []byte, error) {
	if err := b.shard.awaitApplied(ctx, log, b.updated); err != nil {
		return nil, nil, err
	}
	rows, err := log.Select(ctx, "", q)
	var next []byte
	if len(rows) == q.Limit {
		next = keeper.Successor(rows[len(rows)-1].Key)
	}
	departed := func(r journal.Row) bool { return !b.shard.owner.Serves(markedItem(r.Key).id) }
	return slices.DeleteFunc(rows, departed), next, err
}

// update is a change of a feed's rows for some items.
type update struct {
	backlog *backlog
	log     journal.Log
	feed    *Definition
	failed  map[item]FailedChange // those of the items that are set aside
}

// update calls do under Shard.appending.
func (b *backlog) update(ctx context.Context, items []item, do func(*update) error) error {
	s := b.shard
	h, err := s.acquire(ctx)
	if err != nil {
		return err
	}
	defer h.Close()
	b.updating.Lock()
	defer b.updating.Unlock()
	u := &update{backlog: b, log: h.Journal(), failed: map[item]FailedChange{}}
	if b.mayHaveFailed() {
		q := between(nil, nil, len(items))
		for _, it := range items {
			q.Keys = append(q.Keys, failedKey(b.sender.number, it))
		}
		slices.SortFunc(q.Keys, bytes.Compare)
		rows, _, err := b.selectFailed(ctx, u.log, q)
		if err != nil {
			return err
		}
		for _, r := range rows {
			u.failed[markedItem(r.Key)] = failedIn(r)
		}
	}
	s.appending.Lock()
	defer s.appending.Unlock()
	u.feed = s.state.Load().numbered(b.sender.number)
	if u.feed == nil {
		return shardlog.ErrNotHere
	}
	return do(u)
}

// append adds a record, and keeps the tallies in step. It does not wait for the commit.
func (u *update) append(rows []journal.Row) error {
	if len(rows) == 0 {
		return nil
	}
	b := u.backlog
	failed := slices.DeleteFunc(slices.Clone(rows), func(r journal.Row) bool { return !split.IsFeedFailure(r) })
	at, err := b.shard.log.Append(u.log, rows)
	if err != nil || len(failed) == 0 {
		return err
	}
	b.updated = at
	b.sender.mu.Lock()
	defer b.sender.mu.Unlock()
	written := make(map[item]bool, len(failed))
	for _, r := range failed {
		it := markedItem(r.Key)
		written[it] = true
		_, existed := u.failed[it]
		b.failed.tally.apply(r, existed)
		if bytes.Compare(r.Key, b.failed.countAt) < 0 {
			b.failed.partial.apply(r, existed)
		}
		if m := b.marks[it]; m != nil {
			m.failed = r.Value != nil
		}
	}
	b.sender.recent.remove(func(m *mark) bool { return written[m.item] })
	return nil
}

// setAside takes the only mark of a batch out of its part, if that has failed again through its own fault. A mark that
// has changed meanwhile gets its row too, but stays. So does one whose row cannot be written.
func (f *sender) setAside(ctx context.Context, b *batch, p *part, err error) {
	f.mu.Lock()
	receiverUp := isRefusal(err) || f.delivered > b.delivered
	f.mu.Unlock()
	m := b.marks[0]
	var c FailedChange
	switch {
	case len(p.unreadable) > 0 && m.collection != ofPurge:
		err = p.unreadable[0].err
	case err == nil || !receiverUp:
		return
	case p.changes[0].skip != nil:
		c.Cursor, c.More = p.changes[0].skip, p.changes[0].more
	}
	c.Error = strings.ToValidUTF8(fmt.Sprintf("%.400s", err), "\uFFFD")
	err = p.backlog.update(ctx, []item{m.item}, func(u *update) error {
		if !p.backlog.shard.owner.Serves(m.id) {
			return nil
		}
		f.mu.Lock()
		dirty, since := m.dirty, m.since
		f.mu.Unlock()
		c.Since = since.UnixMilli()
		if former, ok := u.failed[m.item]; ok {
			c.Since = min(c.Since, former.Since)
		}
		row := encodedRow(string(failedKey(f.number, m.item)), c)
		if dirty {
			return u.append([]journal.Row{row})
		}
		if err := u.append([]journal.Row{row, {Key: markKey(f.number, m.item)}}); err != nil {
			return err
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		p.backlog.forget(m)
		f.recent.add(mark{item: m.item, backlog: p.backlog, since: since, retry: true, failed: true}, time.Now())
		p.changes, p.unreadable = nil, nil
		return nil
	})
	if err != nil && !p.backlog.shard.owner.Leaving() {
		f.typ.warn("a change of a feed cannot be set aside; retrying", "feed", p.feed.Name, "error", err)
	}
}

func (b *backlog) needsCount() bool {
	b.sender.mu.Lock()
	defer b.sender.mu.Unlock()
	return b.failed.recount || b.failed.countAt != nil
}

// count tallies the next rows.
func (b *backlog) count(ctx context.Context, log journal.Log) error {
	f, x := b.sender, &b.failed
	b.updating.Lock()
	defer b.updating.Unlock()
	q := withIDPrefix(f.number, sectionFailed, "", stepRows)
	f.mu.Lock()
	if x.countAt == nil {
		x.countAt, x.partial, x.recount = q.From, tally{}, false
	}
	q.From = x.countAt
	f.mu.Unlock()
	rows, next, err := b.selectFailed(ctx, log, q)
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range rows {
		x.partial.apply(r, false)
	}
	x.countAt = next
	if next == nil {
		x.tally, x.counted = x.partial, x.counted || !x.recount
	}
	return nil
}

// needsRetry reports whether the present round has further rows, and room for them. It begins a round that is due.
func (b *backlog) needsRetry() bool {
	f, x := b.sender, &b.failed
	f.mu.Lock()
	defer f.mu.Unlock()
	if x.tally.count <= 0 {
		return false
	}
	if now := time.Now(); f.retries.empty() && !f.retrying && now.After(f.roundAt) {
		f.round, f.roundAt = f.round+1, now.Add(roundInterval)
	}
	if x.retryAt == nil && x.round != f.round {
		x.round, x.retryAt, x.recount = f.round, sectionOf(f.number, sectionFailed), true
	}
	return x.retryAt != nil && len(f.retries.fresh) < maxChanges && !f.retries.congested() && len(f.retries.parked) == 0
}

// queueRetries queues the next rows of the round.
func (b *backlog) queueRetries(ctx context.Context, log journal.Log) error {
	f := b.sender
	b.updating.Lock()
	defer b.updating.Unlock()
	q := withIDPrefix(f.number, sectionFailed, "", maxChanges)
	f.mu.Lock()
	q.From = b.failed.retryAt
	f.mu.Unlock()
	rows, next, err := b.selectFailed(ctx, log, q)
	if err != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, r := range rows {
		since := time.UnixMilli(failedIn(r).Since)
		f.retries.add(&mark{item: markedItem(r.Key), backlog: b, since: since, retry: true, failed: true}, time.Now())
	}
	b.failed.retryAt = next
	f.signal()
	return nil
}

// takeRetry returns the next batch of the round, or nil. It leaves out the items that have another mark. f.mu is held.
func (f *sender) takeRetry() *batch {
	if f.retrying {
		return nil
	}
	now := time.Now()
	if !f.retries.empty() && len(f.retries.parked) == 0 {
		f.retries.park(&batch{marks: f.recent.take(now)}, now)
	}
	b := f.retries.take(now)
	if b == nil {
		return nil
	}
	taken := &batch{retry: true, depth: b.depth}
	for _, m := range b.marks {
		if !isAbandoned(m) && m.backlog.marks[m.item] == nil {
			m.backlog.marks[m.item], taken.marks = m, append(taken.marks, m)
			f.bytes += m.size()
		}
	}
	f.retrying = true
	return taken
}

// endRetry undoes takeRetry. An item that has changed during the call moves to the main queue. f.mu is held.
func (f *sender) endRetry(b *batch) {
	for _, m := range b.marks {
		if m.retry && m.dirty {
			f.enqueue(m)
		} else if m.retry {
			m.backlog.forget(m)
		}
	}
}

// leftRound reports whether a mark of a round has moved to the main queue, or was skipped during its call.
func leftRound(m *mark) bool { return !m.retry || !m.failed }
