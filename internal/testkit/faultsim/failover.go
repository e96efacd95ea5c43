package faultsim

import (
	"fmt"
	"time"

	"github.com/droverhq/drover/internal/entity/region"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/lease"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// With Options.failover each process runs a lease.Holder and a lease.Voter, as internal/entity/dataplane does. The
// extra faults make the failure detector accuse owners that are still serving.

// shortLease is that of one process.
type shortLease struct {
	p      *process
	holder *lease.Holder
	voter  *lease.Voter
	hosts  []*host       // of the types that need it
	ttl    time.Duration // see health.Input
	ticks  int           // a timer of an earlier tick does nothing

	checked, blocked bool // as in internal/entity/leasegate
}

func newShortLease(p *process) *shortLease {
	off := p.w.opts.Coordinator.Lease
	return &shortLease{p: p, holder: lease.NewHolder(off), voter: lease.NewVoter(off)}
}

// Covers implements region.Config.ShortLease. A nil lease covers everything.
func (l *shortLease) Covers(now sharding.Instant) bool {
	if l == nil {
		return true
	}
	covers := now < l.holder.Deadline()
	if l.checked = true; !covers && !l.blocked {
		l.blocked = true
		l.p.later(100*time.Microsecond, l.tick)
	}
	return covers
}

// use makes a host depend on the short lease.
func (l *shortLease) use(h *host) {
	l.hosts, h.short = append(l.hosts, h), l
	if !l.p.w.opts.Coordinator.Lease.ReplyCheck {
		h.conf.ShortLease = l
	}
}

func (p *process) seeVoters() {
	var servers []sharding.Incarnation
	for slot := range p.w.servers {
		servers = append(servers, raftServer(slot))
	}
	p.stepMachine(coordinator.VotersSeen{Servers: servers})
}

// follow takes a command of the session.
func (l *shortLease) follow(c session.Command) {
	p := l.p
	switch c := c.(type) {
	case session.MapAdvanced:
		l.afterRegion(func() { l.holder.Applied(c.Revision.Index) })
		l.voter.Forget(p.now(), c.Revision.Index, p.session.Members())
	case session.AdoptLeaseVoters:
		if l.ttl = 0; len(c.Voters.Members) > 0 {
			l.ttl = p.session.Authority().TTL
		}
		l.afterRegion(func() { l.holder.Adopt(p.now(), c.Voters, c.Members) })
	case session.RevokeLease:
		l.revoke(c.Request)
	}
}

func (l *shortLease) afterRegion(change func()) {
	switch {
	case l.hosts == nil:
	case l.p.w.opts.Coordinator.Lease.Regions:
		l.p.do(func() { change(); l.tick() })
	default:
		afterAll(l.hosts, func() { change(); l.tick() })
	}
}

// afterAll runs f once each of the hosts has done what is in its lane.
func afterAll(hosts []*host, f func()) {
	if len(hosts) == 0 {
		f()
		return
	}
	hosts[0].lane.post(func() { afterAll(hosts[1:], f) })
}

func (l *shortLease) revoke(r *protocol.RevokeLease) {
	p := l.p
	if report, wait := l.voter.Revoke(p.now(), r); report == nil {
		p.after(wait+time.Microsecond, func() { l.revoke(r) })
	} else {
		p.sendControl(p.following, report)
	}
}

func (l *shortLease) resume() {
	if !l.blocked || l.p.now() >= l.holder.Deadline() {
		return
	}
	l.blocked = false
	for _, h := range l.hosts {
		for shard := range sharding.ShardID(l.p.w.typeOf(h.conf.Type).shards) {
			for _, r := range h.shards[shard] {
				r.wake()
			}
		}
		h.step(region.ShortLeaseRenewed{})
	}
}

func (l *shortLease) tick() {
	p := l.p
	ping, next := l.holder.Tick(p.now(), l.checked || l.blocked)
	l.checked = false
	l.resume()
	if ping != nil {
		for _, voter := range l.holder.Voters().Members {
			l.send(p.w.member(voter), *ping)
		}
		if l.holder.Starved(p.now()) {
			p.stepSession(session.ShortLeaseStarved{Version: l.holder.Voters().Version})
		}
	}
	l.ticks++
	if tick := l.ticks; next > 0 {
		p.after(next+time.Microsecond, func() {
			if l.ticks == tick {
				l.tick()
			}
		})
	}
}

// send may lose, repeat and reorder frames, which a real connection does not.
func (l *shortLease) send(to *process, f lease.Frame) {
	from := l.p.self
	arrive := func() {
		if other := to.short; f.Promise {
			other.holder.Promised(to.now(), from, f)
			other.resume()
		} else {
			other.send(l.p, other.voter.Promise(to.now(), from, f))
		}
	}
	if to == l.p {
		arrive()
	} else {
		l.p.w.net.datagram(l.p, to, arrive)
	}
}

// refuses reports whether a probe finds the port of a process closed: it has ended, or a firewall rejects the probe.
func (p *process) refuses(from *process) bool {
	return p.w.net.connects(from, p) && (!p.alive || p.w.now < p.node.rejectsUntil)
}

// planFailovers adds false accusations. The accused also has a fault that keeps the news from it, and lets it serve.
func (w *world) planFailovers() {
	for range 5 {
		w.schedule(int64(2*faultsFrom+w.upTo(faultsTill-3*faultsFrom)), nil, func() {
			n, d := w.accuse()
			w.soon(w.upTo(300*time.Millisecond), func() { w.keepUnaware(n, d, w.rng.IntN(5)) })
		})
	}
}

// votersChanged sometimes accuses an owner that has not heard of the new voters.
func (w *world) votersChanged() {
	if w.now < int64(faultsTill-time.Second) && !w.opts.lasting && !w.opts.steady && w.rng.IntN(3) == 0 {
		n, d := w.accuse()
		w.keepUnaware(n, d, 0)
	}
}

func (w *world) accuse() (*node, time.Duration) {
	n, d := w.anyNode(), 500*time.Millisecond+w.upTo(time.Second)
	if owner := w.member(w.canon[ShardKey{w.keeps(), sharding.ShardID(w.rng.IntN(5))}].Owner); owner != nil {
		n = owner.node
	}
	w.logf("FAULT", nil, "a firewall rejects the probes of %s", n.name)
	if n.rejectsUntil = min(w.now+int64(d), int64(faultsTill)); n.proc != nil {
		w.whilePaused(d, n.proc.self)
	}
	return n, d
}

func (w *world) keepUnaware(n *node, d time.Duration, how int) {
	p := n.proc
	if p == nil {
		return
	}
	stall := func(l *lane) {
		l.stall(min(d, faultsTill-time.Duration(w.now)))
		w.soon(d, func() { w.outlasts(d, p) })
		w.whilePaused(d, p.self)
	}
	switch how {
	case 0:
		stall(&p.sessionLane)
	case 1:
		w.pauseFor(n, d)
	case 2:
		w.isolate(n, d, true, true)
	case 3:
		stall(&p.regions[1].lane)
	case 4: // promises arrive late
		stall(&p.sessionLane)
		for _, o := range w.nodes {
			w.net.slow[o.slot][n.slot] += int64(d)
			w.soon(d, func() { w.net.slow[o.slot][n.slot] -= int64(d) })
			w.whileCut(2*d, o.slot, n.slot)
		}
	}
}

// released is the short lease's part of I1: nothing is served in an epoch once an entry has released it.
type released struct{ epoch map[ShardKey]sharding.Epoch }

func (released) Name() string { return "I1 no service after a release" }

func (c released) Observe(f Fact) error {
	switch f := f.(type) {
	case Applied:
		for _, ch := range f.Changes {
			if f.Entry.ReleaseShards != nil && ch.Before.State == protocol.Fenced {
				c.epoch[ch.Key] = ch.Before.Epoch
			}
		}
	case Begun:
		return c.check(f.Member, f.Key, f.Epoch, "begins a message")
	case Effected:
		return c.check(f.Member, f.Key, f.Epoch, "sends a reply")
	}
	return nil
}

func (c released) check(who sharding.Member, k ShardKey, e sharding.Epoch, what string) error {
	if e == c.epoch[k] {
		return fmt.Errorf("%v %s of %v in epoch %d, which was released", who, what, k, e)
	}
	return nil
}
