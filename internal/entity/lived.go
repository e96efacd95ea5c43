package entity

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/droverhq/drover/internal/entity/loadmeter"
)

// lived has the shards that have entities, or had some since the last Measure. What is done again and again looks at
// these alone: of a hundred thousand shards nearly all may be empty. Its lock is taken last of all.
type lived struct {
	mu      sync.Mutex
	shards  map[*shard]struct{}
	waiting map[*shard]struct{} // those that may have parked entities
}

func (l *lived) add(s *shard) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.shards == nil {
		l.shards, l.waiting = make(map[*shard]struct{}), make(map[*shard]struct{})
	}
	l.shards[s] = struct{}{}
}

func (l *lived) remove(s *shard) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.shards, s)
	delete(l.waiting, s)
}

// wait notes that an entity of the shard is about to check its lease, and may park.
func (l *lived) wait(s *shard) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, lives := l.shards[s]; lives {
		l.waiting[s] = struct{}{}
	}
}

// takeLeased removes and returns the waiting shards that have a lease.
func (l *lived) takeLeased(now int64) (leased []*shard) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for s := range l.waiting { // unordered: each is resumed alone
		if now < s.until() {
			leased = append(leased, s)
			delete(l.waiting, s)
		}
	}
	return leased
}

// all gives them in no order.
func (l *lived) all() []*shard {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.AppendSeq(make([]*shard, 0, len(l.shards)), maps.Keys(l.shards))
}

// Measured is what a shard did since the last Measure.
type Measured = loadmeter.Sample

// Measure gives, in order, the shards that have entities or had some since it was last called. All others are idle and
// empty.
func (r *Runtime) Measure() []Measured {
	all := r.lived.all()
	out := make([]Measured, 0, len(all))
	for _, s := range all {
		s.mu.Lock()
		begun := s.count.Load()
		m := Measured{Shard: s.id, Entities: len(s.cells), Started: begun - s.measured}
		s.measured, m.Work = begun, time.Duration(s.work.Swap(0))
		if r.cfg.Habits.InUse != nil {
			m.Work = 0 // its handlers see too little of the traffic to say what that costs
		}
		if m.Started > 0 && m.Work > 0 {
			s.timing.Store(m.TimingMask())
		}
		if m.Entities == 0 {
			s.lives = false
			r.lived.remove(s)
		}
		s.mu.Unlock()
		if !s.killed.Load() {
			out = append(out, m)
		}
	}
	slices.SortFunc(out, func(a, b Measured) int { return cmp.Compare(a.Shard, b.Shard) })
	return out
}
