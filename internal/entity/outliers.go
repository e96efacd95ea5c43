package entity

import (
	"time"

	"github.com/droverhq/drover/internal/entity/loadmeter"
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

	// Outlier and Outliers are the result of Runtime.Outliers.
	Outlier  = loadmeter.Outlier
	Outliers = loadmeter.Outliers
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
	return Outliers{
		Slowest: r.highest(slowest.Entries()), Largest: r.highest(largest),
		Backlogged: r.highest(backlogged.Entries()),
	}
}

func (r *Runtime) highest(entries []ranked) (out []Outlier) {
	for _, e := range entries[:min(len(entries), MostHot)] {
		out = append(out, Outlier{Type: r.cfg.Type, Shard: e.Item.shard.id, ID: e.ID, Value: e.Value})
	}
	return out
}
