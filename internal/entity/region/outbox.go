package region

import (
	"github.com/droverhq/drover/internal/entity/ordering"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// outbox collects the commands of one step.
type outbox struct {
	cfg      *Config
	commands []Command

	// A direct call (Submit, Arrive, Answer) mostly ends in one command, which is carried out before the next step. So
	// its first command uses scratch, and nothing is allocated. The commands of Step may be kept, and never use it.
	scratch  envelope
	reusable *envelope // scratch, while a direct call has not used it yet
}

// envelope is the memory for the command that carries one message or reply.
type envelope struct {
	local    DeliverLocal
	transmit Transmit
	deliver  protocol.Deliver
	reply    protocol.Reply
}

func (o *outbox) envelope() *envelope {
	if e := o.reusable; e != nil {
		o.reusable = nil
		return e
	}
	return &envelope{}
}

func (o *outbox) emit(c Command) { o.commands = append(o.commands, c) }

func (o *outbox) toCoordinator(m protocol.Message) { o.emit(ToCoordinator{Message: m}) }

func (o *outbox) reply(to sharding.Member, reply protocol.Reply) {
	if to == o.cfg.Self {
		o.emit(ReplyLocal{Reply: reply})
		return
	}
	e := o.envelope()
	e.reply, e.transmit = reply, Transmit{To: to, Message: &e.reply}
	o.emit(&e.transmit)
}

// Whether a notice has followed its messages; see protocol.SenderDone.
const confirmed, unconfirmed = true, false

// notice returns the notice that settles a sender's numbers for the owner of an epoch.
func (o *outbox) notice(
	id sharding.ShardID, epoch sharding.Epoch, sender sharding.Member, numbers ordering.Range, isConfirmed bool,
) *protocol.SenderDone {
	return &protocol.SenderDone{
		Type: o.cfg.Type, Shard: id, Epoch: epoch, Sender: sender, From: numbers.From, Seq: numbers.To,
		Confirmed: &isConfirmed,
	}
}

// notifyClosed tells a successor that a sender's stream to this node has closed.
func (o *outbox) notifyClosed(to ordering.Successor, id sharding.ShardID, sender sharding.Member) {
	n := &protocol.SenderDone{Type: o.cfg.Type, Shard: id, Epoch: to.Epoch, Sender: sender}
	o.emit(&Transmit{To: to.Member, Message: n})
}

// relay passes a notice on, unless it is about a closed stream: that concerns only the owner that was told.
func (o *outbox) relay(sh *shard, to ordering.Successor, n *protocol.SenderDone) {
	if n.Seq == 0 {
		return
	}
	next := *n
	next.Type, next.Epoch = o.cfg.Type, to.Epoch
	leavesBehind := to.Epoch < sh.epoch && sh.receiver.HoldsAny(n.Sender, ordering.Range{From: n.From, To: n.Seq})
	if leavesBehind || sh.forwarder.Bypasses(n.Epoch, to.Epoch) {
		next.Confirmed = new(unconfirmed)
	}
	o.emit(&Transmit{To: to.Member, Message: &next})
}
