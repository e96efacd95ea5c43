package machine

import (
	"cmp"
	"errors"
	"time"

	"github.com/droverhq/drover/durable/internal/delivery"
	"github.com/droverhq/drover/durable/internal/evolve"
	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/sharding"
)

// collections is the in-memory state of an entity's collections. A task deletes or reverts their entries in steps.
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
	errEntriesWithoutState = errors.New(`the service has answered with "writes", but without a state for a new entity`)
)

// entryStore returns the store of the present call of Handle.
func (e *entity) entryStore() *collection.Store {
	c := &e.ensureExtras().collections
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
	if len(e.kind.Events) > 0 {
		return program.ErrCollectionsOfEvents
	}
	return nil
}

func (e *entity) NewView() (*collection.View, error) {
	if err := e.checkCollections(); err != nil {
		return nil, err
	}
	return collection.NewView(e.entryStore()), nil
}

// reverting returns why no turn may run, or nil.
func (e *entity) reverting() error {
	if c := &e.collections; c.catalog.Reverting() {
		return &wire.UnavailableError{Cause: cmp.Or(c.failure, c.catalog.Busy())}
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
		return nil, program.CollectionError(err)
	}
	return changes, nil
}

// addEntries adds the writes of a turn to its change. An entity with entries always has a state's row, whose version
// keeps older code away from them.
func (e *entity) addEntries(w *program.Work, c *stateChange) (err error) {
	c.entries, err = e.prepareEntries(w.Writes)
	switch {
	case len(c.entries) == 0 || c.changed:
	case e.image.Stored == nil && e.remote != nil:
		return errEntriesWithoutState
	case e.image.Stored == nil:
		c.changed, c.image = true, evolve.Image{Stored: e.kind.ZeroState, Known: e.kind.ZeroState}
	case e.rowDiffers:
		c.changed, c.image = true, e.image
	}
	return err
}

// applyEntries makes prepared changes. The history has saved the present state before, if it needs it.
func (e *entity) applyEntries(changes []collection.Change, out *rows.Output) {
	if len(changes) > 0 {
		_, latest := e.history.Marks()
		e.entryStore().Apply(changes, latest)
		e.collections.flush(out)
	}
}

func (c *collections) flush(out *rows.Output) {
	for _, r := range c.rows {
		out.Write(r)
	}
	out.Entries, out.Bytes = c.store.Applied, out.Bytes+c.store.Projected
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
	oldest, _ := e.history.Marks()
	return c.Task != nil || c.CanSweep(oldest)
}

// HasTask implements keeper.Keeper.
func (e *entity) HasTask() bool {
	return e.collections.catalog.Busy() != nil && e.collections.failure == nil && e.damage == nil
}

// finishEntries ends a call of Handle. A task takes its first step at once, so a small one needs only one record.
func (e *entity) finishEntries(isTimer bool, out *rows.Output) {
	c := &e.collections
	if c.catalog == nil {
		return
	}
	if (c.stepNow || isTimer && delivery.IsDue(c.retryAt, e.now)) && e.entriesDue() && out.Bytes < rows.TargetBytes {
		e.stepEntries(out)
	}
	if c.changed {
		out.Write(c.catalog.Row())
	}
	c.store, c.changed, c.stepNow = nil, false, false
}

func (e *entity) stepEntries(out *rows.Output) {
	c := &e.collections
	oldest, latest := e.history.Marks()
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
	c.retryAt = rows.AddTime(e.now, stepRetry)
	out.Failed = &sharding.Failure{What: "the deletion or revert of a collection", Err: c.failure, Again: stepRetry}
}
