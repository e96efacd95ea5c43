package loadmeter

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/droverhq/drover/sharding"
)

// Candidates is the length of a Ranking. It exceeds MostHot, since some of the entities leave memory.
const Candidates = 3 * MostHot

// Ranking keeps the entities with the highest values that were offered. The zero value is empty.
type Ranking[T any] struct {
	floor atomic.Int64 // the lowest value of a full ranking, or 0

	mu      sync.Mutex
	entries []Ranked[T] // highest first
}

// Ranked is an entry of a Ranking.
type Ranked[T any] struct {
	ID    string
	Item  T
	Value int64
	At    sharding.Instant // when it was offered
}

// Offer raises the value of an entity, if that puts it among the candidates.
func (r *Ranking[T]) Offer(id string, item T, value int64, now sharding.Instant) {
	if value <= r.floor.Load() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch i := slices.IndexFunc(r.entries, func(e Ranked[T]) bool { return e.ID == id }); {
	case i < 0:
		r.entries = append(r.entries, Ranked[T]{id, item, value, now})
	case value >= r.entries[i].Value:
		r.entries[i] = Ranked[T]{id, item, value, now}
	default:
		return
	}
	r.sort()
}

// sort restores the order, the length and the floor; r.mu is held.
func (r *Ranking[T]) sort() {
	slices.SortFunc(r.entries, func(a, b Ranked[T]) int {
		return cmp.Or(cmp.Compare(b.Value, a.Value), cmp.Compare(a.ID, b.ID))
	})
	var floor int64
	if len(r.entries) >= Candidates {
		r.entries = slices.Delete(r.entries, Candidates, len(r.entries))
		floor = r.entries[Candidates-1].Value
	}
	r.floor.Store(floor)
}

// Update replaces each value, and drops the entries for which that is 0.
func (r *Ranking[T]) Update(value func(Ranked[T]) int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, e := range r.entries {
		r.entries[i].Value = value(e)
	}
	r.entries = slices.DeleteFunc(r.entries, func(e Ranked[T]) bool { return e.Value == 0 })
	r.sort()
}

// Entries returns the entries, the highest first.
func (r *Ranking[T]) Entries() []Ranked[T] {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.entries)
}

// Outlier is an entity with the value by which it is ranked.
type Outlier struct {
	Type  sharding.TypeName
	Shard sharding.ShardID
	ID    string
	Value int64
}

// Outliers has up to MostHot entities in each list, the highest value first.
type Outliers struct {
	Slowest    []Outlier // by the longest sampled turn of the last minute, or the current one, as a time.Duration
	Largest    []Outlier // durable entities in memory, by estimated bytes
	Backlogged []Outlier // by messages that have not started
}

// Merge adds the outliers of another type, and keeps the highest.
func (o *Outliers) Merge(other Outliers) {
	merge := func(a, b []Outlier) []Outlier {
		all := slices.Concat(a, b)
		slices.SortFunc(all, func(x, y Outlier) int {
			return cmp.Or(cmp.Compare(y.Value, x.Value), cmp.Compare(x.Type, y.Type), cmp.Compare(x.ID, y.ID))
		})
		return all[:min(len(all), MostHot)]
	}
	o.Slowest, o.Largest = merge(o.Slowest, other.Slowest), merge(o.Largest, other.Largest)
	o.Backlogged = merge(o.Backlogged, other.Backlogged)
}
