package entity

import (
	"cmp"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/data/loadmeter"
	"github.com/droverhq/drover/sharding"
)

const (
	// Entities below these values are never outliers, so that ordinary messages take no lock.
	minSlowTurn    = time.Millisecond
	minLargeWeight = 4 << 10

	slowFor = time.Minute // for which a finished turn counts
)

type (
	ranking = loadmeter.Ranking[*cell]
	ranked  = loadmeter.Ranked[*cell]
)

// outliers are the candidates for a runtime's slowest and largest entities. Lock order: ranking.mu, then cell.mu.
type outliers struct{ slowest, largest ranking }

// rankTurn offers a turn that began at a time.
func (c *cell) rankTurn(began sharding.Instant, took time.Duration) {
	if took >= minSlowTurn {
		c.shard.rt.outliers.slowest.Offer(c.id, c, int64(took), began.Add(took))
	}
}

// rankSize offers the entity's weight in the Cache.
func (c *cell) rankSize() {
	if weight := c.weight.Load(); weight >= minLargeWeight {
		c.shard.rt.outliers.largest.Offer(c.id, c, int64(weight), 0)
	}
}

// refresh drops old turns and entities that have left.
func (o *outliers) refresh(now sharding.Instant) {
	o.slowest.Update(func(e ranked) int64 {
		if now.Sub(e.At) > slowFor || e.Item.shard.killed.Load() {
			return 0
		}
		return e.Value
	})
	o.largest.Update(func(e ranked) int64 {
		e.Item.mu.Lock()
		defer e.Item.mu.Unlock()
		if weight := e.Item.weight.Load(); e.Item.state != dead && weight >= minLargeWeight {
			return int64(weight)
		}
		return 0
	})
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
			slowest.Offer(c.id, c, int64(turn), now)
		}
	}
	for _, s := range r.lived.all() { // unordered: a ranking is sorted
		s.backlog(func(c *cell) {
			backlogged.Offer(c.id, c, int64(c.pending()), now)
			offerTurn(c)
		})
	}
	for _, c := range r.cfg.Pool.workers.Running() {
		if c.shard.rt == r {
			c.mu.Lock()
			offerTurn(c)
			c.mu.Unlock()
		}
	}
	r.outliers.refresh(now)
	finished, largest := r.outliers.slowest.Entries(), r.outliers.largest.Entries()
	for _, e := range finished {
		slowest.Offer(e.ID, e.Item, e.Value, e.At)
	}
	return Outliers{r.highest(slowest.Entries()), r.highest(largest), r.highest(backlogged.Entries())}
}

func (r *Runtime) highest(entries []ranked) (out []Outlier) {
	for _, e := range entries[:min(len(entries), MostHot)] {
		out = append(out, Outlier{r.cfg.Type, e.Item.shard.id, e.Item.id, e.Value})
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
