package faultsim

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/health"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// With Options.health each process runs a health.Monitor, as internal/cluster/probe does, and Raft has pre-votes
// and the resignation of internal/cluster/consensus.

// ailments are the partial faults of one node.
type ailments struct {
	closedPort   bool // it can connect to others, but nobody can connect to it
	lossy        bool // a fifth of its packets is lost
	smallPackets bool // larger ones are dropped
	slowDisk     bool
	deadService  bool // of the type that keeps state
}

const slowSync = 300 * time.Millisecond

func (p *process) startMonitor() {
	p.monitor = health.NewMonitor(p.self, p.w.opts.Coordinator.Health)
	p.tickMonitor()
	p.timeDisk()
}

func (p *process) tickMonitor() {
	w := p.w
	var members []sharding.Member
	for _, n := range w.nodes { // gossip is slow to notice a crash
		if len(n.former) > 0 {
			members = append(members, sharding.Member{Node: n.name, Incarnation: n.former[len(n.former)-1]})
		}
	}
	p.monitor.SetPeers(members, nil)
	service := protocol.DependencyReport{Type: w.keeps(), Fault: protocol.FaultService}
	if p.node.deadService {
		service.Error = "connection refused"
	}
	in := health.Input{
		Leader: p.following, DiskFault: p.replica.machine.Fault(), Dependencies: []protocol.DependencyReport{service},
	}
	if p.short != nil {
		in.LeaseTTL = p.short.ttl
	}
	out := p.monitor.Tick(p.now(), in)
	p.noteUnreachable()
	for _, s := range out.Probes {
		p.sendProbe(w.member(s.To), s.Probe)
	}
	if out.Report != nil && !p.following.IsZero() {
		p.sendControl(p.following, out.Report)
	}
	p.after(out.Next, p.tickMonitor)
}

func (p *process) sendProbe(to *process, probe health.Probe) {
	if probe.Padding > 0 && dropsLarge(p.node, to.node) {
		return
	}
	if p.short != nil && to.refuses(p) {
		p.monitor.Refused(to.self)
		return
	}
	p.w.net.datagram(p, to, func() {
		if echo, ok := to.monitor.Receive(to.now(), p.self, probe); ok {
			to.sendProbe(p, echo)
		}
	})
}

func dropsLarge(a, b *node) bool { return a.smallPackets || b.smallPackets }

// syncDelay is what a slow disk adds to each write.
func (n *node) syncDelay() time.Duration {
	if n.slowDisk {
		return slowSync
	}
	return 0
}

func (p *process) timeDisk() {
	w := p.w
	p.monitor.SyncBegan(p.now())
	w.schedule(max(w.now, p.store.hangsUntil)+int64(p.node.syncDelay()+w.upTo(3*time.Millisecond)), p, func() {
		p.monitor.SyncEnded(p.now())
		p.after(500*time.Millisecond-p.node.syncDelay(), p.timeDisk)
	})
}

// retransmissions draws the time that TCP needs to get a packet through.
func (n *network) retransmissions(a, b *process) (d time.Duration) {
	for rto := 200 * time.Millisecond; (a.node.lossy || b.node.lossy) && rto < 2*time.Second && n.w.rng.IntN(5) == 0; {
		d, rto = d+rto, 2*rto
	}
	return d
}

// datagram sends a Raft message. Answers use the connection of the request, so they pass a closed port.
func (r *raft) datagram(to *process, f func()) {
	closed := to.node.closedPort
	to.node.closedPort = closed && (r.role != follower || to.raft.role == follower)
	if r.role == follower || r.w.now >= r.resignedUntil {
		r.w.net.datagram(r.p, to, f)
	}
	to.node.closedPort = closed
}

// winsPreVote says that a majority can be reached, has no leader, and would accept this server's log.
func (r *raft) winsPreVote() bool {
	w, votes := r.w, 1
	r.peers(func(slot int) {
		q := w.nodes[slot].proc
		if q == nil || q.paused || !w.net.connects(r.p, q) || q.raft.role == leader ||
			w.now-q.raft.ledAt < int64(electionMin) {
			return
		}
		mine, theirs := &r.mem, &q.raft.mem
		a, b := mine.termAt(mine.last()), theirs.termAt(theirs.last())
		if a > b || a == b && mine.last() >= theirs.last() {
			votes++
		}
	})
	return 2*votes > w.servers && w.now >= r.resignedUntil
}

func (r *raft) resign(c coordinator.TransferLeadership) {
	if len(c.To) == 0 {
		r.peers(func(slot int) { c.To = append(c.To, raftServer(slot)) })
	}
	term, majority := r.mem.term, 2*len(c.To) > r.w.servers
	if c.Optional && !majority {
		return
	}
	r.peers(func(slot int) {
		if r.role == leader && raftServer(slot) == c.To[0] && r.match[slot] == r.mem.last() {
			r.transfer(slot)
		}
	})
	r.p.after(time.Second, func() {
		if r.role == leader && r.mem.term == term && majority {
			r.resignedUntil = r.w.now + int64(5*time.Second)
		}
	})
}

// isLarge says that an entry does not fit into a small packet.
func (e raftEntry) isLarge() bool { return e.entry != nil && e.entry.ChangeSets != nil }

// planAilments adds partial faults to the ordinary ones, and ends them with those.
func (w *world) planAilments() {
	for range 3 {
		n := w.anyNode()
		on := []*bool{&n.deadService, &n.slowDisk, &n.lossy, &n.smallPackets}[w.rng.IntN(4)]
		w.schedule(int64(w.upTo(faultsTill/2)), nil, func() {
			*on = true
			w.whileAiling(n)
			w.soon(4*time.Second+w.upTo(8*time.Second), func() { *on = false })
		})
	}
}

// whileAiling tells the checkers that a node may lose its lease, and that its messages may come late.
func (w *world) whileAiling(n *node) {
	cut := func(o *node) bool { return w.net.blocked[n.slot][o.slot]+w.net.blocked[o.slot][n.slot] > 0 }
	for _, o := range w.nodes {
		if o != n && o.proc != nil && n.proc != nil {
			w.disturbed(Disturbed{Kind: DisturbedStream, A: n.proc.self, B: o.proc.self, Data: true})
			w.disturbed(Disturbed{Kind: DisturbedStream, A: o.proc.self, B: n.proc.self, Data: true})
		}
	}
	if n.ailments != (ailments{}) || slices.ContainsFunc(w.nodes, cut) {
		w.schedule(w.now+int64(time.Second), nil, func() { w.whileAiling(n) })
	}
}

// onceHealthy runs f when no member has had a condition for a while. They must all end after their faults, and
// only a full disk may stay.
func (w *world) onceHealthy(f func()) {
	if !w.opts.health {
		f()
		return
	}
	deadline, since := w.now+int64(time.Minute), w.now
	var look func()
	look = func() {
		p := w.leaderProc()
		if p == nil || slices.ContainsFunc(p.machine.State().Members(),
			func(m protocol.MemberRecord) bool {
				return !m.Conditions.Prompt() || m.Conditions.Has(protocol.FaultService, protocol.FaultUnresponsive)
			}) {
			since = w.now
		}
		switch {
		case w.now-since >= int64(3*time.Second):
			f()
		case w.now > deadline:
			w.fail("I29", "a node is still unhealthy a minute after the faults have ended")
		default:
			w.schedule(w.now+int64(500*time.Millisecond), nil, look)
		}
	}
	look()
}
