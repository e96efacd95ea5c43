package dataplane

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/entity/leasegate"
	"github.com/droverhq/drover/internal/entity/region"
	"github.com/droverhq/drover/internal/placement/lease"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// shortLease performs the I/O of this node's lease.Holder and lease.Voter. Pings and promises have their own goroutine
// and connections, and never wait for the session or a region.
type shortLease struct {
	deadline *leasegate.Deadline
	shells   []*shell // of the types that need it; fixed once the plane is open
	wake     chan struct{}
	ttl      atomic.Int64 // of the long lease while short leases are on, and otherwise 0

	holderMu sync.Mutex
	holder   *lease.Holder

	voterMu sync.Mutex
	voter   *lease.Voter
}

func (l *shortLease) init() {
	l.wake, l.deadline = make(chan struct{}, 1), leasegate.New(l.wakePinger)
	l.holder, l.voter = lease.NewHolder(lease.Mutations{}), lease.NewVoter(lease.Mutations{})
}

func (l *shortLease) wakePinger() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// FastFailover returns the TTL of the long lease while short leases are on, and otherwise 0.
func (p *Plane) FastFailover() time.Duration { return time.Duration(p.short.ttl.Load()) }

// updateHolder changes the holder, publishes its deadline, and resumes what has waited for it.
func (p *Plane) updateHolder(change func(h *lease.Holder, now sharding.Instant)) {
	l := &p.short
	l.holderMu.Lock()
	now := p.cfg.Now()
	change(l.holder, now)
	resume := l.deadline.Set(now, l.holder.Deadline())
	l.holderMu.Unlock()
	for i := 0; resume && i < len(l.shells); i++ {
		l.shells[i].runtime.Resume()
		l.shells[i].inbox.Put(regionItem{event: region.ShortLeaseRenewed{}})
	}
}

// afterRegions changes the holder once the regions that need it have handled all events that they were given so far.
func (p *Plane) afterRegions(change func(h *lease.Holder, now sharding.Instant)) {
	var left atomic.Int32
	left.Store(int32(len(p.short.shells)))
	done := func() {
		if left.Add(-1) == 0 && p.ctx.Err() == nil { // a closed plane drops its regions' events
			p.updateHolder(change)
			p.short.wakePinger()
		}
	}
	for _, s := range p.short.shells {
		s.inbox.Put(regionItem{call: done})
	}
}

// followLeases runs on the session's goroutine, after the regions were given a revision of the map.
func (p *Plane) followLeases(revision uint64, members []protocol.MemberRecord) {
	p.afterRegions(func(h *lease.Holder, _ sharding.Instant) { h.Applied(revision) })
	p.short.voterMu.Lock()
	defer p.short.voterMu.Unlock()
	p.short.voter.Forget(p.cfg.Now(), revision, members)
}

func (p *Plane) adoptVoters(c session.AdoptLeaseVoters) {
	var ttl time.Duration
	if len(c.Voters.Members) > 0 {
		ttl = p.session.Authority().TTL
	}
	p.short.ttl.Store(int64(ttl))
	p.afterRegions(func(h *lease.Holder, now sharding.Instant) { h.Adopt(now, c.Voters, c.Members) })
}

// ping is the holder's goroutine.
func (p *Plane) ping() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		var (
			ping    *lease.Frame
			next    time.Duration
			voters  protocol.LeaseVoters
			starved bool
		)
		p.updateHolder(func(h *lease.Holder, now sharding.Instant) {
			ping, next = h.Tick(now, p.short.deadline.Needed())
			voters, starved = h.Voters(), h.Starved(now)
		})
		if ping != nil {
			for _, voter := range voters.Members {
				p.sendLease(voter, *ping)
			}
			if starved {
				p.post(session.ShortLeaseStarved{Version: voters.Version})
			}
		}
		if timer.Stop(); next > 0 {
			timer.Reset(next)
		}
		select {
		case <-timer.C:
		case <-p.short.wake:
		case <-p.ctx.Done():
			return
		}
	}
}

func (p *Plane) sendLease(to sharding.Member, f lease.Frame) {
	if to == p.cfg.Session.Self {
		p.leaseFrame(to, f)
		return
	}
	_ = p.cfg.SendLease(to, f.Append(nil)) // the next ping repeats it
}

// HandleLease takes a ping or a promise from an authenticated peer.
func (p *Plane) HandleLease(from sharding.Member, frame []byte) error {
	f, err := lease.Decode(frame)
	if err == nil {
		p.leaseFrame(from, f)
	}
	return err
}

func (p *Plane) leaseFrame(from sharding.Member, f lease.Frame) {
	if f.Promise {
		p.updateHolder(func(h *lease.Holder, now sharding.Instant) { h.Promised(now, from, f) })
		return
	}
	p.short.voterMu.Lock()
	promise := p.short.voter.Promise(p.cfg.Now(), from, f)
	p.short.voterMu.Unlock()
	p.sendLease(from, promise)
}

// revoke reports to the leader as soon as this voter's earlier promises have expired.
func (p *Plane) revoke(r *protocol.RevokeLease) {
	p.short.voterMu.Lock()
	report, wait := p.short.voter.Revoke(p.cfg.Now(), r)
	p.short.voterMu.Unlock()
	switch {
	case p.ctx.Err() != nil:
	case report == nil:
		time.AfterFunc(wait, func() { p.revoke(r) })
	default:
		p.ToLeader(report)
	}
}
