package ordering

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const maxSuccessors = 8

// Forwarder is a former owner's record of where it forwards one shard's messages.
type Forwarder struct {
	successors []Successor    // by rising epoch
	gone       sharding.Epoch // the highest epoch of a successor that is gone
	diverted   sharding.Epoch // the highest epoch of this node whose successor got a message of an earlier one
}

// Successor is the first owner that a node has learned of after some epoch. It stays the same when the shard moves on,
// and then forwards in its turn. Epochs rise with each hop, so forwarding cannot loop.
type Successor struct {
	Member sharding.Member
	Epoch  sharding.Epoch
	Chain  sharding.Epoch // see Overtaken
	at     sharding.Instant
}

func (s Successor) expired(now sharding.Instant) bool { return now >= s.at.Add(Retention) }

// Successor returns where to forward what has arrived under an epoch. If there is none yet, the owner in the shard's
// newest record becomes it, provided that it is usable: another member, which is not gone and serves the shard.
func (f *Forwarder) Successor(
	epoch sharding.Epoch, rec *protocol.ShardRecord, usable bool, now sharding.Instant,
) (Successor, bool) {
	for _, s := range f.successors {
		if s.Epoch > epoch {
			return s, true
		}
	}
	if rec.Epoch <= epoch || !usable {
		return Successor{}, false
	}
	f.successors = f.Recent(now)
	if len(f.successors) == maxSuccessors {
		f.successors = f.successors[1:]
	}
	s := Successor{Member: rec.Owner, Epoch: rec.Epoch, Chain: rec.Chain, at: now}
	f.successors = append(f.successors, s)
	return s, true
}

// Between returns the first successor after one epoch and before another that is not down. A node that owns the shard
// again sends a notice of the older epoch there, so that it returns behind the messages that went that way.
func (f *Forwarder) Between(after, before sharding.Epoch, down map[sharding.Member]bool) (Successor, bool) {
	for _, s := range f.successors {
		if after < s.Epoch && s.Epoch < before && !down[s.Member] {
			return s, true
		}
	}
	return Successor{}, false
}

// Forwarded records a message that leaves for a successor. If it has waited here under a later epoch than its own, it
// takes another route than its notice.
func (f *Forwarder) Forwarded(m Message) {
	if m.Deliver.Epoch < m.Epoch {
		f.diverted = max(f.diverted, m.Epoch)
	}
}

// Bypasses reports whether a notice of one epoch that goes straight to the owner of another may overtake its messages,
// because they were forwarded to a successor that is now down or gone, or to a later one.
func (f *Forwarder) Bypasses(from, to sharding.Epoch) bool {
	_, between := f.Between(from, to, nil)
	return between || from < f.gone || to < f.diverted
}

// Recent returns the successors that may still wait for something from this node.
func (f *Forwarder) Recent(now sharding.Instant) []Successor {
	return slices.DeleteFunc(slices.Clone(f.successors), func(s Successor) bool { return s.expired(now) })
}

// MemberGone has the next owner take the place of a successor that is gone.
func (f *Forwarder) MemberGone(m sharding.Member) {
	for _, s := range f.successors {
		if s.Member == m {
			f.gone = max(f.gone, s.Epoch)
		}
	}
	f.successors = slices.DeleteFunc(f.successors, func(s Successor) bool { return s.Member == m })
}

// Address prepares a message for the hop to s. It keeps its number, and the epoch under which it was sent.
func (s Successor) Address(d *protocol.Deliver) {
	d.Hops++
	d.Origin, d.Epoch = d.SentUnder(), s.Epoch
}

// Overtaken reports whether an owner must refuse a message. No last numbers are known from before the last grant
// without a handoff, such as a failover. chain follows the epoch of the owner before that grant. If the message was
// sent to that owner, later ones went to owners in the chain. If it is older, an owner in between may have started
// later ones.
func Overtaken(d *protocol.Deliver, chain sharding.Epoch) bool { return d.SentUnder()+1 < chain }
