package projection

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/internal/storage/split"
	"github.com/droverhq/drover/sharding"
)

// A build adds the rows of the existing items to new definitions. The definitions are stored first, so from then on
// each turn writes all rows of its items. A step of the build then:
//
//  1. Has turns note their items in Shard.touched, and waits until the store shows all earlier records.
//  2. Reads a bounded number of items, and derives their rows.
//  3. Appends those and its cursor, except the rows of touched items, which their turns have written.
//
// So it loads no entity and calls no service. The cursor is in the shard's log, and survives a failover or a split.

// errDeparted makes a build wait until a split has deleted the entities that have left. It cannot skip them, because
// the switch may still be undone, and rows for them could outlast the deletion.
var errDeparted = fmt.Errorf("a split is unfinished: %w", shardlog.ErrNotHere)

// workSlice is the time after which a shard lets others work.
const workSlice = time.Second

func (s *Shard) hasWork() bool { return s.nextStep(s.current()) != nil }

type step func(*Shard, context.Context, *shardlog.Handle, *state) error

// nextStep returns the most urgent background work, or nil.
func (s *Shard) nextStep(st *state) step {
	unbuilt := func(d *Definition) bool { return !st.isBuilt(d) }
	switch {
	case st == nil || s.typ.wanted.Load().supersedes(st.Set):
		return (*Shard).define
	case slices.ContainsFunc(st.backlogs, (*backlog).needsScan):
		return eachBacklog((*backlog).needsScan, (*backlog).scan)
	case slices.ContainsFunc(st.backlogs, (*backlog).needsCount):
		return eachBacklog((*backlog).needsCount, (*backlog).count)
	case slices.ContainsFunc(st.backlogs, (*backlog).needsRetry):
		return eachBacklog((*backlog).needsRetry, (*backlog).queueRetries)
	case st.Swept != st.Logged.Revision: // before a build, because erasures wait for it
		return (*Shard).sweep
	case slices.ContainsFunc(st.Indexes, unbuilt) || slices.ContainsFunc(st.Feeds, unbuilt):
		return (*Shard).build
	case len(st.Indexes) > 0 && !s.reindexed.Load():
		return (*Shard).reindex
	case len(st.Indexes) > 0 && s.currentExceptions() == nil:
		return (*Shard).refreshExceptions
	}
	return nil
}

// work takes steps for a while. Under overload it takes only one.
func (s *Shard) work() {
	err := s.step()
	for began := time.Now(); err == nil && s.hasWork() && time.Since(began) < workSlice && !s.owner.Congested(1); {
		err = s.step()
	}
	if err == nil || errors.Is(err, shardlog.ErrNotHere) || errors.Is(err, shardlog.ErrSealed) || s.owner.Leaving() {
		s.failure.Store(nil)
		s.working.Store(false)
		return
	}
	s.failure.Store(&err)
	s.typ.warn("the indexes and feeds of a shard cannot advance; retrying", "shard", s.id, "error", err)
	time.AfterFunc(retryDelay, func() { s.working.Store(false) })
}

func (s *Shard) step() error {
	ctx, cancel := context.WithTimeout(s.ctx, stepTimeout)
	defer cancel()
	h, err := s.acquire(ctx)
	if err != nil {
		return err
	}
	defer h.Close()
	st := s.state.Load()
	if next := s.nextStep(st); next != nil {
		return next(s, ctx, h, st)
	}
	return nil
}

// advance commits a record that leads to another state. Both functions are called under s.appending.
func (s *Shard) advance(
	ctx context.Context, h *shardlog.Handle, next state, rows func() []journal.Row, appended func(),
) error {
	err := s.log.UnlessSealed(next.seals, func() (err error) {
		s.appending.Lock()
		defer s.appending.Unlock()
		record := append(rows(), encodedRow(split.ProgressKey, next.progress))
		s.noteExceptions(record)
		next.at, err = s.log.Append(h.Journal(), record)
		if err == nil {
			s.install(next)
			appended()
		}
		return err
	})
	if err != nil {
		return err
	}
	return s.log.Wait(ctx, next.at)
}

// define stores the cluster's definitions.
func (s *Shard) define(ctx context.Context, h *shardlog.Handle, st *state) error {
	if store, ok := h.Store().(interface{ AllowProjections(context.Context) error }); ok {
		if err := store.AllowProjections(ctx); err != nil {
			return err
		}
	}
	s.locking.Store(true)
	for s.unlocked.Load() > 0 {
		if err := wait.For(ctx, time.Millisecond); err != nil {
			return err
		}
	}
	next := *st
	next.Set, next.Built = s.typ.wanted.Load(), nil
	for _, d := range next.all() {
		if st.isBuilt(d) {
			next.Built = append(next.Built, d.Since)
		}
	}
	return s.advance(ctx, h, next, func() []journal.Row {
		logged := next.Logged
		logged.All = slices.DeleteFunc(slices.Clone(logged.All), protocol.Projection.Removed)
		return []journal.Row{encodedRow(split.DefinitionsKey, logged)}
	}, func() {})
}

// sweep deletes the rows of definitions that were removed. Their keys have users' values, so it has them erased.
func (s *Shard) sweep(ctx context.Context, h *shardlog.Handle, st *state) error {
	if err := s.awaitApplied(ctx, h.Journal(), s.log.Latest()); err != nil {
		return err
	}
	numbers := []uint64{0, math.MaxUint64}
	for _, d := range st.all() {
		numbers = append(numbers, d.Number)
	}
	slices.Sort(numbers)
	for i, number := range numbers[1:] {
		rows, err := h.Journal().Select(ctx, "", between(sectionOf(numbers[i]+1, 0), sectionOf(number, 0), 4*stepRows))
		if err != nil {
			return err
		}
		for k := range rows {
			rows[k].Value = nil
		}
		if len(rows) > 0 {
			return h.Write(ctx, append(rows, journal.Erase(""))...)
		}
	}
	next := *st
	next.Swept = st.Logged.Revision
	return s.advance(ctx, h, next, func() []journal.Row { return nil }, func() {})
}

func (s *Shard) watchTurns(touched map[item]struct{}) {
	s.appending.Lock()
	defer s.appending.Unlock()
	s.touched = touched
}

func (s *Shard) build(ctx context.Context, h *shardlog.Handle, st *state) error {
	s.watchTurns(map[item]struct{}{})
	defer s.watchTurns(nil)
	if err := s.awaitApplied(ctx, h.Journal(), s.log.Latest()); err != nil {
		return err
	}
	b, share := newBuilder(s, h.Journal(), *st), s.share()
	if err := b.read(ctx); err != nil {
		return err
	}
	if s.share() != share {
		return errDeparted
	}
	return s.advance(ctx, h, b.next, b.record, b.queueMarks)
}

// builder reads the items of one step.
type builder struct {
	shard   *Shard
	log     journal.Log
	targets []*Definition
	next    state // with the cursor after rows
	began   time.Time

	rows         []derivedRow // of indexes
	marks        []item
	items, bytes int
}

type derivedRow struct {
	journal.Row
	of item
}

// newBuilder continues the build in progress, or else begins one for all definitions that need it.
func newBuilder(s *Shard, log journal.Log, st state) *builder {
	b := &builder{shard: s, log: log, next: st, began: time.Now()}
	b.targets = slices.DeleteFunc(st.all(), func(d *Definition) bool { return !slices.Contains(st.Building, d.Since) })
	if len(b.targets) == 0 {
		b.targets = slices.DeleteFunc(st.all(), st.isBuilt)
		b.next.progress = progress{Built: st.Built, Swept: st.Swept}
		for _, d := range b.targets {
			b.next.Building = append(b.next.Building, d.Since)
		}
	}
	return b
}

func (b *builder) full() bool {
	return b.items >= stepRows || b.bytes >= stepBytes || b.items > 0 && time.Since(b.began) > workSlice
}

func (b *builder) read(ctx context.Context) error {
	p := &b.next.progress
	if err := b.readEntries(ctx); err != nil || b.full() {
		return err
	}
	ids, err := b.log.Entities(ctx, string(p.Entity), stepRows)
	if err != nil {
		return err
	}
	for _, id := range ids {
		if err := b.readEntity(ctx, id); err != nil {
			return fmt.Errorf("%s: %w", item{id: id}, err)
		}
		if b.full() {
			return nil
		}
	}
	if len(ids) < stepRows {
		*p = progress{Built: slices.Concat(p.Built, p.Building), Swept: p.Swept}
	}
	return nil
}

func (b *builder) readEntity(ctx context.Context, id string) error {
	if !b.shard.owner.Serves(id) {
		return errDeparted
	}
	e, err := readEntity(ctx, b.log, id, b.neededRows()...)
	if err != nil {
		return err
	}
	b.next.Entity = []byte(id)
	if e.state != nil || e.damage != nil || keeper.HasEvents(e.meta) {
		b.derive(item{id: id}, b.shard.typ.source.IndexedJSON(keeper.StateIn(e.state)))
	} else {
		b.items++
	}
	for _, d := range b.targets {
		if task := e.catalog.TaskState(); d.On != "" && task != keeper.NoTask {
			b.add(item{id: id, collection: ofTask}, d.taskRow(id, task))
		}
		if e.catalog.HasRows() && (d.On != "" || d.Index == nil) {
			b.next.Entry = []byte(keeper.EntryPrefix)
		}
	}
	return b.readEntries(ctx)
}

// neededRows returns the keys of the rows that the build reads besides the state.
func (b *builder) neededRows() (keys []string) {
	for _, d := range b.targets {
		if d.Index == nil {
			return []string{keeper.CatalogKey, keeper.MetaKey}
		} else if d.On != "" {
			keys = []string{keeper.CatalogKey}
		}
	}
	return keys
}

// readEntries continues with the entity of the cursor, until it is done or the step is full.
func (b *builder) readEntries(ctx context.Context) error {
	p := &b.next.progress
	for id := string(p.Entity); p.Entry != nil && !b.full(); {
		q := journal.Query{From: p.Entry, To: []byte(keeper.UndoPrefix), Limit: stepRows - b.items, Bytes: stepBytes}
		rows, err := b.log.Select(ctx, id, q)
		if err != nil {
			return err
		}
		if len(rows) > 0 && !b.shard.owner.Serves(id) {
			return errDeparted
		}
		for _, r := range rows {
			entry, _ := collection.EntryIn(sharding.Row{Key: r.Key, Value: r.Value})
			b.derive(item{id, entry.Collection, entry.Key}, entry.Value)
			p.Entry = keeper.Successor(r.Key)
			if b.full() {
				return nil
			}
		}
		if !q.Full(len(rows), sizeOf(rows)) {
			p.Entry = nil
		}
	}
	return nil
}

func (b *builder) derive(it item, value []byte) {
	b.items, b.marks = b.items+1, append(b.marks, it)
	for _, d := range b.targets {
		if d.Index == nil {
			b.bytes += it.size()
		} else if d.On == it.collection {
			rows, _ := b.shard.typ.appendChange(nil, d, it, nil, value, false)
			b.add(it, rows...)
		}
	}
}

func (b *builder) add(it item, rows ...journal.Row) {
	b.bytes += sizeOf(rows)
	for _, r := range rows {
		b.rows = append(b.rows, derivedRow{r, it})
	}
}

// record returns the rows of the step, without those that turns have made obsolete.
func (b *builder) record() (rows []journal.Row) {
	obsolete := func(it item) bool {
		_, touched := b.shard.touched[it]
		return touched
	}
	for _, r := range b.rows {
		if !obsolete(r.of) {
			rows = append(rows, r.Row)
		}
	}
	b.marks = slices.DeleteFunc(b.marks, obsolete)
	for i, d := range b.next.Feeds {
		if slices.Contains(b.targets, d) {
			rows = b.next.backlogs[i].appendMarks(rows, b.marks)
		}
	}
	return rows
}

func (b *builder) queueMarks() {
	for i, d := range b.next.Feeds {
		if slices.Contains(b.targets, d) {
			b.next.backlogs[i].marked(b.marks)
		}
	}
}
