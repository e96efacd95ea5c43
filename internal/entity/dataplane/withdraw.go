package dataplane

import (
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// An ask whose caller leaves before the deadline is withdrawn: the node that has it adds it to a withdrawal.Set, and
// the worker skips it. The ask itself travels as usual, so the regions and their sequence numbers are not involved.
//
// The withdrawal follows the ask in two ways. A node that takes one passes it to the shard's owner, in case the ask has
// moved on. And a node that sends a withdrawn ask sends the withdrawal first. A withdrawal that is lost or late is not
// repeated: the ask then runs, which its caller has to expect after an unknown outcome.

const (
	// withdrawalSlack is how long a withdrawal outlasts its ask's deadline, which each node counts from the arrival.
	withdrawalSlack = time.Second
	// longestWithdrawal bounds how long one is kept.
	longestWithdrawal = time.Hour
	// maxWaitingWithdrawals bounds those that wait for new routes. Further ones stay on this node.
	maxWaitingWithdrawals = 1024
)

// abandon stops waiting for the reply to one of this node's asks, and reports whether there was none yet.
func (s *shell) abandon(ask uint64, shard sharding.ShardID, deadline sharding.Instant) (waited bool) {
	p := s.p
	sent, waited := p.asks.Abandon(ask)
	left := deadline.Sub(p.cfg.Now())
	if !waited || left <= 0 { // an ask that has expired is not started anyway
		return waited
	}
	w := protocol.Withdraw{
		Type: s.typ, Shard: shard, Sender: p.cfg.Session.Self.Incarnation, Ask: ask, Deadline: withdrawalMillis(left),
	}
	if sent.to.IsZero() {
		s.withdraw(w)
	} else {
		p.sendWithdrawal(sent.to, w)
	}
	return true
}

// withdraw takes the withdrawal of an ask that may be on this node.
func (s *shell) withdraw(w protocol.Withdraw) {
	p := s.p
	p.keepWithdrawal(w)
	if r := s.currentRoutes(); r != nil {
		p.passWithdrawal(r, w)
		return
	}
	if p.waitingWithdrawals.Add(1) > maxWaitingWithdrawals {
		p.waitingWithdrawals.Add(-1)
		return
	}
	go func() { // the new routes need the session
		defer p.waitingWithdrawals.Add(-1)
		r, err := p.Routes(s.typ)
		if err == nil {
			p.passWithdrawal(r, w)
		}
	}()
}

func (p *Plane) keepWithdrawal(w protocol.Withdraw) {
	left := min(time.Duration(w.Deadline)*time.Millisecond, longestWithdrawal)
	p.withdrawals.Add(w.Sender, w.Ask, p.cfg.Now().Add(left+withdrawalSlack))
}

// WithdrawRouted withdraws an ask that a router of this node has sent to a routee. Such an ask never moves on.
func (p *Plane) WithdrawRouted(to sharding.Member, ask uint64, left time.Duration) {
	self := p.cfg.Session.Self
	w := protocol.Withdraw{Sender: self.Incarnation, Ask: ask, Deadline: withdrawalMillis(left)}
	if to == self {
		p.keepWithdrawal(w)
	} else {
		p.sendWithdrawal(to, w)
	}
}

// SkipWithdrawn reports whether an ask was withdrawn, and then counts it as skipped.
func (p *Plane) SkipWithdrawn(from sharding.Member, ask uint64) bool {
	withdrawn := p.withdrawals.Has(from.Incarnation, ask)
	if withdrawn {
		p.withdrawals.Skip(from.Incarnation, ask)
	}
	return withdrawn
}

// passWithdrawal sends a withdrawal on, if another node owns its shard.
func (p *Plane) passWithdrawal(r *Routes, w protocol.Withdraw) {
	if w.Hops >= protocol.MaxHops {
		return
	}
	if owner := r.owner(w.Shard); !owner.IsZero() && owner != p.cfg.Session.Self {
		w.Hops++
		p.sendWithdrawal(owner, w)
	}
}

// forwardWithdrawal precedes an ask that leaves this node, and sends its withdrawal if there is one.
func (p *Plane) forwardWithdrawal(to sharding.Member, d *protocol.Deliver) {
	withdrawn := p.withdrawals.Take(d.Sender.Incarnation, d.Ask)
	if withdrawn {
		p.sendWithdrawal(to, protocol.Withdraw{
			Type: d.Type, Shard: d.Shard, Sender: d.Sender.Incarnation, Ask: d.Ask,
			Deadline: withdrawalMillis(time.Duration(d.Deadline) * time.Millisecond),
		})
	}
}

func (p *Plane) sendWithdrawal(to sharding.Member, w protocol.Withdraw) {
	frame, err := protocol.AppendFrameUnder(p.version(), nil, &w)
	if err == nil {
		_ = p.cfg.Sender.SendData(to, frame) // if it fails, the ask runs
	}
}

func withdrawalMillis(left time.Duration) uint32 {
	return uint32(min(left, longestWithdrawal).Milliseconds())
}

// Withdrawn counts the asks that this node has not started because their callers had gone.
func (p *Plane) Withdrawn() uint64 { return p.withdrawals.Skipped() }
