package journal

import (
	"bytes"
	"cmp"
	"context"
	"sync"

	"github.com/google/btree"

	"github.com/droverhq/drover/sharding"
)

// Memory is a store that lives as long as its process. What it has taken is as durable as it gets.
type Memory struct {
	mu     sync.Mutex
	shards map[Place]*memoryShard
	closed bool
}

var _ Store = (*Memory)(nil)

// NewMemory makes an empty store.
func NewMemory() *Memory { return &Memory{shards: map[Place]*memoryShard{}} }

// memoryShard outlives its logs, one of which may be open.
type memoryShard struct {
	mu    sync.Mutex
	epoch sharding.Epoch
	end   Position
	rows  *btree.BTreeG[Row] // by entity, then by key
	owner *memoryLog
}

type memoryLog struct {
	shard   *memoryShard
	durable func(Position, error)
}

func before(a, b Row) bool {
	return cmp.Or(cmp.Compare(a.Entity, b.Entity), bytes.Compare(a.Key, b.Key)) < 0
}

// Open implements Store.
func (m *Memory) Open(_ context.Context, p Place, e sharding.Epoch, durable func(Position, error)) (Log, error) {
	l := &memoryLog{durable: durable}
	former, err := m.take(p, e, l)
	if former != nil {
		former.durable(0, ErrFenced)
	}
	if err != nil {
		return nil, err
	}
	return l, nil
}

// take gives a shard to a log, and gives the log that had it.
func (m *Memory) take(p Place, e sharding.Epoch, l *memoryLog) (former *memoryLog, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return nil, ErrUnavailable
	}
	s := m.shards[p]
	if s == nil {
		s = &memoryShard{rows: btree.NewG(16, before)}
		m.shards[p] = s
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if e < s.epoch {
		return nil, ErrFenced
	}
	former = s.owner
	l.shard = s
	s.owner, s.epoch = l, e
	return former, nil
}

// Stirring implements Store.
func (m *Memory) Stirring(_ context.Context, t sharding.TypeName, shards []sharding.ShardID) (
	out []sharding.ShardID, err error,
) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, id := range shards {
		s := m.shards[Place{Type: t, Shard: id}]
		if s == nil {
			continue
		}
		s.mu.Lock()
		if first, there := s.rows.Min(); there && first.Entity == "" && !IsAside(first.Key) {
			out = append(out, id)
		}
		s.mu.Unlock()
	}
	return out, nil
}

// Drop implements Store.
func (m *Memory) Drop(_ context.Context, p Place) error {
	m.mu.Lock()
	s := m.shards[p]
	m.mu.Unlock()
	if s != nil {
		s.mu.Lock()
		s.rows.Clear(false)
		s.mu.Unlock()
	}
	return nil
}

// Refuses implements Store.
func (m *Memory) Refuses() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return ErrUnavailable
	}
	return nil
}

// Close implements Store.
func (m *Memory) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = true
	for _, s := range m.shards { // unordered: each is ended alone
		s.mu.Lock()
		s.owner = nil
		s.mu.Unlock()
	}
	return nil
}

// Append implements Log.
func (l *memoryLog) Append(rows []Row) (Position, error) {
	if _, err := CheckRows(rows); err != nil {
		return 0, err
	}
	s := l.shard
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.owner != l {
		return 0, ErrFenced
	}
	for _, r := range rows {
		if r.Value == nil {
			s.rows.Delete(r)
		} else {
			s.rows.ReplaceOrInsert(r)
		}
	}
	s.end++
	return s.end, nil
}

// Durable implements Log.
func (l *memoryLog) Durable() Position {
	l.shard.mu.Lock()
	defer l.shard.mu.Unlock()
	return l.shard.end
}

// Rows implements Log.
func (l *memoryLog) Rows(_ context.Context, _ Position, entity string, from []byte, most int) (out []Row, err error) {
	s := l.shard
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.owner != l {
		return nil, ErrFenced
	}
	s.rows.AscendGreaterOrEqual(Row{Entity: entity, Key: from}, func(r Row) bool {
		if r.Entity != entity || IsAside(r.Key) && !IsAside(from) {
			return false
		}
		out = append(out, r)
		return len(out) != most
	})
	return out, nil
}

// Entities implements Log.
func (l *memoryLog) Entities(_ context.Context, after string, most int) (out []string, err error) {
	s := l.shard
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.owner != l {
		return nil, ErrFenced
	}
	for len(out) < most {
		next := after + "\x00" // the least id behind it
		found := false
		s.rows.AscendGreaterOrEqual(Row{Entity: next}, func(r Row) bool {
			after, found = r.Entity, true
			return false
		})
		if !found {
			break
		}
		out = append(out, after)
	}
	return out, nil
}

// Close implements Log.
func (l *memoryLog) Close() {
	l.shard.mu.Lock()
	defer l.shard.mu.Unlock()
	if l.shard.owner == l {
		l.shard.owner = nil
	}
}
