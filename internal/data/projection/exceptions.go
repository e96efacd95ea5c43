package projection

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/data/split"
	"github.com/droverhq/drover/internal/storage/journal"
	"github.com/droverhq/drover/internal/storage/shardlog"
)

// An index differs from the truth for three kinds of entities, each of which has a row that says so. One that is
// clearing its collections is hidden. One that is reverting them, or exceeds a limit, fails the queries that cover it.
// Such rows are rare, so a shard caches them until one is written.

// exceptions are those of a shard, by the number of their index.
type exceptions struct {
	writes uint64 // Shard.exceptionWrites before they were read
	set    *Set
	of     map[uint64][]exception
}

type exception struct {
	id       string // empty: there are more than were read, so it may be any entity
	why      string // empty: the entity is only hidden
	oversize bool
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
	const limit = 256
	for _, d := range x.set.Indexes {
		q := between(sectionOf(d.Number, sectionTasks), sectionOf(d.Number, sectionOversize+1), limit)
		rows, err := log.Select(ctx, "", q)
		if err != nil {
			return nil, err
		}
		for _, r := range rows {
			x.of[d.Number] = append(x.of[d.Number], exceptionIn(r, d))
		}
		if len(rows) == limit {
			last := &x.of[d.Number][limit-1]
			last.id, last.why = "", cmp.Or(last.why, "many entities are still deleting their entries")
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
