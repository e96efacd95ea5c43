package lab

import (
	"context"
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/droverhq/drover/internal/cluster/scheduler"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding/coordinator"
	"github.com/droverhq/drover/strategies/hash"
)

// This file is the legacy scheduler, which plays the simulations that neither ask for the coordinator nor need it.
// It is frozen: users' tests assert its exact numbers. New rules belong in the coordinator.

// simulate plays the rounds of a cluster without load. lastEvent is the round of the last event.
func (w *world) simulate(ctx context.Context, lastEvent int) error {
	for _, b := range w.c.s.Busy {
		w.due = append(w.due, handoff{shard: b.Shard, round: 1 + w.o.Handoff})
	}
	w.seen[w.key()] = 0
	for n := 1; n <= w.o.Rounds && (n <= lastEvent || len(w.due) > 0 || n-w.run.Settled <= w.quietRounds()); n++ {
		if w.o.Watch != nil {
			w.o.Watch(n, w.o.Rounds)
		}
		r := newRound(n)
		if err := w.begin(&r); err != nil {
			return err
		}
		arrived := w.arrive(n)
		w.pins(&r)
		w.followRules(&r)
		if err := w.allocate(ctx, &r); err != nil {
			return err
		}
		w.noteVisits(n)
		w.leave()
		if err := w.rebalance(ctx, &r); err != nil {
			return err
		}
		w.tally()
		w.end(r, arrived)
	}
	return nil
}

// handoff is a busy shard, and the round at whose beginning it arrives.
type handoff struct {
	shard uint32
	round int
}

// begin advances the time, and lets the events of a round happen.
func (w *world) begin(r *Round) error {
	n := r.Number
	w.advance(n)
	for _, e := range w.o.Events {
		if e.Round == n {
			w.happen(e)
			r.Events = append(r.Events, e)
		}
	}
	if _, err := w.c.Snapshot(); err != nil {
		return fmt.Errorf("round %d: %w", n, err)
	}
	w.tally() // of nodes that have joined
	if len(r.Events) > 0 {
		clear(w.seen)
		w.seen[w.key()], w.cycles = n-1, false
	}
	return nil
}

// arrive ends the handoffs that are due.
func (w *world) arrive(n int) bool {
	arrived := false
	w.due = slices.DeleteFunc(w.due, func(d handoff) bool {
		if d.round > n {
			return false
		}
		arrived = true
		i := slices.IndexFunc(w.c.s.Busy, func(b pluginapi.Busy) bool { return b.Shard == d.shard })
		if i >= 0 {
			target := w.c.s.Busy[i].Target
			if target != pluginapi.NoTarget && !w.c.eligible(target) {
				target = pluginapi.NoTarget // no longer fit: the shard is free again
			}
			w.put(d.shard, target)
			w.c.s.Busy = slices.Delete(w.c.s.Busy, i, i+1)
		}
		return true
	})
	return arrived
}

// pins brings shards where they are pinned, whatever the strategy thinks.
func (w *world) pins(r *Round) {
	if len(w.c.s.Pinned) == 0 {
		return
	}
	fixed := w.fixed()
	for _, p := range w.c.s.Pinned {
		if !w.c.eligible(p.Node) || fixed[p.Shard] {
			continue
		}
		fixed[p.Shard] = true // of several pins of one shard the first holds
		owner := w.c.s.OwnerOf(p.Shard)
		if owner == pluginapi.NoTarget || owner == p.Node {
			continue
		}
		w.put(p.Shard, p.Node)
		r.Homes = append(r.Homes, Home{Shard: p.Shard, Node: w.c.name(p.Node)})
	}
}

// followRules does what the host does for the rules at the start of a round. It promotes standbys that are more
// preferred than their owners.
func (w *world) followRules(r *Round) {
	c := w.c
	if c.rules.IsZero() {
		return
	}
	preferred := c.candidates()
	c.replaceStandbys()
	fixed := w.fixed()
	for _, p := range c.s.Pinned {
		fixed[p.Shard] = fixed[p.Shard] || !c.forbids(p.Node)
	}
	for i := range c.s.Owners {
		shard := uint32(i)
		owner := c.s.OwnerOf(shard)
		if owner == pluginapi.NoTarget || fixed[shard] || c.goes(owner) || len(preferred) == 0 {
			continue
		}
		if standby := c.successor(shard); standby != nil && c.eligible(int(*standby)) &&
			c.rank(int(*standby)) < c.rank(owner) {
			to := int(*standby)
			w.put(shard, to)
			*standby = uint32(owner)
			r.Homes = append(r.Homes, Home{Shard: shard, Node: c.name(to)})
		}
	}
}

// allocate asks for homes as a node does: of so many shards at once.
func (w *world) allocate(ctx context.Context, r *Round) error {
	for shards := range slices.Chunk(w.needy(), coordinator.HomesPerQuestion) {
		if err := w.home(ctx, r, shards); err != nil {
			return err
		}
	}
	return nil
}

func (w *world) home(ctx context.Context, r *Round, shards []uint32) error {
	w.tally()
	a, err := w.s.Allocate(ctx, w.c, shards)
	if err != nil {
		return err
	}
	w.run.note(r, a, w.c)
	homes := a.Homes
	if a.Err != nil {
		fallback, err := w.c.fallback(shards)
		if err != nil {
			return err
		}
		for i, node := range fallback.Nodes {
			homes = append(homes, Home{Shard: shards[i], Node: w.c.name(node)})
		}
	}
	pinned := map[uint32]int{}
	for _, p := range slices.Backward(w.c.s.Pinned) {
		if w.c.eligible(p.Node) {
			pinned[p.Shard] = p.Node
		}
	}
	for _, h := range homes {
		if n, ok := pinned[h.Shard]; ok {
			h.Node = w.c.name(n) // kept by the host, whatever the strategy says
		}
		if to := w.c.node(h.Node); to != pluginapi.NoTarget {
			w.put(h.Shard, to)
			r.Homes = append(r.Homes, h)
		}
	}
	if w.c.narrowed() {
		a.Standbys = nil
	}
	// A pin may have given a shard the home that was meant for its standby.
	w.c.placeStandbys(slices.DeleteFunc(a.Standbys, func(m Move) bool { return m.To == w.c.Owner(m.Shard) }))
	return nil
}

// fallback allocates for a strategy that has failed. Without rules it is the plain hash, on which scenarios depend.
func (c *Cluster) fallback(shards []uint32) (pluginapi.Homes, error) {
	snap, err := c.Snapshot()
	switch {
	case err != nil:
		return pluginapi.Homes{}, err
	case c.rules.IsZero():
		return hash.Strategy{}.Allocate(snap, shards)
	}
	return scheduler.Fallback(snap, shards), nil
}

// leave takes the nodes away that have left and hold nothing any more.
func (w *world) leave() {
	w.leaving = slices.DeleteFunc(w.leaving, func(name string) bool {
		n := uint32(w.c.s.NodeIndex(name))
		if slices.Contains(w.c.s.Owners, n) {
			return false
		}
		w.c.Remove(name)
		delete(w.others, name)
		clear(w.seen) // arrangements of other nodes
		return true
	})
}

func (w *world) rebalance(ctx context.Context, r *Round) error {
	w.tally()
	a, err := w.s.Rebalance(ctx, w.c)
	if err != nil {
		return err
	}
	w.run.note(r, a, w.c)
	w.c.remember(a)
	w.run.Memo = w.run.Memo || len(a.Memo) > 0
	if w.c.narrowed() {
		a.Standbys = nil
	}
	r.Moves, r.Standbys = append(r.Moves, a.Moves...), a.Standbys
	w.c.placeStandbys(a.Standbys)
	for _, m := range a.Moves {
		to := w.c.node(m.To)
		if w.o.Handoff == 0 {
			w.put(m.Shard, to)
			continue
		}
		w.c.s.Busy = append(w.c.s.Busy, pluginapi.Busy{Shard: m.Shard, Target: to})
		w.due = append(w.due, handoff{shard: m.Shard, round: r.Number + w.o.Handoff})
	}
	w.noteVisits(r.Number)
	return nil
}

// replaceStandbys gives each shard with an owner the standbys that it lacks.
func (c *Cluster) replaceStandbys() {
	columns := c.standbys()
	for shard, owner := range c.s.Owners {
		if owner == pluginapi.NoOwner || columns == nil {
			continue
		}
		replicas := []uint32{owner}
		var forbidden []uint32 // they stay unless they can be replaced
		for _, column := range columns {
			if n := column[shard]; n != pluginapi.NoOwner && !slices.Contains(replicas, n) && !c.goes(int(n)) {
				replicas = append(replicas, n)
			} else if n != pluginapi.NoOwner && n != owner && c.forbids(int(n)) && c.candidate[n] {
				forbidden = append(forbidden, n)
			}
		}
		for i, column := range columns {
			if len(replicas) == i+1 {
				replicas = append(replicas, c.chooseStandby(shard, replicas))
			}
			if replicas[i+1] == pluginapi.NoOwner && len(forbidden) > 0 {
				replicas[i+1], forbidden = forbidden[0], forbidden[1:]
			}
			column[shard] = replicas[i+1]
		}
	}
}

// successor returns the element that names the first of a shard's most preferred standbys, or nil.
func (c *Cluster) successor(shard uint32) (best *uint32) {
	for _, column := range c.standbys() {
		if n := column[shard]; n != pluginapi.NoOwner && (best == nil || c.rank(int(n)) < c.rank(int(*best))) {
			best = &column[shard]
		}
	}
	return best
}

// chooseStandby picks a candidate without a replica by hash, in a zone without one if possible. It returns
// pluginapi.NoOwner if there is none.
func (c *Cluster) chooseStandby(shard int, replicas []uint32) uint32 {
	nodes, chosen, best := c.s.Nodes, pluginapi.NoOwner, uint64(0)
	for i := range nodes {
		if !c.eligible(i) || slices.Contains(replicas, uint32(i)) {
			continue
		}
		score := mix(nodes[i].Name, shard)>>2 | 1
		sameZone := func(n uint32) bool { return n != pluginapi.NoOwner && nodes[n].Zone == nodes[i].Zone }
		if !slices.ContainsFunc(replicas, sameZone) {
			score |= 1 << 63
		}
		if score > best {
			best, chosen = score, uint32(i)
		}
	}
	return chosen
}

func mix(node string, shard int) uint64 {
	h := fnv.New64a()
	h.Write([]byte(node))
	x := (h.Sum64() + uint64(shard)) * 0x9e3779b97f4a7c15
	return (x ^ x>>29) * 0xbf58476d1ce4e5b9
}
