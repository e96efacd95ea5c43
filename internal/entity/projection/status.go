package projection

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/base/tomldoc"
	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/index"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// Status describes an index or a feed on one node.
type Status struct {
	Type   sharding.TypeName `cbor:"0,keyasint"`
	Name   string            `cbor:"1,keyasint"`
	IsFeed bool              `cbor:"2,keyasint,omitempty"`
	Since  uint64            `cbor:"3,keyasint"`
	// Built counts the shards that have the rows of all items, and Building the others.
	Built    int `cbor:"4,keyasint,omitempty"`
	Building int `cbor:"5,keyasint,omitempty"`
	// Failing counts the shards in which an index cannot finish, or the changes of a feed that have failed alone.
	Failing int    `cbor:"6,keyasint,omitempty"`
	Error   string `cbor:"7,keyasint,omitempty"`

	Pending   int           `cbor:"8,keyasint,omitempty"`  // marks in memory, and changes that are set aside
	More      bool          `cbor:"9,keyasint,omitempty"`  // the store may have others
	Lag       time.Duration `cbor:"10,keyasint,omitempty"` // the age of the oldest known mark
	Purges    int           `cbor:"11,keyasint,omitempty"` // that wait for a delivery
	Delivered uint64        `cbor:"12,keyasint,omitempty"` // changes
}

// behindAfter is the lag from which a feed gets a warning.
const behindAfter = time.Minute

// Warning describes a feed that is behind or an index that cannot finish, without users' data, or returns "".
func (s Status) Warning() string {
	switch {
	case s.IsFeed && s.Lag >= behindAfter:
		return fmt.Sprintf("feed %s of %s is more than a minute behind: see drover feed status %[2]s", s.Name, s.Type)
	case !s.IsFeed && s.Failing > 0:
		return fmt.Sprintf("index %s of %s cannot finish: see drover index status %[2]s", s.Name, s.Type)
	}
	return ""
}

// Status describes the type's definitions. It reads no store.
func (t *Type) Status() (all []Status) {
	for _, d := range t.wanted.Load().all() {
		status := Status{Type: t.cfg.Type, Name: d.Name, IsFeed: d.Index == nil, Since: d.Since}
		layout := t.cfg.Layout()
		for _, s := range t.cfg.Shards() {
			if layout == nil || !layout.IsAlias(s.id) {
				s.describe(d, &status)
			}
		}
		t.mu.Lock()
		f := t.senders[d.Number]
		t.mu.Unlock()
		if f != nil {
			f.describe(&status)
		}
		if err := t.Supports(d.Definition); err != nil {
			status.Failing, status.Error = max(status.Failing, 1), err.Error()
		}
		status.Error = strings.ToValidUTF8(fmt.Sprintf("%.1000s", status.Error), "\uFFFD")
		all = append(all, status)
	}
	return all
}

// Unswept reports whether a shard may have rows that Status does not cover, and that a purge has left behind: those of
// removed definitions, or any if it is not loaded yet.
func (t *Type) Unswept() bool {
	if t.source == nil {
		return false
	}
	layout, defined := t.cfg.Layout(), t.wanted.Load().Logged.Revision != 0
	return slices.ContainsFunc(t.cfg.Shards(), func(s *Shard) bool {
		if st := s.current(); st != nil {
			return st.Swept != st.Logged.Revision || t.wanted.Load().supersedes(st.Set)
		}
		return defined && (layout == nil || !layout.IsAlias(s.id))
	})
}

func (s *Shard) describe(d *Definition, status *Status) {
	st := s.current()
	if st != nil && st.isBuilt(d) {
		status.Built++
	} else {
		status.Building++
		if err := s.failure.Load(); err != nil {
			status.Failing, status.Error = status.Failing+1, fmt.Sprintf("shard %d: %v", s.id, *err)
		}
	}
	if x := s.exceptions.Load(); x != nil {
		blocks := func(e exception) bool { return e.oversize && s.owner.Serves(e.id) }
		if i := slices.IndexFunc(x.of[d.Number], blocks); i >= 0 {
			status.Failing, status.Error = status.Failing+1, x.of[d.Number][i].why
		}
	}
	for i := 0; st != nil && i < len(st.Feeds); i++ {
		if st.Feeds[i].Number == d.Number {
			st.backlogs[i].describe(status, s.typ.cfg.Wall())
		}
	}
}

func (b *backlog) describe(status *Status, now time.Time) {
	b.sender.mu.Lock()
	defer b.sender.mu.Unlock()
	if !b.behind.IsZero() {
		status.More, status.Lag = true, max(status.Lag, now.Sub(b.behind))
	}
	status.More = status.More || !b.failed.counted
	if t := b.failed.tally; t.count > 0 {
		status.Pending, status.Failing = status.Pending+t.count, status.Failing+t.count
		status.Lag, status.Error = max(status.Lag, now.Sub(t.oldest)), cmp.Or(status.Error, t.example)
	}
	for _, m := range b.marks {
		status.Lag = max(status.Lag, now.Sub(m.since))
		if m.collection == ofPurge {
			status.Purges++
		} else if !m.failed || b.failed.tally.count == 0 {
			status.Pending++
		}
	}
}

func (f *sender) describe(status *Status) {
	f.mu.Lock()
	defer f.mu.Unlock()
	status.Delivered = f.delivered
	worst := &batch{}
	for _, b := range f.queue.parked {
		if b.tries > 0 && !b.marks[0].failed {
			status.Failing++
		}
		if b.tries > worst.tries {
			worst = b
		}
	}
	if worst.err != nil {
		status.Error = fmt.Sprintf("%s: %v", worst.marks[0].item, worst.err)
	} else if f.failure != nil && status.Pending > 0 {
		status.Error = cmp.Or(status.Error, f.failure.Error())
	}
}

// Explain looks at a few entities for the reason why an index has no rows. It returns "" if it finds none.
func (t *Type) Explain(ctx context.Context, number uint64) (why string) {
	d, shards := t.wanted.Load().numbered(number), t.cfg.Shards()
	if d == nil || d.Index == nil || t.source == nil {
		return ""
	}
	for i := 0; i < min(len(shards), 256) && why == ""; i++ {
		h, err := shards[i].acquire(ctx)
		if err != nil {
			continue
		}
		ids, _ := h.Journal().Entities(ctx, "", 4) // after an error there are none
		for _, id := range ids {
			why = cmp.Or(why, t.explainEntity(ctx, h.Journal(), d, id))
		}
		h.Close()
	}
	return why
}

func (t *Type) explainEntity(ctx context.Context, log journal.Log, d *Definition, id string) string {
	e, err := readEntity(ctx, log, id, keeper.CatalogKey)
	if err != nil || e.state == nil || d.On != "" && !e.catalog.HasRows() {
		return ""
	}
	it, value := item{id: id}, t.source.IndexedJSON(keeper.StateIn(e.state))
	if d.On != "" {
		first := collection.RowKey(d.On, "")
		rows, err := log.Select(ctx, id, between(first, index.End(first), 1))
		if err != nil {
			return ""
		} else if len(rows) == 0 {
			var names []string
			for _, c := range e.catalog.Sizes {
				names = append(names, c.Name)
			}
			return fmt.Sprintf("%s has no collection %q%s", it, d.On, tomldoc.DidYouMean(d.On, names))
		}
		entry, _ := collection.EntryIn(sharding.Row{Key: rows[0].Key, Value: rows[0].Value})
		it, value = item{id, d.On, entry.Key}, entry.Value
	}
	if why := d.Explain(value); why != "" {
		return it.String() + " " + why
	}
	return ""
}
