package durable

import (
	"cmp"
	"errors"
	"time"

	"github.com/droverhq/drover/internal/data/collection"
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/sharding"
)

// This file connects an entity to its collections.

// collections is what an entity has in memory of them.
type collections struct {
	catalog *collection.Catalog // nil until the first use
	retryAt int64               // of a step that has failed
	failure error               // of that step

	// The rest lasts for one call of Handle.
	store   *collection.Store
	rows    []sharding.Row // that store has written
	changed bool           // the catalog has to be written
	stepNow bool           // the record takes a step of the task
}

const stepRetry = time.Second

var (
	errNoCollections = errors.New("collections need cluster version 10: upgrade the nodes, then run drover cluster " +
		"upgrade --activate")
	errCollectionsOfEvents = errors.New("a kind with events has no collections, since its events would not explain " +
		"them: keep the data in the state, or use a kind without events")
	errEntriesWithoutState = errors.New(`the service has answered with "writes", but without a state for a new entity`)
)

// entryStore returns the store of the present call of Handle.
func (e *entity) entryStore() *collection.Store {
	c := &e.ownExtras().collections
	if c.catalog == nil {
		c.catalog = &collection.Catalog{}
	}
	if c.store == nil {
		write := func(r sharding.Row) { c.rows = append(c.rows, r) }
		c.store = &collection.Store{Catalog: c.catalog, Rows: e.host, Write: write, Projector: e.host.Projector()}
	}
	return c.store
}

func (e *entity) checkCollections() error {
	switch {
	case len(e.kind.events) > 0:
		return errCollectionsOfEvents
	case e.collections.catalog == nil && !e.host.Supports(keeper.Collections):
		return errNoCollections
	}
	return nil
}

func (e *entity) newView() (*collection.View, error) {
	if err := e.checkCollections(); err != nil {
		return nil, err
	}
	return collection.NewView(e.entryStore()), nil
}

// reverting returns why no turn may run, or nil.
func (e *entity) reverting() error {
	if c := &e.collections; c.catalog.Reverting() {
		return &unavailable{cmp.Or(c.failure, c.catalog.Busy())}
	}
	return nil
}

// prepareEntries checks writes, and changes nothing.
func (e *entity) prepareEntries(writes []contract.Write) ([]collection.Change, error) {
	if len(writes) == 0 {
		return nil, nil
	}
	if err := e.checkCollections(); err != nil {
		return nil, err
	}
	changes, err := e.entryStore().Prepare(writes)
	if err != nil {
		return nil, entriesError(err)
	}
	return changes, nil
}

// addEntries adds the writes of a turn to its change. An entity with entries always has a state's row, whose version
// keeps older code away from them.
func (e *entity) addEntries(w *work, c *stateChange) (err error) {
	c.entries, err = e.prepareEntries(w.writes)
	switch {
	case len(c.entries) == 0 || c.changed:
	case e.kept.all == nil && e.remote != nil:
		return errEntriesWithoutState
	case e.kept.all == nil:
		c.changed, c.kept = true, image{e.kind.empty, e.kind.empty}
	case e.rowDiffers:
		c.changed, c.kept = true, e.kept
	}
	return err
}

// applyEntries makes prepared changes. The history has saved the present state before, if it needs it.
func (e *entity) applyEntries(changes []collection.Change, out *output) {
	if len(changes) > 0 {
		_, latest := e.history.marks()
		e.entryStore().Apply(changes, latest)
		e.collections.flush(out)
	}
}

func (c *collections) flush(out *output) {
	for _, r := range c.rows {
		out.write(r)
	}
	out.entries, out.bytes = c.store.Applied, out.bytes+c.store.Projected
	c.store.Projected = 0
	c.rows, c.changed = nil, true
}

// revertEntries begins to restore the entries of a mark. The zero mark deletes all.
func (e *entity) revertEntries(to collection.Mark) {
	if c := &e.collections; c.catalog.Mark().Sum != to.Sum {
		e.entryStore().Catalog.Revert(to)
		c.changed, c.stepNow, c.failure, c.retryAt = true, true, nil, 0
	}
}

// eraseEntries begins to delete the entries with their history.
func (e *entity) eraseEntries() {
	e.entryStore().Catalog.Erase()
	e.collections.changed, e.collections.stepNow = true, true
}

// entriesDue reports whether the collections have work for a timer.
func (e *entity) entriesDue() bool {
	c := e.collections.catalog
	if c == nil {
		return false
	}
	oldest, _ := e.history.marks()
	return c.Task != nil || c.CanSweep(oldest)
}

// HasTask implements keeper.Keeper.
func (e *entity) HasTask() bool {
	return e.collections.catalog.Busy() != nil && e.collections.failure == nil && e.damage == nil
}

// finishEntries ends a call of Handle. A task takes its first step at once, so a small one needs only one record.
func (e *entity) finishEntries(isTimer bool, out *output) {
	c := &e.collections
	if c.catalog == nil {
		return
	}
	if (c.stepNow || isTimer && reached(c.retryAt, e.now)) && e.entriesDue() && out.bytes < batchBytes {
		e.stepEntries(out)
	}
	if c.changed {
		out.write(c.catalog.Row())
	}
	c.store, c.changed, c.stepNow = nil, false, false
}

func (e *entity) stepEntries(out *output) {
	c := &e.collections
	oldest, latest := e.history.marks()
	c.retryAt, c.failure = 0, nil
	if c.catalog.Task != nil {
		c.failure = e.entryStore().Step(latest)
	} else {
		e.entryStore().Sweep(oldest)
	}
	if c.failure == nil {
		c.flush(out)
		return
	}
	c.retryAt = after(e.now, stepRetry)
	out.Failed = &sharding.Failure{What: "the deletion or revert of a collection", Err: c.failure, Again: stepRetry}
}
