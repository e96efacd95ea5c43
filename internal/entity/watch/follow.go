package watch

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// All followers of a log on one node share a feed. Whenever the entity changes, the feed reads the new entries into its
// tail, a window of consecutive entries that ends with the latest one. A follower is only a cursor. Within the window
// it takes entries from there, and before it, it reads pages from the entity. Nothing is queued for a follower, so a
// slow one delays nobody, and costs one page of memory.

const (
	feedBytes    = 256 << 10 // of a page that a feed reads
	catchUpBytes = 64 << 10  // of a page that a follower reads
	batchBytes   = 12 << 10  // that a follower takes from the tail at once
	tailBytes    = 1 << 20   // of a tail, apart from its latest page
	allTailBytes = 64 << 20  // of all tails, likewise
	tailLife     = 5 * time.Second
	catchUps     = 4 // followers of a feed that read at the same time, so that they leave the entity to its writers
)

// tail is the latest entries of a log.
type tail struct {
	all     *atomic.Int64 // bytes of all tails
	readers chan struct{} // has a token for each follower that reads a page
	last    uint64        // LogPage.Last of the feed's previous read
	users   int           // followers; Hub.mu guards it

	mu      sync.Mutex
	known   bool             // the feed has found the end of the log
	after   keeper.LogCursor // before entries
	entries []contract.Entry
	marks   []keeper.LogMark // of entries
	bytes   int
	edited  int64         // LogPage.Edited
	rereads int           // how often the followers had to ask the entity: the log has gone back, or is unreadable
	failure error         // ends the followers at the latest of those, instead of a read; may be nil
	changed chan struct{} // is closed and replaced with each change
	expiry  *time.Timer   // empties the tail of an idle log
}

func (t *tail) end() uint64 { return t.after.Position + uint64(len(t.entries)) }

// cursorAt returns the cursor of a position from t.after to the end. t.mu is held.
func (t *tail) cursorAt(position uint64) keeper.LogCursor {
	if position == t.after.Position {
		return t.after
	}
	return keeper.LogCursor{Position: position, Mark: t.marks[position-t.after.Position-1]}
}

// drop removes the oldest entries until the tail has at most keep bytes. t.mu is held.
func (t *tail) drop(keep int) {
	n, before := 0, t.bytes
	for ; t.bytes > keep; n++ {
		t.bytes -= t.entries[n].Size()
	}
	clear(t.entries[:n])
	t.after = t.cursorAt(t.after.Position + uint64(n))
	if t.entries, t.marks = t.entries[n:], t.marks[n:]; len(t.entries) == 0 {
		t.entries, t.marks = nil, nil
	}
	t.all.Add(int64(t.bytes - before))
}

func (t *tail) empty() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.drop(0)
}

// add takes in the feed's next page, and wakes the followers. It returns the new end of the tail.
func (t *tail) add(p keeper.LogPage) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p.Edited != t.edited {
		t.edited = p.Edited
		t.wakeFollowers()
	}
	switch {
	case !t.known:
		t.known, t.after = true, p.End()
	case p.First-1 > t.end():
		t.drop(0)
		t.after = keeper.LogCursor{Position: p.Start(), Mark: p.StartMark}
	case len(p.Entries) == 0:
		return t.end()
	}
	if t.all.Load() > allTailBytes {
		t.drop(0)
	}
	t.drop(tailBytes)
	size := 0
	for i, e := range p.Entries {
		size += e.Size()
		t.marks = append(t.marks, p.MarkOf(i))
	}
	t.entries, t.bytes = append(t.entries, p.Entries...), t.bytes+size
	t.all.Add(int64(size))
	t.expiry.Reset(tailLife)
	t.wakeFollowers()
	return t.end()
}

// wakeFollowers announces a change. t.mu is held.
func (t *tail) wakeFollowers() {
	close(t.changed)
	t.changed = make(chan struct{})
}

// reread has each follower ask the entity, so that it gets the error that keeps the feed from reading on. With a
// failure, they end with that instead.
func (t *tail) reread(failure error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.rereads++
	t.failure = failure
	t.wakeFollowers()
}

// reset forgets a log whose history was replaced. Each follower then checks its own cursor with the entity.
func (t *tail) reset() {
	t.mu.Lock()
	t.drop(0)
	t.known = false
	t.mu.Unlock()
	t.reread(nil)
}

// readLog reads a page into the tail. It reports whether the feed may wait until it is woken.
func (f *feed) readLog() bool {
	t := f.tail
	drain(f.wake)
	q := keeper.LogQuery{After: keeper.LogEnd, Bytes: feedBytes, NoWait: true}
	t.mu.Lock()
	if t.known {
		q.After, q.Mark = t.end(), t.cursorAt(t.end()).Mark
	}
	t.mu.Unlock()
	p, err := f.hub.askLog(f.ctx, f.key.typ, f.key.id, q)
	// An unavailable entity is only retried, unless the clients would do better on another node.
	if _, failed := errors.AsType[*sharding.EntityError](err); failed {
		t.reread(nil)
	} else if f.hub.cutOffBy(err) {
		t.reread(err)
	}
	if err != nil {
		return false
	}
	if p.Replaced || q.After != keeper.LogEnd && p.Last < q.After {
		t.reset()
		t.last = 0
		signal(f.wake)
		return true
	}
	end, committed := t.add(p), t.last
	if t.last = p.Last; end == q.After && end < committed { // the store does not show what it has committed
		return false
	}
	if end < p.Last {
		signal(f.wake)
	}
	return true
}

// Batch is what a follower gets at once.
type Batch struct {
	// After is the position before Entries, and the follower's new one if there are none.
	After uint64
	// AfterMark is its mark, if there are no entries or some were trimmed.
	AfterMark keeper.LogMark
	// Trimmed says that entries up to After, which the follower has not had, are gone.
	Trimmed bool
	Entries []contract.Entry
	Marks   []keeper.LogMark // of Entries
	Edited  int64            // LogPage.Edited; it may be older than that of an earlier batch
	// More is closed once Next may have more.
	More <-chan struct{}
}

// Cursor returns the cursor after the first n entries.
func (b *Batch) Cursor(n int) keeper.LogCursor {
	c := keeper.LogCursor{Position: b.After + uint64(n)}
	if n == 0 {
		c.Mark = b.AfterMark
	} else if n <= len(b.Marks) {
		c.Mark = b.Marks[n-1]
	}
	return c
}

// Follower reads every committed entry of a log, once and in order. It is for one goroutine.
type Follower interface {
	// Next returns the following entries, or none if there are none yet. The first call fails if the log cannot be
	// read. After an error the follower is over, and a new one continues from its position.
	Next(ctx context.Context) (Batch, error)
	Close()
}

// Start is where a follower begins.
type Start struct {
	// Query has After, which may be keeper.LogEnd, or a command.
	Query keeper.LogQuery
	// Oldest begins with the oldest entry that is kept, without reporting those before it as trimmed.
	Oldest bool
}

type follower struct {
	feed    *feed
	start   *Start // nil after the first read
	cursor  keeper.LogCursor
	rereads int
	checked chan struct{} // tail.changed when the entity last had to decide between the cursor and the tail
}

// FollowLog starts to follow an entity's log.
func (h *Hub) FollowLog(t sharding.TypeName, id string, from Start) (Follower, error) {
	if err := h.plane.CheckStored(t); err != nil {
		return nil, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ctx.Err() != nil {
		return nil, errClosed
	}
	k := key{typ: t, id: id}
	f := h.feeds[k]
	if f == nil {
		f = h.newFeed(k)
		f.tail = &tail{all: &h.tailBytes, readers: make(chan struct{}, catchUps), changed: make(chan struct{})}
		f.tail.expiry = time.AfterFunc(tailLife, f.tail.empty)
		h.wg.Go(func() {
			f.run()
			f.tail.expiry.Stop()
			f.tail.empty()
		})
	}
	f.tail.users++
	return &follower{feed: f, start: &from}, nil
}

func (w *follower) Close() {
	f := w.feed
	f.hub.mu.Lock()
	defer f.hub.mu.Unlock()
	if f.tail.users--; f.tail.users == 0 {
		delete(f.hub.feeds, f.key)
		f.cancel()
	}
}

var atOnce = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

func (w *follower) Next(ctx context.Context) (Batch, error) {
	b, ok, err := w.fromTail()
	if !ok && err == nil {
		b, err = w.fromEntity(ctx)
	}
	if err != nil {
		return Batch{}, err
	}
	w.cursor = b.Cursor(len(b.Entries))
	return b, nil
}

// fromTail reports false if the follower has to ask the entity.
func (w *follower) fromTail() (b Batch, ok bool, _ error) {
	t := w.feed.tail
	t.mu.Lock()
	defer t.mu.Unlock()
	if w.start == nil && w.rereads != t.rereads && t.failure != nil {
		return b, false, t.failure
	}
	if w.start != nil || w.rereads != t.rereads || t.known && w.cursor.Position < t.after.Position {
		w.rereads = t.rereads
		return b, false, nil
	}
	b = Batch{After: w.cursor.Position, AfterMark: w.cursor.Mark, Edited: t.edited, More: t.changed}
	if !t.known || b.After > t.end() {
		return b, true, nil
	}
	if w.cursor != t.cursorAt(b.After) { // one of them is of a replaced history, or older than a trim
		ok, w.checked = w.checked == t.changed, t.changed
		return b, ok, nil
	}
	from := int(b.After - t.after.Position)
	rest := t.entries[from:]
	if len(rest) == 0 {
		return b, true, nil
	}
	n := 1
	for size := rest[0].Size(); n < len(rest) && size+rest[n].Size() <= batchBytes; n++ {
		size += rest[n].Size()
	}
	if b.Entries, b.Marks = slices.Clone(rest[:n]), slices.Clone(t.marks[from:from+n]); n < len(rest) {
		b.More = atOnce
	}
	return b, true, nil
}

func (w *follower) fromEntity(ctx context.Context) (Batch, error) {
	f, from := w.feed, Start{Query: keeper.LogQuery{After: w.cursor.Position, Mark: w.cursor.Mark}}
	if w.start != nil {
		from, w.start = *w.start, nil
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	select {
	case f.tail.readers <- struct{}{}:
		defer func() { <-f.tail.readers }()
	case <-ctx.Done():
		return Batch{}, answerOf(nil, ctx.Err()).Err
	}
	from.Query.Bytes = catchUpBytes
	p, err := f.hub.ReadLog(ctx, f.key.typ, f.key.id, from.Query)
	if err != nil {
		return Batch{}, err
	}
	if len(p.Entries) > 0 {
		w.checked = nil // there may be more
	}
	return Batch{
		After: p.Start(), AfterMark: p.StartMark, Trimmed: p.After < p.First-1 && !from.Oldest,
		Entries: p.Entries, Marks: p.Marks, Edited: p.Edited, More: atOnce,
	}, nil
}
