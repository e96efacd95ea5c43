package backup

import (
	"crypto/sha256"
	"fmt"
	"io"
	"time"

	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/sharding"
)

// Purge records that an entity was purged, so that a restore of an earlier backup can leave its data out.
type Purge struct {
	_      struct{} `cbor:",toarray"`
	Entity PurgedEntity
	Now    int64 // the entity's time at the end of the purge, in ns since 1970
	At     int64 // the cluster's time soon after that, in ms since 1970
}

// PurgedEntity is a hash of an entity's type, ID and time of creation. That time is in nanoseconds, and only in the
// entity's rows. So the hash matches the entity in every backup and restored cluster, but no namesake in an unrelated
// cluster, and a list of IDs is not enough to reverse it.
type PurgedEntity [16]byte

func purgedEntity(t sharding.TypeName, id string, created int64) PurgedEntity {
	sum := sha256.Sum256(fmt.Appendf(nil, "purge\x00%s\x00%s\x00%d", t, id, created))
	return PurgedEntity(sum[:16])
}

// NewPurge returns the record of a purge that has left an entity with a clock.
func NewPurge(t sharding.TypeName, id string, c keeper.Clock, at time.Time) Purge {
	return Purge{Entity: purgedEntity(t, id, c.Created), Now: c.Now, At: at.UnixMilli()}
}

// Purges has the latest purge of each entity.
type Purges map[PurgedEntity]Purge

// Add keeps each purge unless there is a later one.
func (all Purges) Add(more ...Purge) {
	for _, p := range more {
		if p.At >= all[p.Entity].At {
			all[p.Entity] = p
		}
	}
}

// clockMargin exceeds the skew of clocks plus the time from Head.Began to the cut, in ms.
const clockMargin = 5 * 60_000

// follows reports whether a purge came after a backup in which its entity has a clock. The entity's own time orders
// them exactly, unless it was ahead: it then stands still, and an operator may set it back.
func (p Purge) follows(h *Head, c keeper.Clock) bool {
	switch {
	case h.Began > p.At+clockMargin && !h.Salvaged: // salvaged disks may be of any age
		return false
	case c.Now == p.Now || c.Now/1e6 > h.Began+clockMargin:
		return h.Began <= p.At
	}
	return c.Now < p.Now
}

// Erase has Each leave out what later purges have removed, and count those entities in Purged.
func (r *Reader) Erase(purges Purges) {
	if len(purges) > 0 && (r.Consistent || r.format != formatPlain) { // before that, rows were in no order
		r.purges, r.erasers = purges, map[journal.Place]*eraser{}
	}
}

// eraser follows the rows of one shard, which are sorted by entity and key. Only the meta row shows whether an entity
// is purged, so the rows before it wait.
type eraser struct {
	entity  string
	decided bool
	purge   *Purge
	waiting []Row
}

// erase gives what remains of a page to a function, in any number of pages.
func (r *Reader) erase(p Page, do func(Page) error) error {
	e := r.erasers[p.place()]
	if e == nil {
		e = &eraser{}
		r.erasers[p.place()] = e
	}
	var kept []Row
	release := func() {
		for _, row := range e.waiting {
			if e.purge != nil {
				row.Value = keeper.AfterPurge(row.Key, row.Value, e.purge.Now)
			}
			if row.Value != nil {
				kept = append(kept, row)
			}
		}
		e.waiting = e.waiting[:0]
	}
	for _, row := range p.Rows {
		if string(row.Entity) != e.entity {
			release()
			*e = eraser{entity: string(row.Entity)}
		}
		e.waiting = append(e.waiting, row)
		if string(row.Key) == keeper.MetaKey {
			clock := keeper.ClockIn(row.Value)
			purge, found := r.purges[purgedEntity(p.Type, e.entity, clock.Created)]
			if found && purge.follows(&r.Head, clock) {
				e.purge = &purge
				r.Purged++
			}
		}
		e.decided = e.decided || e.entity == "" || string(row.Key) >= keeper.MetaKey
		if e.decided {
			release()
		}
	}
	if p.Last {
		release()
		delete(r.erasers, p.place())
	}
	pages := pager{page: Page{Type: p.Type, Shard: p.Shard, Epoch: p.Epoch}, give: do}
	for _, row := range kept {
		if err := pages.add(row); err != nil {
			return err
		}
	}
	pages.page.Last = p.Last
	return do(pages.page)
}

// Rewrite copies a backup without what later purges have removed.
func Rewrite(to io.Writer, from io.Reader, purges Purges) error {
	r, err := NewReader(from)
	if err != nil {
		return err
	}
	r.Erase(purges)
	w, err := newWriter(to, r.Head, r.format)
	if err == nil {
		err = r.Each(w.Add)
	}
	if err != nil {
		return err
	}
	return w.End()
}
