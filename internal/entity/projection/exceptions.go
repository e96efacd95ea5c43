package projection

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/internal/storage/split"
)

// An index differs from the truth for three kinds of entities, each of which has a row that says so. One that is
// clearing its collections is hidden. One that is reverting them, or exceeds a limit, fails the queries that cover it.
// Such rows are rare, so a shard caches them until one is written. If there are too many for that, each query reads
// those with its prefix, so that it never depends on the entities of other tenants.

// maxExceptions bounds the cached exceptions of an index in a shard.
const maxExceptions = 256

// exceptions are those of a shard, by the number of their index.
type exceptions struct {
	writes uint64 // Shard.exceptionWrites before they were read
	set    *Set
	of     map[uint64][]exception
}

type exception struct {
	id       string
	why      string // empty: the entity is only hidden
	oversize bool
}

// noteExceptions precedes the append of rows of projections; s.appending is held.
func (s *Shard) noteExceptions(rows []journal.Row) {
	for _, r := range rows {
		if !isException(r) {
			continue
		}
		s.exceptionWrites.Add(1)
		if r.Value == nil && r.Key[sectionBytes-1] == sectionOversize {
			continue // if the row exists, the queries that cover it have failed already
		}
		id, _ := split.ItemIn(r.Key)
		for key := range s.scans.Range {
			if c := key.(*scan); strings.HasPrefix(id, string(c.request.IDPrefix)) {
				c.outdated.Store(true)
			}
		}
	}
}

// applyExceptions hides entities from a scan, or fails it. A later exception with its prefix makes it outdated.
func (c *scan) applyExceptions(ctx context.Context, d *Definition) error {
	c.shard.scans.Store(c, nil)
	x, err := c.shard.readExceptions(ctx, c.handle.Journal())
	if err != nil {
		return err
	}
	if len(x.of[d.Number]) < maxExceptions {
		return c.except(x.of[d.Number]...)
	}
	for _, section := range []byte{sectionTasks, sectionOversize} {
		q := withIDPrefix(d.Number, section, string(c.request.IDPrefix), maxExceptions)
		for more := true; more; {
			rows, err := c.handle.Journal().Select(ctx, "", q)
			for _, r := range rows {
				err, q.From = cmp.Or(err, c.except(exceptionIn(r, d))), keeper.Successor(r.Key)
			}
			if err != nil {
				return err
			}
			more = len(rows) == q.Limit
		}
	}
	return nil
}

func (c *scan) except(all ...exception) error {
	for _, e := range all {
		switch {
		case !c.covers(e.id):
		case e.why != "":
			c.lasting = e.oversize
			return errors.New(e.why)
		case len(c.hidden) == maxExceptions:
			return errors.New("many entities are still deleting their entries")
		default:
			c.hidden = append(c.hidden, e.id)
		}
	}
	return nil
}

// currentExceptions returns nil if they have to be read.
func (s *Shard) currentExceptions() *exceptions {
	if x := s.exceptions.Load(); x != nil && x.writes == s.exceptionWrites.Load() && x.set == s.state.Load().Set {
		return x
	}
	return nil
}

func (s *Shard) refreshExceptions(ctx context.Context, h *shardlog.Handle, _ *state) error {
	_, err := s.readExceptions(ctx, h.Journal())
	return err
}

func (s *Shard) readExceptions(ctx context.Context, log journal.Log) (*exceptions, error) {
	if x := s.currentExceptions(); x != nil {
		return x, nil
	}
	s.appending.Lock() // so that each counted record is appended
	x := &exceptions{writes: s.exceptionWrites.Load(), set: s.state.Load().Set, of: map[uint64][]exception{}}
	s.appending.Unlock()
	if err := s.awaitApplied(ctx, log, s.log.Latest()); err != nil {
		return nil, err
	}
	for _, d := range x.set.Indexes {
		q := between(sectionOf(d.Number, sectionTasks), sectionOf(d.Number, sectionOversize+1), maxExceptions)
		rows, err := log.Select(ctx, "", q)
		if err != nil {
			return nil, err
		}
		for _, r := range rows {
			x.of[d.Number] = append(x.of[d.Number], exceptionIn(r, d))
		}
		if len(rows) == maxExceptions {
			time.AfterFunc(stepTimeout, func() { s.exceptionWrites.Add(1) }) // a split may delete the rows unnoticed
		}
	}
	s.exceptions.Store(x)
	return x, nil
}

func exceptionIn(r journal.Row, d *Definition) exception {
	id, key := split.ItemIn(r.Key)
	switch {
	case r.Key[sectionBytes-1] == sectionOversize:
		return exception{id, fmt.Sprintf("%s does not fit the index: %s", item{id, d.On, key}, r.Value), true}
	case bytes.Equal(r.Value, []byte{byte(keeper.Reverting)}):
		return exception{id: id, why: item{id: id}.String() + " is still reverting its collections"}
	}
	return exception{id: id}
}
