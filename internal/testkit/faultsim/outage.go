package faultsim

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/storage/replication"
)

// With Options.outage the only fault is a staggered failure of all nodes. Of the last two, one stays down until the
// faults end. The other must rebuild its shards if it was only killed (I25), and lose nothing if its disk has lost its
// last writes (I24).

// mayReboot erases the witness before a third of all starts. An outage plans its own reboots.
func (p *process) mayReboot() {
	if !p.w.opts.outage && p.id%3 == 0 {
		p.node.witness = replication.Checkpoint{}
	}
}

// resumeLineage does what internal/storage/pebblestore does when it opens a database.
func (p *process) resumeLineage() replication.Lineage {
	p.w.lineages++
	p.store.checkpoint = p.store.checkpoint.Resume(p.node.witness, p.w.lineages)
	p.node.witness = p.store.checkpoint
	return p.store.checkpoint.Lineage
}

func (w *world) planOutage() {
	const first, second, again = 3500 * time.Millisecond, 6500 * time.Millisecond, 9500 * time.Millisecond
	at := func(d time.Duration, do func()) { w.schedule(int64(d), nil, do) }
	order := w.rng.Perm(w.servers)
	lone, dead := w.nodes[order[0]], w.nodes[order[1]]
	stale, reboots := w.rng.IntN(2) == 0, w.rng.IntN(4) == 0
	at(first, func() {
		for _, n := range w.nodes {
			if n != lone && n != dead {
				w.crashFor(n, second-first)
			}
		}
	})
	if stale {
		at(second-210*time.Millisecond, func() { w.loseLastMoments(lone.proc) })
	}
	at(second, func() {
		w.logf("FAULT", nil, "%s restarts, and %s stays down", lone.name, dead.name)
		w.crashFor(dead, faultsTill)
		if w.crashFor(lone, time.Millisecond); reboots {
			lone.witness = replication.Checkpoint{}
		}
	})
	if w.rng.IntN(2) == 0 {
		at(again, func() { w.crashFor(lone, time.Millisecond) })
	}
	if !stale && !reboots {
		var blocked []replication.Place
		at(faultsTill-time.Second, func() { blocked = lone.proc.replica.machine.BlockedShards() })
		at(faultsTill-time.Millisecond, func() {
			m := lone.proc.replica.machine
			for _, p := range m.BlockedShards() {
				if slices.Contains(blocked, p) && w.history.sure[p.Shard] != nil {
					w.fail("I25", "%s has lost nothing, and still waits: %s", lone.name, m.Blocked(p))
				}
			}
		})
	}
	at(faultsTill, w.heal)
}
