package collection

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// A deletion, a purge or a revert may change millions of entries. It commits as a Task in the catalog, which the
// entity then works off in bounded steps, also after a move, a failover or a restore. No turn sees a part of it:
// during a revert no turn runs, and during a deletion the collections are empty and take no writes.

// Task is an unfinished operation on all entries.
type Task struct {
	// A deletion removes the rows from this key on. It is nil for a revert.
	From []byte `cbor:"0,keyasint,omitempty"`
	// Erase says that the deletion logs nothing, and also removes the undo log.
	Erase bool `cbor:"1,keyasint,omitempty"`

	// A revert continues with row Next of the undo log, of which it has applied the first Done items.
	Next   uint64 `cbor:"2,keyasint,omitempty"`
	Done   int    `cbor:"3,keyasint,omitempty"`
	Target Mark   `cbor:"4,keyasint,omitzero"`
}

// The size of a step.
const (
	stepRows  = 1000
	stepBytes = 1 << 20
)

var (
	errClearing  = errors.New("the entity is still deleting its former entries: try again shortly")
	errReverting = errors.New("the entity is still reverting its collections: try again shortly")
)

// Clearing reports whether the rows of entries are left over from a deletion. c may be nil, as in the following.
func (c *Catalog) Clearing() bool { return c != nil && c.Task != nil && c.Task.From != nil }

// Reverting reports whether the entries are partly reverted.
func (c *Catalog) Reverting() bool { return c != nil && c.Task != nil && c.Task.From == nil }

// Busy describes the task, or returns nil if there is none.
func (c *Catalog) Busy() error {
	switch {
	case c.Clearing():
		return errClearing
	case c.Reverting():
		return errReverting
	}
	return nil
}

// HasRows reports whether there may be any row besides the catalog's.
func (c *Catalog) HasRows() bool {
	return c != nil && (len(c.Sizes) > 0 || c.Swept < c.Undo || c.Task != nil)
}

// Reaches reports whether the collections can be reverted to a mark.
func (c *Catalog) Reaches(m Mark) bool {
	return m.Sum == 0 || c != nil && (m.Sum == c.Sum || c.Swept <= m.Undo && m.Undo < c.Undo)
}

// Revert begins to restore the entries of a mark that it Reaches. The zero mark deletes all. It may replace a revert.
func (c *Catalog) Revert(to Mark) {
	switch to.Sum {
	case c.Sum:
		c.Task = nil
	case 0: // such a mark may be from the middle of a deletion, so its position means nothing
		c.Sizes, c.Sum, c.Task = nil, 0, &Task{From: []byte(keeper.EntryPrefix)}
	default:
		c.Task = &Task{Next: c.Undo, Target: to}
	}
}

// Erase begins to delete all entries and the undo log. It replaces any other task.
func (c *Catalog) Erase() {
	*c = Catalog{Undo: c.Undo, Swept: c.Undo, Task: &Task{From: []byte(keeper.EntryPrefix), Erase: true}}
}

// Step does a part of the task; see Apply for saved. After an error it has changed nothing.
func (s *Store) Step(saved *Mark) error {
	if s.Catalog.Clearing() {
		return s.clear(s.Catalog.Task, saved)
	}
	return s.revert(s.Catalog.Task, saved)
}

func (s *Store) clear(t *Task, saved *Mark) error {
	q := keeper.Query{From: t.From, To: []byte(keeper.UndoPrefix), Limit: stepRows, Bytes: stepBytes}
	if t.Erase {
		q.To[len(q.To)-1]++
		saved = nil
	}
	rows, err := s.seen.Select(s.Rows, q)
	if err != nil {
		return err
	}
	changes := make([]Change, 0, len(rows))
	for _, r := range rows {
		deletion := sharding.Row{Key: r.Key}
		if entry, ok := EntryIn(deletion); ok {
			stamp, old := cutStamp(r.Value)
			changes = append(changes, Change{Write: entry, Old: old, rowKey: r.Key, stamp: stamp})
		} else {
			s.write(deletion)
		}
	}
	fit, _ := s.project(changes)
	s.Apply(changes[:fit], saved)
	switch {
	case fit < len(changes):
		t.From = changes[fit].rowKey
	case q.Full(rows):
		t.From = keeper.Successor(rows[len(rows)-1].Key)
	default:
		s.Catalog.Task = nil
	}
	return nil
}

func (s *Store) revert(t *Task, saved *Mark) error {
	rows, err := s.seen.Select(s.Rows, keeper.Query{
		From: undoKey(t.Target.Undo + 1), To: undoKey(t.Next + 1), Reverse: true,
		Limit: stepRows, Bytes: stepBytes / 4,
	})
	if err != nil {
		return err
	}
	for limit := stepRows; ; limit /= 2 { // one value always fits
		writes, next, err := t.undone(rows, limit)
		if err != nil {
			return err
		}
		changes, err := s.compare(Latest(writes))
		fit, _ := s.project(changes)
		if (IsLimit(err) || fit < len(changes)) && limit > 1 {
			continue
		} else if err != nil {
			return err
		}
		s.Apply(changes, saved)
		*t = next
		if t.Next == t.Target.Undo {
			s.Catalog.Task = nil
		}
		return nil
	}
}

// undone returns up to limit writes from rows of the log, newest first, and the task after them.
func (t Task) undone(rows []sharding.Row, limit int) (writes []contract.Write, after Task, err error) {
	for i := 0; i < max(len(rows), 1) && len(writes) < limit; i++ {
		if len(rows) == 0 || !bytes.Equal(rows[i].Key, undoKey(t.Next)) {
			return nil, t, fmt.Errorf("row %d of the undo log is missing: revert the entity to its latest saved "+
				"state, which undoes this revert", t.Next)
		}
		items, err := decodeUndo(rows[i].Value)
		if err != nil {
			return nil, t, err
		}
		items = items[min(t.Done, len(items)):]
		n := min(len(items), limit-len(writes))
		writes, t.Done = append(writes, items[:n]...), t.Done+n
		if n == len(items) {
			t.Next, t.Done = t.Next-1, 0
		}
	}
	return writes, t, nil
}
