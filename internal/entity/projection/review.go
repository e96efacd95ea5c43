package projection

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/sharding"
)

// Action is what an operator does with changes that are set aside.
type Action string

// The actions.
const (
	List  Action = "list"
	Retry Action = "retry" // queues them like new changes
	Skip  Action = "skip"  // drops them, with their log entries, which the next change reports as a gap
)

// MaxReviewed bounds Review.Limit.
const MaxReviewed = 500

// Review asks an owner to act on a page of the changes that a feed has set aside in one shard.
type Review struct {
	Type     sharding.TypeName `cbor:"0,keyasint"`
	Feed     uint64            `cbor:"1,keyasint"` // its number
	Share    Share             `cbor:"2,keyasint"`
	Action   Action            `cbor:"3,keyasint"`
	IDPrefix []byte            `cbor:"4,keyasint,omitempty"`
	Exact    bool              `cbor:"5,keyasint,omitempty"` // IDPrefix is a whole ID
	From     []byte            `cbor:"6,keyasint,omitempty"` // inclusive, like FailedChange.Position
	Limit    int               `cbor:"7,keyasint"`
}

// Reviewed answers a Review once its action is committed.
type Reviewed struct {
	Changes []FailedChange `cbor:"0,keyasint,omitempty"` // in order
	Next    []byte         `cbor:"1,keyasint,omitempty"` // the From of the next page, or nil
}

// Review acts on a page of changes.
func (t *Type) Review(ctx context.Context, r Review) (Reviewed, error) {
	s := t.cfg.Shard(r.Share.Shard)
	if s == nil {
		return Reviewed{}, shardlog.ErrNotHere
	}
	h, err := s.acquire(ctx)
	if err != nil {
		return Reviewed{}, err
	}
	defer h.Close()
	backlogs := s.state.Load().backlogs
	i := slices.IndexFunc(backlogs, func(b *backlog) bool { return b.sender.number == r.Feed })
	if i < 0 {
		return Reviewed{}, errors.New("it does not have the feed yet")
	}
	page, items, err := backlogs[i].list(ctx, h.Journal(), r)
	switch {
	case err != nil:
	case s.share() != r.Share:
		err = errSplit
	case len(items) > 0 && r.Action == Retry:
		err = backlogs[i].update(ctx, items, func(u *update) error { return u.mark(nil, items) })
	case len(items) > 0 && r.Action == Skip:
		err = backlogs[i].update(ctx, items, (*update).skip)
	}
	if err == nil {
		err = s.log.Wait(ctx, s.log.Latest())
	}
	if err != nil {
		return Reviewed{}, err
	}
	return page, s.confirm(ctx)
}

func (b *backlog) list(ctx context.Context, log journal.Log, r Review) (page Reviewed, items []item, _ error) {
	prefix := string(r.IDPrefix)
	q := withIDPrefix(r.Feed, sectionFailed, prefix, min(max(r.Limit, 1), MaxReviewed))
	if r.Exact {
		q = withIDPrefix(r.Feed, sectionFailed, prefix+"\x00", q.Limit)
	}
	if from := append(sectionOf(r.Feed, sectionFailed), r.From...); bytes.Compare(from, q.From) > 0 {
		q.From = from
	}
	if !b.mayHaveFailed() || bytes.Compare(q.From, q.To) >= 0 {
		return page, nil, nil
	}
	b.updating.Lock()
	defer b.updating.Unlock()
	rows, next, err := b.selectFailed(ctx, log, q)
	for _, row := range rows {
		if it := markedItem(row.Key); it.id == prefix || !r.Exact && strings.HasPrefix(it.id, prefix) {
			page.Changes, items = append(page.Changes, failedIn(row)), append(items, it)
		}
	}
	if next != nil {
		page.Next = next[sectionBytes:]
	}
	return page, items, err
}

// mark appends rows together with the marks of items that are set aside, as a turn would.
func (u *update) mark(rows []journal.Row, items []item) error {
	b := u.backlog
	if err := u.append(b.appendMarks(rows, items)); err != nil {
		return err
	}
	b.marked(items)
	return nil
}

func (u *update) skip() error {
	var rows []journal.Row
	var unfinished []item
	for it, c := range u.failed { // unordered: each has its own rows
		rows = append(rows, journal.Row{Key: failedKey(u.feed.Number, it)})
		if c.Cursor != nil {
			key := rowKey(u.feed.Number, sectionCursors, nil, it.id, "")
			rows = append(rows, journal.Row{Key: key, Value: c.Cursor})
		}
		if c.More {
			unfinished = append(unfinished, it)
		}
	}
	f := u.backlog.sender
	isSkipped := func(m *mark) bool {
		_, skipped := u.failed[m.item]
		return skipped
	}
	f.mu.Lock()
	f.retries.remove(isSkipped)
	f.recent.remove(isSkipped)
	f.mu.Unlock()
	return u.mark(rows, unfinished)
}
