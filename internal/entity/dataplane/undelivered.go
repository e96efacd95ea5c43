package dataplane

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/reason"
	"github.com/droverhq/drover/internal/entity/region"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// notStarted takes back a message that no entity will start.
func (p *Plane) notStarted(d *protocol.Deliver, why error) {
	p.refuse(d, protocol.StatusUnavailable, why)
}

// refuse answers an Ask that will not be delivered, wherever its sender is; a Tell becomes a dead letter.
func (p *Plane) refuse(d *protocol.Deliver, status protocol.Status, why error) {
	switch {
	case d.Mode != protocol.Tell:
		p.reply(d.Sender, refusalReply(d.Ask, status, why))
	case status == protocol.StatusUnavailable && reason.Of(why) != reason.Overloaded:
		p.undelivered(d, why.Error())
	default: // not lost by a shutdown: it is overload, or no node could have handled it
		p.deadLetter(d, why.Error())
	}
}

func refusalReply(ask uint64, status protocol.Status, why error) protocol.Reply {
	r := protocol.Reply{Ask: ask, Status: status, Reason: uint8(reason.Other), Payload: []byte(why.Error())}
	if e, ok := errors.AsType[*reason.Error](why); ok {
		r.Reason, r.Wait = uint8(e.Code), waitMillis(e.Wait)
	}
	return r
}

func waitMillis(wait time.Duration) uint32 { return uint32(min(wait.Milliseconds(), math.MaxUint32)) }

// replyLost says at least that there was an answer, for one that is too large to be sent. Where that cannot be sent
// either, the asker runs into its time-out: the outcome is unknown to it.
func (p *Plane) replyLost(to sharding.Member, r protocol.Reply, cause error) {
	p.counts.SendErrors.Add(1)
	instead := unsendable(r, cause)
	frame, err := protocol.AppendFrame(nil, &instead)
	if err == nil && r.Status == protocol.StatusOK {
		err = p.cfg.Sender.SendData(to, frame)
	}
	p.cfg.Logger.Debug(
		"a reply could not be sent",
		"to", to, "bytes", len(r.Payload), "error", cause, "told", err == nil && r.Status == protocol.StatusOK,
	)
}

// unsendable returns the reply that replaces one that cannot be sent.
func unsendable(r protocol.Reply, cause error) protocol.Reply {
	why := fmt.Sprintf(
		"the entity has handled the message, but its answer of %d bytes could not be sent: %v", len(r.Payload), cause,
	)
	return protocol.Reply{Ask: r.Ask, Status: protocol.StatusFailed, Payload: []byte(why)}
}

// undelivered records a message that will not reach its entity.
func (p *Plane) undelivered(d *protocol.Deliver, why string) {
	// A late one is a duplicate, or was counted by its sender.
	if d.Mode == protocol.Tell && why != region.DeadLate {
		p.lost.add(d.Type, 1)
	}
	p.deadLetter(d, why)
}

func (p *Plane) deadLetter(d *protocol.Deliver, why string) {
	p.counts.DeadLetters.Add(1)
	if p.letters.add(d, why) {
		p.cfg.Logger.Warn(
			"a message could not be delivered", "type", d.Type, "shard", d.Shard, "entity", d.Entity, "reason", why,
		)
	}
}

// Undelivered keeps, counts and logs a message of a router that reached no routee. Its texts may hold on to no frame.
func (p *Plane) Undelivered(l DeadLetter) {
	p.counts.DeadLetters.Add(1)
	if p.letters.keep(l) {
		p.cfg.Logger.Warn("a message reached no routee", "path", l.Path, "from", l.Sender, "reason", l.Reason)
	}
}

// HandleUnsent takes back a data frame that did not leave this node. Its message ends here: an Ask in
// Unavailable, a Tell as a dead letter.
func (p *Plane) HandleUnsent(to sharding.Member, frame []byte) {
	m, err := protocol.DecodeFrame(append([]byte(nil), frame...))
	if err != nil {
		p.cfg.Logger.Error("cannot decode a frame created by this node", "to", to, "error", err)
		return
	}
	why := fmt.Sprintf("there was no connection to node %s to send it on", to.Node)
	p.counts.SendErrors.Add(1)
	switch m := m.(type) {
	case *protocol.Deliver:
		p.refuse(m, protocol.StatusUnavailable, errors.New(why))
	case *protocol.Route:
		if m.Ask == 0 {
			p.Undelivered(DeadLetter{
				Path:   m.Path,
				Sender: p.cfg.Session.Self,
				Mode:   protocol.Tell.String(),
				Reason: why,
				Bytes:  len(m.Payload),
			})
			return
		}
		busy := &protocol.RouteReply{Ask: m.Ask, Status: protocol.RouteBusy, Payload: []byte(why)}
		reply, err := protocol.AppendFrame(nil, busy)
		if err == nil && p.cfg.OnRoute != nil {
			err = p.cfg.OnRoute(to, reply)
		}
		if err != nil {
			p.cfg.Logger.Error("cannot complete an ask of a router", "to", to, "error", err)
		}
	default: // replies whose asker cannot be reached, and notices about numbers, which are repeated where they matter
		p.cfg.Logger.Debug("a data frame was not sent", "to", to, "kind", m.FrameKind())
	}
}

// Gone says that the map has lost a node, and that nothing comes from it any more: it has ended, its lease lapsed, it
// was forgotten, or another process has its name. Asks that it has not answered end, and nobody knows how far they
// came. Those that it had forwarded in a handoff go on, as do those that never left here.
func (p *Plane) Gone(m sharding.Member) {
	p.inbox.Put(sessionItem{call: func() { // it may come from the session's own goroutine
		p.asks.LoseIf(func(w destination) bool {
			record := p.session.Record(w.typ, w.shard)
			forwarded := record.Epoch > w.epoch && record.Chain <= w.epoch
			return w.to == m && !forwarded
		}, protocol.Reply{Status: statusGone, Payload: []byte(m.Node)})
	}})
}

// statusGone never travels: Gone says it in the place of a node.
const statusGone protocol.Status = 255

// gone is what Ask returns for statusGone.
func gone(t sharding.TypeName, node []byte) error {
	return fmt.Errorf("no reply from %s, the outcome is unknown: %w: %s", t, sharding.ErrGone, node)
}

// describeStoreWait returns an error text that names the node whose store a shard waits for.
func (p *Plane) describeStoreWait(t sharding.TypeName, shard sharding.ShardID) string {
	var record protocol.ShardRecord
	p.call(func() { record = p.session.Record(t, shard) })
	return fmt.Sprintf("shard %d of %s waits for node %s, which has its state in data_dir: start it again; "+
		"if it runs, its log says why", shard, t, record.Source.Node)
}

// describeTimeout explains why a message waited for its shard until its deadline, as far as this node can tell.
func (p *Plane) describeTimeout(t sharding.TypeName, shard sharding.ShardID) (string, reason.Code) {
	var a session.Authority
	var record protocol.ShardRecord
	hosts, draining, accepting := 0, 0, 0
	p.call(func() {
		a = p.session.Authority()
		record = p.session.Record(t, shard)
		for _, m := range p.session.Members() {
			if !slices.Contains(m.Hosts, t) {
				continue
			}
			hosts++
			if m.Drains(t) {
				draining++
			} else if m.Accepts(t) {
				accepting++
			}
		}
	})
	what := fmt.Sprintf("shard %d of %s was not served in time, and the message was not executed", shard, t)
	withheld, cause := p.Withheld()
	elsewhere := !record.Owner.IsZero() && record.Owner != p.cfg.Session.Self
	switch now := p.cfg.Now(); {
	case withheld != "" && (!elsewhere || !a.Leads(now)):
		return what + ": " + withheld + "; drover ready says more", cause
	case a.Heard == 0:
		return what + ": no coordinator has been heard from yet: " + noLeaderHint, reason.Other
	case !a.Leads(now):
		return fmt.Sprintf(
			"%s: no coordinator has been heard from for %s: %s",
			what, now.Sub(a.Heard).Round(time.Second), noLeaderHint,
		), reason.Other
	case record.State != protocol.Unassigned && !record.Owner.IsZero():
		what = fmt.Sprintf("%s: it is %s on node %s", what, record.State, record.Owner.Node)
		if record.Owner != p.cfg.Session.Self && !p.isLinked(record.Owner) {
			what += ", to which this node has no connection"
		}
		return what, reason.Other
	case hosts == 0:
		return what + ": no node that hosts the type is registered", reason.Other
	case draining == hosts:
		return what + ": every node that hosts the type is draining; end a drain: drover cluster drain --undo",
			reason.Other
	case accepting == 0:
		return what + ": no node that could take it matches the type's require; drover shard explain says more",
			reason.Other
	}
	return what + ": it has no owner yet", reason.Other
}

const noLeaderHint = "is a majority of the voters up? If so, drover ready on this node says more"
