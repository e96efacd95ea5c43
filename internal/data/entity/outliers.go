package entity

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/sharding"
)

const (
	// Entities below these values are never outliers, so that ordinary messages take no lock.
	minSlowTurn    = time.Millisecond
	minLargeWeight = 4 << 10

	slowFor    = time.Minute // for which a finished turn counts
	candidates = 3 * MostHot // of a ranking, since some of them leave memory
)

// ranking keeps the entities with the highest values that were offered.
type ranking struct {
	floor atomic.Int64 // the lowest value of a full ranking, or 0

	mu      sync.Mutex
	entries []ranked // highest first
}

type ranked struct {
	cell  *cell
	value int64
	at    sharding.Instant // when it was offered
}

// offer raises the value of an entity, if that puts it among the candidates.
func (r *ranking) offer(c *cell, value int64, now sharding.Instant) {
	if value <= r.floor.Load() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch i := slices.IndexFunc(r.entries, func(e ranked) bool { return e.cell.id == c.id }); {
	case i < 0:
		r.entries = append(r.entries, ranked{c, value, now})
	case value >= r.entries[i].value:
		r.entries[i] = ranked{c, value, now}
	default:
		return
	}
	r.sort()
}

// sort restores the order, the length and the floor; r.mu is held.
func (r *ranking) sort() {
	slices.SortFunc(r.entries, func(a, b ranked) int {
		return cmp.Or(cmp.Compare(b.value, a.value), cmp.Compare(a.cell.id, b.cell.id))
	})
	var floor int64
	if len(r.entries) >= candidates {
		r.entries = slices.Delete(r.entries, candidates, len(r.entries))
		floor = r.entries[candidates-1].value
	}
	r.floor.Store(floor)
}

// update replaces each value, drops the entries for which that is 0, and returns the others.
func (r *ranking) update(value func(ranked) int64) []ranked {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, e := range r.entries {
		r.entries[i].value = value(e)
	}
	r.entries = slices.DeleteFunc(r.entries, func(e ranked) bool { return e.value == 0 })
	r.sort()
	return slices.Clone(r.entries)
}

// outliers are the candidates for a runtime's slowest and largest entities. Lock order: ranking.mu, then cell.mu.
type outliers struct{ slowest, largest ranking }

// rankTurn offers a turn that began at a time.
func (c *cell) rankTurn(began sharding.Instant, took time.Duration) {
	if took >= minSlowTurn {
		c.shard.rt.outliers.slowest.offer(c, int64(took), began.Add(took))
	}
}

// rankSize offers the entity's weight in the Cache.
func (c *cell) rankSize() {
	if weight := c.weight.Load(); weight >= minLargeWeight {
		c.shard.rt.outliers.largest.offer(c, int64(weight), 0)
	}
}

// refresh drops old turns and entities that have left, and returns the candidates.
func (o *outliers) refresh(now sharding.Instant) (slowest, largest []ranked) {
	slowest = o.slowest.update(func(e ranked) int64 {
		if now.Sub(e.at) > slowFor || e.cell.shard.killed.Load() {
			return 0
		}
		return e.value
	})
	largest = o.largest.update(func(e ranked) int64 {
		e.cell.mu.Lock()
		defer e.cell.mu.Unlock()
		if weight := e.cell.weight.Load(); e.cell.state != dead && weight >= minLargeWeight {
			return int64(weight)
		}
		return 0
	})
	return slowest, largest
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

// Outliers returns the type's slowest, largest and most backlogged entities.
func (r *Runtime) Outliers() Outliers {
	now := r.cfg.Now()
	var slowest, backlogged ranking
	offerTurn := func(c *cell) {
		if turn := c.turnTime(now); turn >= minSlowTurn {
			slowest.offer(c, int64(turn), now)
		}
	}
	for _, s := range r.lived.all() { // unordered: a ranking is sorted
		s.backlog(func(c *cell) {
			backlogged.offer(c, int64(c.pending()), now)
			offerTurn(c)
		})
	}
	for _, c := range r.cfg.Pool.running() {
		if c.shard.rt == r {
			c.mu.Lock()
			offerTurn(c)
			c.mu.Unlock()
		}
	}
	finished, largest := r.outliers.refresh(now)
	for _, e := range finished {
		slowest.offer(e.cell, e.value, e.at)
	}
	return Outliers{r.highest(slowest.entries), r.highest(largest), r.highest(backlogged.entries)}
}

func (r *Runtime) highest(entries []ranked) (out []Outlier) {
	for _, e := range entries[:min(len(entries), MostHot)] {
		out = append(out, Outlier{r.cfg.Type, e.cell.shard.id, e.cell.id, e.value})
	}
	return out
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
