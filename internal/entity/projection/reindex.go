package projection

import (
	"bytes"
	"context"
	"time"

	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/storage/shardlog"
	"github.com/droverhq/drover/internal/storage/split"
	"github.com/droverhq/drover/sharding"
)

// reindex gives index rows to the items whose shown fields were too long before cluster version 11. It is a
// step of a build that visits only the oversize items, once in each generation of the shard.
func (s *Shard) reindex(ctx context.Context, h *shardlog.Handle, st *state) error {
	s.watchTurns(map[item]struct{}{})
	defer s.watchTurns(nil)
	if err := s.awaitApplied(ctx, h.Journal(), s.log.Latest()); err != nil {
		return err
	}
	b, share := &builder{shard: s, log: h.Journal(), next: *st, began: time.Now()}, s.share()
	next, err := b.readOversize(ctx, st.Indexes, s.reindexFrom)
	if err == nil && s.share() != share {
		err = errDeparted
	}
	if err == nil && len(b.rows) > 0 {
		err = s.advance(ctx, h, b.next, b.record, func() {})
	}
	if err == nil {
		s.reindexFrom = next
		s.reindexed.Store(next == nil)
	}
	return err
}

// readOversize returns the key at which to continue, or nil. The numbers of the indexes are ascending.
func (b *builder) readOversize(ctx context.Context, indexes []*Definition, from []byte) ([]byte, error) {
	for _, d := range indexes {
		q := withIDPrefix(d.Number, sectionOversize, "", stepRows)
		if len(d.Index.Show) == 0 || bytes.Compare(from, q.To) >= 0 {
			continue
		} else if bytes.Compare(from, q.From) > 0 {
			q.From = from
		}
		rows, err := b.log.Select(ctx, "", q)
		if err != nil {
			return nil, err
		}
		for _, r := range rows {
			id, key := split.ItemIn(r.Key)
			it := item{id, d.On, key}
			value, err := b.readValue(ctx, it)
			if err != nil {
				return nil, err
			}
			if entries, _ := d.Index.Entries(value); entries.Truncated {
				derived, _ := b.shard.typ.appendChange(nil, d, it, value, value, false)
				b.add(it, derived...)
			}
			b.items++
			if b.full() {
				return keeper.Successor(r.Key), nil
			}
		}
	}
	return nil, nil
}

func (b *builder) readValue(ctx context.Context, it item) ([]byte, error) {
	if !b.shard.owner.Serves(it.id) {
		return nil, errDeparted
	}
	if it.collection == "" {
		e, err := readEntity(ctx, b.log, it.id)
		return b.shard.typ.source.IndexedJSON(keeper.StateIn(e.state)), err
	}
	key := collection.RowKey(it.collection, it.key)
	values, err := lookUp(ctx, b.log, it.id, string(key))
	entry, _ := collection.EntryIn(sharding.Row{Key: key, Value: values[string(key)]})
	return entry.Value, err
}
