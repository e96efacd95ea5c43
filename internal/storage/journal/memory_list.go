package journal

import "context"

// List implements Store.
func (m *Memory) List(_ context.Context, q Listing) (out []Listed, err error) {
	for id := q.First; id <= q.Last && len(out) < q.Limit; id++ {
		m.mu.Lock()
		s := m.shards[Place{Type: q.Type, Shard: id}]
		m.mu.Unlock()
		if s == nil {
			continue
		}
		s.mu.Lock()
		for from := q.From(id); len(out) < q.Limit; {
			found := Listed{Shard: id}
			s.rows.AscendGreaterOrEqual(Row{Entity: from}, func(r Row) bool {
				found.ID = r.Entity
				return false
			})
			if found.ID == "" || !q.Matches(found.ID) {
				break
			}
			fetched, _ := s.rows.Get(Row{Entity: found.ID, Key: q.Fetch})
			found.Probed, found.Fetched = s.rows.Has(Row{Entity: found.ID, Key: q.Probe}), fetched.Value
			out, from = append(out, found), found.ID+"\x00"
		}
		s.mu.Unlock()
	}
	return out, nil
}
