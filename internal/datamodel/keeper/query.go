package keeper

import (
	"bytes"
	"slices"

	"github.com/droverhq/drover/sharding"
)

// Query selects rows of one entity. It repeats journal.Query, which a service should not have to link.
type Query struct {
	Keys         [][]byte
	From, To     []byte
	Reverse      bool
	Limit, Bytes int
}

// Selector answers queries.
type Selector interface {
	// Select returns rows in the order of the query. Unless the result is Full, no other row matches.
	Select(Query) ([]sharding.Row, error)
}

// Full reports whether a result has reached a limit of the query.
func (q Query) Full(rows []sharding.Row) bool {
	size := 0
	for _, r := range rows {
		size += len(r.Value)
	}
	return len(rows) >= q.Limit || size >= q.Bytes
}

// cut divides a range into the part up to and including a key, in the order of the query, and the rest.
func (q Query) cut(key []byte) (upTo, rest Query) {
	upTo, rest = q, q
	if q.Reverse {
		upTo.From, rest.To = key, key
	} else {
		upTo.To = Successor(key)
		rest.From = upTo.To
	}
	return upTo, rest
}

// Successor returns the smallest key after a key.
func Successor(key []byte) []byte { return append(slices.Clip(key), 0) }

// selection collects the result of a query.
type selection struct {
	rows         []sharding.Row
	limit, bytes int // that are left
}

func (s *selection) open() bool { return s.limit > 0 && s.bytes > 0 }

// add takes a row, unless it is a deletion or the result is full. It reports whether there is room for another.
func (s *selection) add(r sharding.Row) bool {
	if r.Value != nil && s.open() {
		s.rows, s.limit, s.bytes = append(s.rows, r), s.limit-1, s.bytes-len(r.Value)
	}
	return s.open()
}

// Select implements Selector.
func (t *Table) Select(q Query) ([]sharding.Row, error) {
	s := selection{limit: q.Limit, bytes: q.Bytes}
	for _, key := range q.Keys {
		r, _ := t.get(key)
		s.add(r)
	}
	if len(q.Keys) == 0 {
		t.scan(q, s.add)
	}
	return s.rows, nil
}

func (t *Table) get(key []byte) (_ sharding.Row, found bool) {
	if t.rows == nil {
		return sharding.Row{}, false
	}
	return t.rows.Get(sharding.Row{Key: key})
}

// scan visits the rows in the range of a query, until visit returns false.
func (t *Table) scan(q Query, visit func(sharding.Row) bool) {
	switch {
	case t.rows == nil:
	case q.Reverse:
		t.rows.DescendLessOrEqual(sharding.Row{Key: q.To}, func(r sharding.Row) bool {
			return bytes.Compare(r.Key, q.From) >= 0 && (bytes.Equal(r.Key, q.To) || visit(r))
		})
	default:
		t.rows.AscendRange(sharding.Row{Key: q.From}, sharding.Row{Key: q.To}, visit)
	}
}
