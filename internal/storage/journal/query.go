package journal

import (
	"bytes"
	"context"
)

// Query selects rows of one entity: those with some keys, or else those in a range.
type Query struct {
	Keys     [][]byte // ascending and distinct
	From, To []byte   // inclusive and exclusive; both are required without Keys
	Reverse  bool     // the range is read from its end
	// The result ends with the row that brings it to Limit rows, or to Bytes bytes of values. Both are positive.
	Limit, Bytes int
}

// Full reports whether a result with so many rows and bytes takes no further row.
func (q Query) Full(rows, size int) bool { return rows >= q.Limit || size >= q.Bytes }

// Select implements Log.
func (l *memoryLog) Select(_ context.Context, entity string, q Query) (out []Row, err error) {
	s := l.shard
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.owner != l {
		return nil, ErrFenced
	}
	size := 0
	add := func(r Row) bool {
		out, size = append(out, r), size+len(r.Value)
		return !q.Full(len(out), size)
	}
	switch {
	case len(q.Keys) > 0:
		for i := 0; i < len(q.Keys) && !q.Full(len(out), size); i++ {
			if r, ok := s.rows.Get(Row{Entity: entity, Key: q.Keys[i]}); ok {
				add(r)
			}
		}
	case q.Reverse:
		s.rows.DescendLessOrEqual(Row{Entity: entity, Key: q.To}, func(r Row) bool {
			return r.Entity == entity && bytes.Compare(r.Key, q.From) >= 0 && (bytes.Equal(r.Key, q.To) || add(r))
		})
	default:
		s.rows.AscendRange(Row{Entity: entity, Key: q.From}, Row{Entity: entity, Key: q.To}, add)
	}
	return out, nil
}
