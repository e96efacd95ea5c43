package projection

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"sync"

	"github.com/droverhq/drover/internal/datamodel/index"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/split"
)

// Turn collects what one call of an entity changes, and adds the rows of the projections to its record. It implements
// keeper.Projector, with the definitions that the shard had when the call began.
type Turn struct {
	shard   *Shard
	id      string
	began   *state
	changes keeper.Changes
	purges  bool

	checked, checkedJSON []byte // the latest state that was converted
}

var turns = sync.Pool{New: func() any { return new(Turn) }}

// Begin starts a call of an entity, after Load. It returns nil if s is nil.
func (s *Shard) Begin(id string) *Turn {
	if s == nil {
		return nil
	}
	t := turns.Get().(*Turn)
	t.shard, t.id, t.began = s, id, s.state.Load()
	return t
}

// End releases the turn, which may be nil.
func (t *Turn) End() {
	if t != nil {
		*t = Turn{}
		turns.Put(t)
	}
}

// Changed implements keeper.Projector.
func (t *Turn) Changed(c keeper.Changes) { t.changes = c }

const (
	// maxIndexBytes bounds what the change of one item writes to one index.
	maxIndexBytes = index.MaxElements * (2*journal.MaxKey + index.MaxShowBytes + len(index.TruncatedMember))
	// markOverhead bounds the bytes of a mark besides the names of its item.
	markOverhead = 32
)

// Reserve implements keeper.Projector.
func (t *Turn) Reserve() int {
	return len(t.began.Indexes)*maxIndexBytes + 2*len(t.began.Feeds)*journal.MaxKey
}

// CheckState implements keeper.Projector.
func (t *Turn) CheckState(old, state []byte) error {
	for _, d := range t.began.Indexes {
		if d.On != "" {
			continue
		}
		if e, err := d.Index.Entries(t.jsonOf(state)); err == nil && !e.Truncated {
			continue
		}
		before := t.shard.typ.source.IndexedJSON(old)
		if _, err := t.shard.typ.appendChange(nil, d, item{id: t.id}, before, t.jsonOf(state), true); err != nil {
			return err
		}
	}
	return nil
}

func (t *Turn) jsonOf(state []byte) []byte {
	if !bytes.Equal(state, t.checked) {
		t.checked, t.checkedJSON = state, t.shard.typ.source.IndexedJSON(state)
	}
	return t.checkedJSON
}

// CheckEntry implements keeper.Projector.
func (t *Turn) CheckEntry(c keeper.EntryChange) (size int, refusal error) {
	size = len(t.began.Feeds) * (len(t.id) + len(c.Collection) + len(c.Key) + markOverhead)
	for _, d := range t.began.Indexes {
		if d.On == c.Collection {
			it := item{t.id, c.Collection, c.Key}
			rows, err := t.shard.typ.appendChange(nil, d, it, c.Old, c.Value, t.began.isBuilt(d))
			size, refusal = size+sizeOf(rows), cmp.Or(refusal, err)
		}
	}
	return size, refusal
}

// Append passes the turn's rows to write, together with those of the projections. t may be nil.
func (t *Turn) Append(log journal.Log, rows []journal.Row, write func([]journal.Row) error) error {
	if t == nil {
		return write(rows)
	}
	s := t.shard
	s.unlocked.Add(1)
	if !s.locking.Load() {
		defer s.unlocked.Add(-1)
		return write(rows)
	}
	s.unlocked.Add(-1)
	t.purges = slices.ContainsFunc(rows, journal.IsErase)
	for {
		st := s.state.Load()
		derived, err := t.indexRows(log, st)
		if err != nil {
			return err
		}
		current, err := t.appendUnder(st.Set, rows, derived, write)
		if current {
			return err
		}
	}
}

// appendUnder does nothing if the shard's definitions are no longer those that the rows were derived from.
func (t *Turn) appendUnder(set *Set, rows, derived []journal.Row, write func([]journal.Row) error) (bool, error) {
	s := t.shard
	s.appending.Lock()
	defer s.appending.Unlock()
	st := s.state.Load()
	if st.Set != set {
		return false, nil
	}
	s.noteExceptions(derived)
	rows = append(rows, derived...)
	s.discardSearches(rows)
	var marked [protocol.MaxFeeds][]item
	for i, d := range st.Feeds {
		marked[i] = t.items(d.Log)
		rows = st.backlogs[i].appendMarks(rows, marked[i])
	}
	refuted := t.refutedVerdicts(st)
	for _, number := range refuted {
		if s.verdicts[number].stored {
			rows = append(rows, journal.Row{Key: verdictKey(number)})
		}
	}
	if err := write(rows); err != nil {
		return true, err
	}
	for _, number := range refuted {
		delete(s.verdicts, number)
	}
	for i, b := range st.backlogs {
		b.marked(marked[i])
	}
	if s.touched != nil {
		for _, it := range t.items(false) {
			s.touched[it] = struct{}{}
		}
		if t.changes.Task != t.changes.OldTask {
			s.touched[item{id: t.id, collection: ofTask}] = struct{}{}
		}
	}
	return true, nil
}

// items returns what the turn has changed.
func (t *Turn) items(withLog bool) (items []item) {
	if t.changes.StateChanged || withLog && t.changes.Logged {
		items = append(items, item{id: t.id})
	}
	for _, c := range t.changes.Entries {
		items = append(items, item{t.id, c.Collection, c.Key})
	}
	if t.purges {
		items = append(items, item{id: t.id, collection: ofPurge})
	}
	return items
}

// indexRows returns the changes of all indexes, in order. It refuses nothing: that is up to the checks.
func (t *Turn) indexRows(log journal.Log, st *state) (rows []journal.Row, _ error) {
	c := &t.changes
	var old []byte
	if c.StateChanged && slices.ContainsFunc(st.Indexes, func(d *Definition) bool { return d.On == "" }) {
		if err := t.readOldState(log); err != nil {
			return nil, err
		}
		old = t.shard.typ.source.IndexedJSON(c.OldState)
		// A corrupt state may still yield JSON, with other values than were indexed.
		if c.OldUnknown && (c.OldCorrupt || !json.Valid(old)) {
			var err error
			old = nil
			rows, err = t.orphanedRows(log, st)
			if err != nil {
				return nil, err
			}
		}
	}
	for _, d := range st.Indexes {
		if d.On == "" && c.StateChanged {
			rows, _ = t.shard.typ.appendChange(rows, d, item{id: t.id}, old, t.jsonOf(c.State), st.isBuilt(d))
		} else if d.On != "" && c.Task != c.OldTask {
			rows = append(rows, d.taskRow(t.id, c.Task))
		}
		for _, e := range c.Entries {
			if e.Collection == d.On {
				rows, _ = t.shard.typ.appendChange(rows, d, item{t.id, d.On, e.Key}, e.Old, e.Value, st.isBuilt(d))
			}
		}
	}
	return rows, nil
}

// readOldState reads the stored state, if the entity had only an upgraded one in memory.
func (t *Turn) readOldState(log journal.Log) error {
	s := t.shard
	if !t.changes.OldUnknown {
		return nil
	}
	if err := s.awaitApplied(s.ctx, log, s.log.Latest()); err != nil {
		return err
	}
	e, err := readEntity(s.ctx, log, t.id)
	t.changes.OldState = keeper.StateIn(e.state)
	return err
}

// orphanedRows returns the deletions of a corrupt state's index rows. Their keys cannot be derived from the state, so
// it scans the shard's indexes. It follows readOldState, which has waited for the entity's earlier records.
func (t *Turn) orphanedRows(log journal.Log, st *state) (deletions []journal.Row, _ error) {
	for _, d := range st.Indexes {
		if d.On != "" {
			continue
		}
		q := between(sectionOf(d.Number, sectionEntries), sectionOf(d.Number, sectionOversize+1), stepRows)
		for {
			rows, err := log.Select(t.shard.ctx, "", q)
			if err != nil {
				return nil, err
			}
			for _, r := range rows {
				if id, _ := split.ItemIn(r.Key); id == t.id {
					deletions = append(deletions, journal.Row{Key: r.Key})
				}
			}
			if len(rows) < q.Limit {
				break
			}
			q.From = keeper.Successor(rows[len(rows)-1].Key)
		}
	}
	return deletions, nil
}
