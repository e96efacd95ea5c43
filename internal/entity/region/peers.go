package region

import (
	"slices"
	"time"

	"github.com/droverhq/drover/sharding"
)

// peers is what a region knows of other members and of its data streams with them.
type peers struct {
	cfg *Config
	out *outbox

	members  map[sharding.Member]struct{}         // of the map
	gone     map[sharding.Member]sharding.Instant // when each left the map; kept for forgetAfter
	forgetAt sharding.Instant                     // when forget is next due

	down    map[sharding.Member]bool             // there is no stream to these
	reached map[sharding.Member]sharding.Instant // when Reach was last sent for one that is down
	// closed says when a member's stream to this node ended, if it has been silent since. An owner that leaves tells
	// its successor, which would otherwise wait for what was lost.
	closed map[sharding.Member]sharding.Instant

	unreachable []sharding.Member // see PeerUnreachable
	partitioned []sharding.Member // see partition.go
}

func newPeers(cfg *Config, out *outbox) peers {
	return peers{
		cfg: cfg, out: out,
		members: map[sharding.Member]struct{}{},
		gone:    map[sharding.Member]sharding.Instant{},
		down:    map[sharding.Member]bool{},
		reached: map[sharding.Member]sharding.Instant{},
		closed:  map[sharding.Member]sharding.Instant{},
	}
}

func (p *peers) add(m sharding.Member) {
	p.members[m] = struct{}{}
	delete(p.gone, m)
}

func (p *peers) isGone(m sharding.Member) bool {
	_, gone := p.gone[m]
	return gone
}

// isKnown reports whether the map has a member, or had it recently.
func (p *peers) isKnown(m sharding.Member) bool {
	_, present := p.members[m]
	return present || m == p.cfg.Self || p.isGone(m)
}

// heard records that a member has a stream to this node.
func (p *peers) heard(m sharding.Member) {
	if len(p.closed) > 0 {
		delete(p.closed, m)
	}
}

// connect reports whether there is a stream to a member. If not, it asks for one, at most every AskHomeEvery.
func (p *peers) connect(m sharding.Member, now sharding.Instant) bool {
	if !p.down[m] {
		return true
	}
	if at, asked := p.reached[m]; !asked || now >= at.Add(p.cfg.AskHomeEvery) {
		p.reached[m] = now
		p.out.emit(Reach{To: m})
	}
	return false
}

func (p *peers) setUnreachable(peer sharding.Member, is bool) {
	p.unreachable = slices.DeleteFunc(p.unreachable, func(m sharding.Member) bool { return m == peer })
	if is {
		p.unreachable = append(p.unreachable, peer)
	}
}

// forgetEvery is the time between scans for members and senders to forget.
const forgetEvery = time.Second

// forget removes and returns the members that have been gone for forgetAfter, in no order.
func (p *peers) forget(now sharding.Instant) (forgotten []sharding.Member) {
	p.forgetAt = now.Add(forgetEvery)
	for m, at := range p.gone { // unordered: the result is used as a set
		if now >= at.Add(forgetAfter) {
			forgotten = append(forgotten, m)
			delete(p.gone, m)
			delete(p.closed, m)
			delete(p.down, m)
		}
	}
	return forgotten
}

// requestStream asks for the streams that the shard's messages wait for.
func (r *Region) requestStream(sh *shard) {
	if len(sh.unsent) > 0 && sh.routable() && !r.peers.isGone(sh.record.Owner) {
		r.peers.connect(sh.record.Owner, r.now)
	}
	if sh.state == idle && len(sh.arrived) > 0 {
		r.connectSuccessor(sh, sh.arrived[0].Epoch)
	}
}

func (r *Region) peerDown(p sharding.Member) {
	if r.peers.down[p] {
		return
	}
	r.peers.down[p] = true
	if !r.routed {
		return
	}
	for i := range r.shards {
		if sh := &r.shards[i]; sh.sequence.Owner() == p {
			sh.remote = false
			sh.sequence.SetAnnounced(false)
		}
	}
}

// peerUp resumes sending to a member. As an owner, it is told not to wait for what the broken stream has lost.
func (r *Region) peerUp(p sharding.Member) {
	if !r.peers.down[p] {
		return
	}
	delete(r.peers.down, p)
	delete(r.peers.reached, p)
	for i := range r.shards {
		sh := &r.shards[i]
		if sh.sequence.Owner() == p {
			r.closeRoute(sh)
			r.announceGap(sh)
			r.sendUnsent(sh)
		}
		if sh.state == idle {
			r.processArrived(sh)
		}
	}
}

// peerClosed ends the holds that wait for a stream from a member, here and at the successors.
func (r *Region) peerClosed(p sharding.Member) {
	known := r.peers.isKnown(p)
	if known {
		r.peers.closed[p] = r.now
	}
	for i := range r.shards {
		sh := &r.shards[i]
		if sh.receiver.Holding() && sh.receiver.Source() == p {
			sh.receiver.StopHolding()
			if sh.active() { // or else when it is served again
				r.releaseAll(sh)
			}
		}
		if !known { // it cannot have sent to earlier owners
			continue
		}
		if sh.state != idle || len(sh.arrived) > 0 {
			sh.closedDue = true // the notice must follow what has arrived
			continue
		}
		for _, to := range sh.forwarder.Recent(r.now) {
			connected := r.peers.connect(to.Member, r.now)
			if connected {
				r.out.notifyClosed(to, sh.record.Shard, p)
			} else {
				sh.closedDue = true
			}
		}
	}
}

// memberGone follows a member's removal from the map. It sends and forwards no more, and nothing is forwarded to it.
func (r *Region) memberGone(m sharding.Member) {
	if m == r.cfg.Self {
		return
	}
	r.peers.gone[m] = r.now
	delete(r.peers.members, m)
	delete(r.peers.reached, m) // but not from down: it may be back in the map before it can be reached
	for i := range r.shards {
		sh := &r.shards[i]
		sh.forwarder.MemberGone(m)
		if w := sh.receiver.Find(m); w != nil && sh.receiver.Holding() {
			w.StopWaiting()
			if sh.active() {
				r.release(sh, w)
			}
		}
		lost := sh.sequence.MemberGone(m, r.now, r.cfg.HoldFor)
		if lost {
			r.announceGap(sh)
		}
		if sh.sequence.Owner() == m {
			sh.remote = false
		}
	}
	r.peerClosed(m)
	for i := range r.shards {
		if sh := &r.shards[i]; sh.state == idle && len(sh.arrived) > 0 {
			r.processArrived(sh)
		}
	}
}
