package faultsim

import (
	"time"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// With Options.Upgrade the nodes run two releases: they begin with the older one, are upgraded and go back one by
// one, in any order and between all other faults, while an operator asks again and again for the next version. Once
// the faults end all are upgraded, and it has to become active (I15). What a server of the older release can't read
// must not reach it (I21): in a cluster it would end the node. The lease TTL changes meanwhile, too.

// The older release reads up to olderVersion, and the newer one up to newerVersion.
const (
	olderVersion = protocol.OldestPeer
	newerVersion = protocol.Version
)

// firstVersion returns the version under which the cluster is created.
func (w *world) firstVersion() uint8 {
	if w.opts.Upgrade || w.opts.activates {
		return olderVersion
	}
	return newerVersion
}

// reads is the newest version that the node's release reads.
func (n *node) reads() uint8 {
	if n.upgraded {
		return newerVersion
	}
	return olderVersion
}

// raftServer names the raft server of a slot.
func raftServer(slot int) sharding.Incarnation { return sharding.Incarnation{0xee, byte(slot + 1)} }

// release puts into a registration what the process's release says of itself.
func (p *process) release(info *protocol.NodeInfo) {
	p.node.upgraded = p.node.upgraded || !p.w.opts.Upgrade
	p.reads = p.node.reads()
	info.MinWire, info.MaxWire = protocol.OldestPeer, p.reads
	if p.node.server {
		info.Server = raftServer(p.node.slot)
	}
}

// refused has a node upgraded that was away when the version was activated, with the older release: no server waits
// for it. A node whose store was given up for lost gets an empty one.
func (p *process) refused(r protocol.Refusal) bool {
	if r.Code == "store" {
		p.do(func() { p.w.emptyStore(p.node) })
		return true
	}
	if r.Code == protocol.RefusedOldStore {
		p.w.mend(p)
		return true
	}
	if r.Code != "wire_version" || p.reads >= p.w.active {
		return false
	}
	p.do(func() { p.w.install(p.node, true) })
	return true
}

// readable fails the run where a server is given what its release does not read.
func (p *process) readable(what string, version uint8) {
	if version > p.reads {
		p.w.fail("I21", "%v is given %s of version %d, and its release reads versions 1 to %d", p.self, what,
			version, p.reads)
	}
}

// longest is the longest lease TTL of a run.
func (w *world) longest() time.Duration {
	if w.opts.Upgrade {
		return w.ttl * 3 / 2
	}
	return w.ttl
}

// planUpgrade draws who runs what, and when.
func (w *world) planUpgrade() {
	const upgraded = faultsTill - 2*time.Second
	for at := faultsFrom; at < upgraded; at += 200*time.Millisecond + w.upTo(800*time.Millisecond) {
		w.schedule(int64(at), nil, func() { w.install(w.anyNode(), w.rng.IntN(5) > 0) })
	}
	for i, n := range w.nodes {
		w.schedule(int64(upgraded)+int64(i)*int64(150*time.Millisecond), nil, func() { w.install(n, true) })
	}
	for at := faultsFrom; at < faultsTill; at += 500*time.Millisecond + w.upTo(3*time.Second) {
		ttl := w.ttl
		if w.rng.IntN(2) == 0 {
			ttl = w.longest()
		}
		w.schedule(int64(at), nil, func() { w.setTTL(ttl) })
	}
	w.schedule(int64(faultsTill), nil, func() { w.setTTL(w.ttl) })
	w.schedule(int64(faultsFrom), nil, w.activate)
}

// lower has the lease TTL raised, and lowered again once leases run under the longer one. Then it restarts all
// servers together and keeps a plain node from them: whoever is elected has to wait for the long lease which that
// node may hold.
func (w *world) lower() {
	ttl := 3 * w.ttl
	w.setTTL(ttl)
	w.soon(w.ttl, func() {
		w.setTTL(w.ttl)
		w.soon(250*time.Millisecond, func() {
			last := len(w.nodes) - 1 // no server
			for _, n := range w.nodes[:w.servers] {
				w.cutFor(n.slot, last, ttl)
				w.cutFor(last, n.slot, ttl)
				w.crashFor(n, 50*time.Millisecond)
			}
		})
	})
}

func (w *world) setTTL(ttl time.Duration) {
	w.ask(coordinator.Configure{Settings: protocol.Settings{LeaseTTL: int64(ttl / time.Millisecond)}}, nil)
}

// install restarts a node with another release. Nobody goes back once the newer version is active, or may become so.
func (w *world) install(n *node, newer bool) {
	if n.upgraded == newer || !newer && (w.activating || w.active == newerVersion) {
		return
	}
	n.upgraded = newer
	if newer {
		w.logf("life", n.proc, "%s is upgraded", n.name)
	} else {
		w.logf("life", n.proc, "%s goes back", n.name)
	}
	w.crashFor(n, w.upTo(300*time.Millisecond))
}

// activate has the operator ask for the next version, until it is active. As a node does, it asks only while every
// registered member answers: the word of one that is dead may not be true any more of its node. Once it may succeed
// nobody goes back.
func (w *world) activate() {
	if w.active == newerVersion || w.ended {
		return
	}
	w.schedule(w.now+int64(300*time.Millisecond), nil, w.activate)
	leader := w.leaderProc()
	if leader == nil || leader.paused {
		return
	}
	all := true
	for _, m := range leader.machine.State().Members() {
		p := w.member(m.Member)
		if p == nil || !p.alive || p.paused {
			return
		}
		all = all && p.reads == newerVersion
	}
	w.activating = w.activating || all
	q := coordinator.ActivateVersion{Version: newerVersion}
	for slot := range w.servers {
		q.Servers = append(q.Servers, raftServer(slot))
	}
	w.ask(q, nil)
}

// versionApplied looks at what a server's version is after an entry or a snapshot.
func (p *process) versionApplied() {
	w := p.w
	v := p.machine.State().Version()
	if v > w.active {
		w.logf("life", p, "version %d is active", v)
		w.active = v
		w.result.Activated = true
	}
	p.readable("a state", v)
}

// upgradeDone judges the end of a run: with all nodes upgraded nothing keeps the version from being active.
func (w *world) upgradeDone() {
	if w.active != newerVersion {
		w.fail("I15", "all nodes read version %d, and version %d is active", newerVersion, w.active)
	}
}
