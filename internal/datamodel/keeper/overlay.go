package keeper

import (
	"bytes"
	"slices"

	"github.com/droverhq/drover/sharding"
)

// Overlay has writes that a store may not show yet, and merges them into the store's answers. It must see every write
// to the keys that it is asked for. The zero value is empty.
type Overlay struct {
	written Table // a row without a value is a deletion
	// gaps are ranges that recent queries have found empty. Without them, each read of the head of a queue would scan
	// the tombstones of all that was taken from it.
	gaps []gap
}

type gap struct {
	from, to []byte
	reverse  bool // it was found from its end
}

const maxGaps = 4

// Write adds a row or a deletion.
func (o *Overlay) Write(r sharding.Row) {
	o.written.tree().ReplaceOrInsert(r)
	for i := range o.gaps {
		switch g := &o.gaps[i]; {
		case r.Value == nil || bytes.Compare(r.Key, g.from) < 0 || bytes.Compare(r.Key, g.to) >= 0:
		case g.reverse:
			g.from = Successor(r.Key)
		default:
			g.to = r.Key
		}
	}
}

// Forget drops the write of a key, which the store shows by now.
func (o *Overlay) Forget(key []byte) {
	o.written.Write(sharding.Row{Key: key})
	if o.written.rows.Len() == 0 {
		o.written = Table{}
	}
}

// Select answers a query as the store will once it shows all writes.
func (o *Overlay) Select(store Selector, q Query) ([]sharding.Row, error) {
	if len(q.Keys) > 0 {
		return o.selectKeys(store, q)
	}
	found := gap{q.From, q.To, q.Reverse}
	o.gaps = slices.DeleteFunc(o.gaps, func(g gap) bool {
		switch {
		case g.reverse != q.Reverse:
			return false
		case q.Reverse && bytes.Equal(g.to, found.to):
			q.To = g.from
		case !q.Reverse && bytes.Equal(g.from, found.from):
			q.From = g.to
		default:
			return false
		}
		return true
	})
	rows, err := o.selectRange(store, q)
	switch {
	case err != nil:
		return nil, err
	case len(rows) == 0:
	case q.Reverse:
		found.from = Successor(rows[0].Key)
	default:
		found.to = rows[0].Key
	}
	if bytes.Compare(found.from, found.to) < 0 {
		o.gaps = append(o.gaps[max(len(o.gaps)-maxGaps+1, 0):], found)
	}
	return rows, nil
}

func (o *Overlay) selectKeys(store Selector, q Query) (stored []sharding.Row, err error) {
	missing := q
	missing.Keys = slices.DeleteFunc(slices.Clone(q.Keys), func(key []byte) bool {
		_, written := o.written.get(key)
		return written
	})
	if len(missing.Keys) > 0 {
		stored, err = store.Select(missing)
	}
	if err != nil || len(missing.Keys) == len(q.Keys) {
		return stored, err
	}
	s := selection{limit: q.Limit, bytes: q.Bytes}
	for _, key := range q.Keys {
		r, _ := o.written.get(key)
		if len(stored) > 0 && bytes.Equal(stored[0].Key, key) {
			r, stored = stored[0], stored[1:]
		}
		s.add(r)
	}
	return s.rows, nil
}

// selectRange reads the store in growing pages, since deletions may hide any number of its rows.
func (o *Overlay) selectRange(store Selector, q Query) ([]sharding.Row, error) {
	s, before := selection{limit: q.Limit, bytes: q.Bytes}, -1
	if q.Reverse {
		before = 1
	}
	for more := true; more && s.open() && bytes.Compare(q.From, q.To) < 0; {
		stored, err := store.Select(q)
		if err != nil {
			return nil, err
		}
		page := q
		more = q.Full(stored)
		if more {
			page, q = q.cut(stored[len(stored)-1].Key)
			q.Limit = 2 * len(stored)
		}
		o.written.scan(page, func(r sharding.Row) bool {
			for ; len(stored) > 0 && bytes.Compare(stored[0].Key, r.Key) == before; stored = stored[1:] {
				s.add(stored[0])
			}
			if len(stored) > 0 && bytes.Equal(stored[0].Key, r.Key) {
				stored = stored[1:]
			}
			return s.add(r)
		})
		for _, r := range stored {
			s.add(r)
		}
	}
	return s.rows, nil
}
