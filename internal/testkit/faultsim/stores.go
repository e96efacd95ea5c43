package faultsim

import (
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// With Options.Keep entities of the second type keep their state on the disks of their nodes. Whatever happens, each of
// its shards is served where its state is, or nowhere (I22); and once the faults have ended it is served again (I15).
// Disks are lost, and an operator gives up what was on them; now and then also what was only away for a while.

// keeps is the type whose entities keep state; empty: none.
func (w *world) keeps() sharding.TypeName {
	if !w.opts.Keep {
		return ""
	}
	return w.types[1].name
}

// storeOn names the store of a node's disk.
func storeOn(n *node) sharding.Incarnation {
	return sharding.Incarnation{0xdd, byte(n.slot + 1), n.stores}
}

// planLosses draws when a node loses its disk, and when one is away for so long that the operator gives its disk up.
func (w *world) planLosses() {
	at := func(what string, do func(n *node)) {
		w.schedule(int64(faultsFrom)+w.rng.Int64N(int64(faultsTill-faultsFrom)), nil, func() {
			w.logf("FAULT", nil, "%s", what)
			do(w.keeper())
		})
	}
	at("a disk is lost", w.emptyStore)
	at("a disk is given up", func(n *node) {
		w.crashFor(n, 4*w.ttl)
		w.soon(3*w.ttl, func() { w.giveUp(n) })
	})
	at("a disk is given up, and comes back before its shards have begun anew", func(n *node) {
		w.crashFor(n, 4*w.ttl)
		w.soon(3*w.ttl, func() {
			for _, o := range w.nodes { // nobody else may take them
				if o != n {
					w.drainFor(o, 2*time.Second)
				}
			}
			w.soon(100*time.Millisecond, func() { w.giveUp(n) })
			w.soon(200*time.Millisecond, func() { w.revive(n) })
		})
	})
	w.planOldDisks(at)
}

// keeper draws a node that has state to lose, if there is one.
func (w *world) keeper() *node {
	var keepers []*node
	for _, n := range w.nodes {
		for i := range w.types[1].shards {
			if n.proc != nil && w.canon[ShardKey{w.keeps(), sharding.ShardID(i)}].Owner == n.proc.self {
				keepers = append(keepers, n)
				break
			}
		}
	}
	if len(keepers) == 0 {
		return w.anyNode()
	}
	return keepers[w.rng.IntN(len(keepers))]
}

// emptyStore starts a node again, with a new disk.
func (w *world) emptyStore(n *node) {
	n.stores++
	w.replace(n, nil, 100*time.Millisecond)
}

// replace ends a node's process, and starts it again with another disk.
func (w *world) replace(n *node, with *store, after time.Duration) {
	if n.proc != nil {
		n.proc.crash("its disk is replaced")
	}
	n.store = with
	w.schedule(w.now+int64(after), nil, func() { w.revive(n) })
}

// giveUp has the operator give up what shards wait for, of a node's disk; nil: of all disks that nobody has any more.
func (w *world) giveUp(of *node) {
	p := w.leaderProc()
	if p == nil || w.keeps() == "" {
		return
	}
	for _, s := range p.machine.State().Shards(w.keeps()) {
		if s.State != protocol.Waiting || of != nil && s.Source.Node != of.name ||
			of == nil && w.comes(ShardKey{w.keeps(), s.Shard}) {
			continue
		}
		w.ask(coordinator.RecoverShard{Type: w.keeps(), Shard: s.Shard}, nil)
		if of != nil {
			return
		}
	}
}

// comes says that the store of a shard is with a node that has yet to register with it.
func (w *world) comes(k ShardKey) bool {
	for _, n := range w.nodes {
		if p := n.proc; p != nil && !p.isOld && slices.Contains(w.setOf(k), p.store.id) {
			return true
		}
	}
	return false
}

// stays is I22.
type stays struct {
	keeps  sharding.TypeName
	stores map[sharding.Member]sharding.Incarnation // that members have
	at     map[ShardKey]sharding.Incarnation        // that has a shard's state
	lost   map[sharding.Incarnation]bool            // given up
}

func newStays(b Bounds) *stays {
	if b.Copies {
		return &stays{}
	}
	return &stays{b.Keeps, map[sharding.Member]sharding.Incarnation{}, map[ShardKey]sharding.Incarnation{},
		map[sharding.Incarnation]bool{}}
}

func (c *stays) Name() string { return "I22 state stays with its shard" }

func (c *stays) Observe(f Fact) error {
	a, ok := f.(Applied)
	if !ok || c.keeps == "" {
		return nil
	}
	if r := a.Entry.Register; r != nil {
		if *r.Count == (protocol.StoreCount{}) {
			delete(c.lost, r.Info.Store) // it is an empty one
		}
		c.stores[r.Member] = r.Info.Store
	}
	for _, ch := range a.Changes {
		if ch.Key.Type != c.keeps {
			continue
		}
		if a.Entry.GiveUpStore != nil {
			if ch.Before.State != protocol.Waiting {
				return fmt.Errorf("entry %d gives up the state of %v, which is %v", a.Index, ch.Key, ch.Before.State)
			}
			c.lost[c.at[ch.Key]] = true
			delete(c.at, ch.Key)
			continue
		}
		owner := ch.After.Owner
		if owner.IsZero() {
			continue
		}
		store := c.stores[owner]
		if at, known := c.at[ch.Key]; known && at != store || c.lost[store] {
			return fmt.Errorf(
				"entry %d gives %v to %v with store %v, and its state is in %v",
				a.Index,
				ch.Key,
				owner,
				store,
				at,
			)
		}
		c.at[ch.Key] = store
	}
	return nil
}
