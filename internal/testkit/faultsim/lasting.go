package faultsim

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A run with lasting faults has the default timers, and no other faults. Once all shards are replicated, one partial
// fault begins, or two, and stays. check_lasting.go judges the cluster while they last.

// How long the cluster has after one fault, and after the second of two.
const (
	recoveryBound       = 15 * time.Second
	doubleRecoveryBound = 30 * time.Second
)

type lastingFault struct {
	name string
	// shared says that no node is worse off than the others for long, so none may get a condition.
	shared bool
	begin  func(w *world, n *node)
}

func lastingFaults() []lastingFault {
	others := func(cut func(w *world, n, o *node)) func(*world, *node) {
		return func(w *world, n *node) {
			for _, o := range w.nodes {
				if o != n {
					cut(w, n, o)
				}
			}
		}
	}
	all := func(set func(*node)) func(*world, *node) {
		return func(w *world, _ *node) {
			for _, n := range w.nodes {
				w.schedule(w.now+int64(w.upTo(time.Second)), nil, func() { set(n); w.whileAiling(n) })
			}
		}
	}
	return []lastingFault{
		{"closed port", false, func(_ *world, n *node) { n.closedPort = true }},
		{"packet loss", false, func(_ *world, n *node) { n.lossy = true }},
		{"large packets are dropped", false, func(_ *world, n *node) { n.smallPackets = true }},
		{"slow disk", false, func(_ *world, n *node) { n.slowDisk = true }},
		{"dead service", false, func(_ *world, n *node) { n.deadService = true }},
		{"receives nothing", false, others(func(w *world, n, o *node) { w.cutForGood(o, n) })},
		{"sends nothing", false, others(func(w *world, n, o *node) { w.cutForGood(n, o) })},
		{"reaches only the leader", false, others(func(w *world, n, o *node) {
			if o != w.leaderNode() {
				w.cutForGood(n, o)
				w.cutForGood(o, n)
			}
		})},
		{"one-way link", false, func(w *world, n *node) { w.cutForGood(n, w.otherNode(n)) }},
		{"cut link", false, func(w *world, n *node) {
			o := w.otherNode(n)
			w.cutForGood(n, o)
			w.cutForGood(o, n)
		}},
		{"crash", false, func(_ *world, n *node) {
			if n.proc != nil {
				n.proc.crash("crash")
			}
		}},
		{"new disk", false, (*world).emptyStore},
		{"flapping service", false, (*world).flapService},
		{"all disks are slow", true, all(func(n *node) { n.slowDisk = true })},
		{"all services are dead", true, all(func(n *node) { n.deadService = true })},
		{"short pauses", true, (*world).pauseOften},
	}
}

// lasting is the state of such a run.
type lasting struct {
	movedUnaware []ShardKey // to a slow disk that had no condition yet

	faults   []lastingFault
	healed   bool
	heals    []func()
	flapping *node
	complete map[sharding.ShardID][]sharding.Incarnation // the sets when the last fault began
}

func (w *world) useDefaultTimers() {
	w.ttl, w.holdFor, w.handOffTimeout, w.interval = 5*time.Second, 5*time.Second, 10*time.Second, 2*time.Second
	w.patience, w.clientPause, w.digestEvery = time.Second, 400*time.Millisecond, 64
	w.maxMessages, w.maxBytes = 100_000, 64<<20
	w.servers, w.calm = []int{3, 3, 3, 5}[w.rng.IntN(4)], true
	for _, t := range w.types {
		t.place = "eager"
	}
}

func (w *world) otherNode(n *node) *node {
	return w.nodes[(n.slot+1+w.rng.IntN(len(w.nodes)-1))%len(w.nodes)]
}

func (w *world) cutForGood(from, to *node) {
	w.lasting.heals = append(w.lasting.heals, w.net.cut(from.slot, to.slot))
}

func (w *world) flapService(n *node) {
	if w.lasting.flapping, n.deadService = n, !w.lasting.healed; n.deadService {
		w.inOrder(step{7 * time.Second, func() { n.deadService = false }},
			step{2 * time.Second, func() { w.flapService(n) }})
	}
}

// pauseOften is what saturated processors do.
func (w *world) pauseOften(n *node) {
	if p := n.proc; !w.lasting.healed {
		p.pause()
		w.inOrder(step{w.upTo(400 * time.Millisecond), p.resume},
			step{w.upTo(400 * time.Millisecond), func() { w.pauseOften(n) }})
	}
}

func (w *world) planLasting() {
	standby, _ := w.replication()
	for shard := range sharding.ShardID(w.types[1].shards) {
		if k := (ShardKey{w.keeps(), shard}); w.canon[k].Owner.IsZero() || len(w.setOf(k)) <= int(standby) {
			if w.now > int64(time.Minute) {
				w.fail("I25", "%v is not replicated in a cluster without faults", k)
			}
			w.schedule(w.now+int64(time.Second), nil, w.planLasting)
			return
		}
	}
	kinds := lastingFaults()
	first, bound := kinds[w.rng.IntN(len(kinds))], recoveryBound
	steps := []step{{w.upTo(2 * time.Second), func() { w.beginLasting(first) }}}
	if second := kinds[w.rng.IntN(len(kinds))]; w.rng.IntN(3) == 0 && !first.shared && !second.shared {
		steps, bound = append(steps, step{w.upTo(12 * time.Second), func() { w.beginLasting(second) }}),
			doubleRecoveryBound
	}
	w.inOrder(append(steps, step{bound, w.judgeLasting}, step{1, w.endLasting})...)
}

func (w *world) beginLasting(f lastingFault) {
	n, l := w.anyNode(), &w.lasting
	if w.rng.IntN(4) == 0 {
		n = w.leaderNode()
	}
	w.logf("FAULT", nil, "%s: %s", n.name, f.name)
	w.result.Faults++
	l.faults, l.complete = append(l.faults, f), map[sharding.ShardID][]sharding.Incarnation{}
	for shard := range sharding.ShardID(w.types[1].shards) {
		k := ShardKey{w.keeps(), shard}
		set, r := w.setOf(k), w.canon[k]
		l.complete[shard] = slices.DeleteFunc(slices.Clone(set), func(store sharding.Incarnation) bool {
			return store != w.kept.store[k] && !r.Copies.IsStandby(store) // it is about to be dropped
		})
		if len(r.Copies.Standbys()) == 0 && r.Shown() == protocol.Moving {
			delete(l.complete, shard)
		}
	}
	f.begin(w, n)
	w.whileAiling(n)
}

// endLasting ends the run once the probes have. One seed in eight first sees the cluster recover.
func (w *world) endLasting() {
	if w.probes > 0 {
		w.schedule(w.now+int64(100*time.Millisecond), nil, w.endLasting)
		return
	}
	if w.ended = w.rng.IntN(8) > 0; w.ended {
		return
	}
	w.logf("FAULT", nil, "faults end")
	w.lasting.healed = true
	for _, heal := range w.lasting.heals {
		heal()
	}
	for _, n := range w.nodes {
		n.ailments = ailments{}
		w.revive(n)
	}
	w.tidy(w.now + int64(10*time.Second))
	w.inOrder(step{10 * time.Second, func() { w.onceHealthy(w.rest) }})
}
