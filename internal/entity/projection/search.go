package projection

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/datamodel/index"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/split"
)

// Two kinds of stored values make a query disagree with reads: an outdated entity (outdated.go), and a time whose text
// does not sort among those of the query. So a query has its shard search for the first such value. A search stays
// at what it has found, and the next query resumes it there. Once it has reached the end, it costs nothing, until a
// turn writes such a value and so discards it.

const (
	// searchWait is how long after its start queries wait for a search.
	searchWait     = time.Second
	searchesAtOnce = 4
	searchEntities = 64 // in one step
	// The entries of each of those.
	sampleEntries = 200
	sampleBytes   = 64 << 10
)

var errSearching = errors.New("the stored values are still being checked")

// searchKey names the field of an index whose times are searched.
type searchKey struct {
	index uint64
	field int
	seals uint64 // a restore replaces all rows
}

// searchStep reads on from a cursor. It returns the cursor that precedes what it has found, or "" at the end.
type searchStep func(ctx context.Context, log journal.Log, cursor string) (next, found string, err error)

type search struct {
	// matches reports whether a row that a turn writes is one to find.
	matches func(journal.Row) bool
	step    searchStep

	mu  sync.Mutex
	run *searchRun // the latest
}

// searchRun is one goroutine's part of a search. It owns the last three fields until it closes done.
type searchRun struct {
	began  time.Time
	done   chan struct{}
	cursor string
	found  string // an entity's ID
	err    error
}

// discardSearches precedes the append of a turn's rows; s.appending is held.
func (s *Shard) discardSearches(rows []journal.Row) {
	for key, x := range s.searches.Range {
		if slices.ContainsFunc(rows, x.(*search).matches) {
			s.searches.Delete(key)
		}
	}
}

// search returns the ID of an entity that has such a value, or "". It starts fresh unless the key has a search.
func (s *Shard) search(ctx context.Context, key searchKey, fresh *search) (string, error) {
	st := s.state.Load()
	key.seals = st.seals
	stored, known := s.searches.LoadOrStore(key, fresh)
	if !known {
		for k := range s.searches.Range {
			if st.numbered(k.(searchKey).index) == nil {
				s.searches.Delete(k)
			}
		}
	}
	return stored.(*search).await(ctx, s)
}

// await resumes the search, and returns what it finds within searchWait.
func (x *search) await(ctx context.Context, s *Shard) (string, error) {
	run := x.resume(s)
	if !run.ended() {
		select {
		case <-run.done:
		case <-ctx.Done():
			return "", ctx.Err()
		case <-time.After(time.Until(run.began.Add(searchWait))):
			return "", errSearching
		}
	}
	return run.found, run.err
}

func (r *searchRun) ended() bool {
	select {
	case <-r.done:
		return true
	default:
		return false
	}
}

// resume returns the run that is under way or has reached the end, or else starts one.
func (x *search) resume(s *Shard) *searchRun {
	x.mu.Lock()
	defer x.mu.Unlock()
	last := x.run
	if last != nil && (!last.ended() || last.found == "" && last.err == nil) {
		return last
	}
	run := &searchRun{began: time.Now(), done: make(chan struct{})}
	if last != nil {
		run.cursor = last.cursor
	}
	x.run = run
	go func() {
		defer close(run.done)
		s.appending.Lock() // later turns see the search
		at := s.log.Latest()
		s.appending.Unlock()
		for more := true; more; more = run.err == nil && run.found == "" && run.cursor != "" {
			run.err = x.advance(s, run, at)
		}
	}()
	return run
}

// advance takes one step, which sees the records up to a position.
func (x *search) advance(s *Shard, run *searchRun, at journal.Position) error {
	ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
	defer cancel()
	h, err := s.acquire(ctx)
	if err != nil {
		return err
	}
	defer h.Close()
	if err := s.awaitApplied(ctx, h.Journal(), at); err != nil {
		return err
	}
	s.typ.searching <- struct{}{}
	defer func() { <-s.typ.searching }()
	next, found, err := x.step(ctx, h.Journal(), run.cursor)
	if err == nil {
		run.cursor, run.found = next, found
	}
	return err
}

// checkTimes fails a scan if a field of its index has a time in another form than the query's.
func (c *scan) checkTimes(ctx context.Context, d *Definition, field int) error {
	s, prefix := c.shard, sectionOf(d.Number, sectionEntries)
	matches := func(r journal.Row) bool {
		return len(r.Key) > sectionBytes && slices.Equal(r.Key[:sectionBytes], prefix) &&
			d.Index.HasOtherTime(r.Key[sectionBytes:], field)
	}
	// within returns a step that looks at the keys with a prefix, of some entities.
	within := func(prefix []byte, covers func(id string) bool) searchStep {
		return func(ctx context.Context, log journal.Log, cursor string) (string, string, error) {
			rows, err := log.Select(ctx, "", between([]byte(max(cursor, string(prefix))), index.End(prefix), stepRows))
			for _, r := range rows {
				if id, _ := split.ItemIn(r.Key); matches(r) && covers(id) {
					return string(r.Key), id, err
				}
			}
			if len(rows) < stepRows {
				return "", "", err
			}
			return string(keeper.Successor(rows[stepRows-1].Key)), "", err
		}
	}
	found, err := s.search(ctx, searchKey{index: d.Number, field: field}, &search{
		matches: func(r journal.Row) bool { return r.Value != nil && matches(r) },
		step:    within(prefix, s.owner.Serves),
	})
	// Only the rows matter that meet the query's other conditions.
	if found != "" && (field > 0 || len(c.request.IDPrefix) > 0) {
		step, cursor := within(slices.Concat(prefix, d.Index.Leading(c.request.From, field)), c.covers), ""
		for more := true; more; more = err == nil && found == "" && cursor != "" {
			cursor, found, err = step(ctx, c.handle.Journal(), cursor)
			err = cmp.Or(err, ctx.Err())
		}
	}
	if found == "" {
		return err
	}
	return timeFormError{fmt.Errorf("the query has a time in the form of a JavaScript Date, but %s has one in another "+
		"form, and their texts do not compare as the times do", item{id: found})}
}

type timeFormError struct{ error }
