package entity

import (
	"cmp"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/admission"
	"github.com/droverhq/drover/sharding"
)

// Doing says what an entity's code is called for.
type Doing uint8

// What an entity may be doing. Answering is Receive that has returned and left its answer to Later's function.
const (
	Nothing Doing = iota
	Receiving
	Answering
	Stopping
)

// String names the method that has not ended.
func (d Doing) String() string { return [...]string{"", "Receive", "Later", "Stop"}[d] }

// Running is an entity whose code runs, or that waits for Later's function.
type Running struct {
	Type   sharding.TypeName
	Shard  sharding.ShardID
	Entity string
	Doing  Doing
	For    time.Duration // how long it has been doing that
	// Ending says that something waits for it to end: its shard leaves this node, or has left it already.
	Ending bool
	cell   *cell
}

// stuckAfter is how long an entity may hold up the end of its shard, or its own, before the log names it.
const (
	stuckAfter = 3 * time.Second
	mostNamed  = 10 // at once
)

// began notes what entity code is called for; c.mu is held.
func (c *cell) began(d Doing, now sharding.Instant) {
	c.doing = d
	c.last.Store(int64(now))
}

func (c *cell) stops() {
	now := c.shard.rt.cfg.Now()
	c.mu.Lock()
	c.began(Stopping, now)
	c.mu.Unlock()
}

// Running lists what still runs, the longest first, also of shards that were killed: Pool.Close waits for it.
func (r *Runtime) Running() []Running { return r.runningOf(func(*shard) bool { return true }) }

// runningOf leaves out entities that wait for Later in shards that look does not want: to find them takes a look at
// each entity.
func (r *Runtime) runningOf(look func(*shard) bool) (out []Running) {
	now := r.cfg.Now()
	seen := map[*cell]bool{}
	add := func(c *cell) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.doing == Nothing || seen[c] {
			return
		}
		seen[c] = true
		one := Running{
			Type:   r.cfg.Type,
			Shard:  c.shard.id,
			Entity: c.id,
			Doing:  c.doing,
			For:    now.Sub(sharding.Instant(c.last.Load())),
			Ending: c.stopping || c.state == dead,
			cell:   c,
		}
		if c.state == waiting {
			one.Doing = Answering
		}
		out = append(out, one)
	}
	for _, c := range r.cfg.Pool.workers.Running() {
		if c.shard.rt == r {
			add(c)
		}
	}
	for _, s := range r.lived.all() { // unordered: sorted below
		if !look(s) {
			continue
		}
		for _, c := range s.cellsWhere((*cell).isWaiting) {
			add(c)
		}
	}
	slices.SortFunc(out, func(a, b Running) int {
		return cmp.Or(cmp.Compare(b.For, a.For), cmp.Compare(a.Shard, b.Shard), cmp.Compare(a.Entity, b.Entity))
	})
	return out
}

func (c *cell) isWaiting() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state == waiting
}

// nameStuck has the log name, once, each entity that holds up its own end or that of its shard.
func (r *Runtime) nameStuck() {
	isStopping := func(s *shard) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.stopping
	}
	said, more := 0, 0
	for _, one := range r.runningOf(isStopping) {
		limit := stuckAfter
		if one.Doing == Stopping {
			limit += r.cfg.Habits.StopTimeout
		}
		if one.For < limit || !one.Ending && one.Doing != Stopping {
			continue
		}
		one.cell.mu.Lock()
		since := admission.MillisOf(sharding.Instant(one.cell.last.Load()))
		before := one.cell.named == since
		one.cell.named = since
		one.cell.mu.Unlock()
		switch {
		case before:
		case said == mostNamed:
			more++
		default:
			said++
			one.cell.logger().Warn("an entity does not stop", "in", one.Doing, "for", one.For.Round(time.Millisecond))
		}
	}
	if more > 0 {
		r.cfg.Logger.Warn("more entities do not stop", "type", r.cfg.Type, "entities", more)
	}
}
