package region

import (
	"cmp"
	"slices"
	"time"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// A handoff does not wait for long mailboxes. The runtime returns the messages that it has not begun, and the region
// forwards them ahead of its buffer.
//
// A sender's returned messages lie between others that were begun, but the next owner learns only one number for each
// sender. So they are renumbered: if n messages return and the last number accepted was L, they become L-n+1 to L, and
// the handoff reports L-n. The next owner then holds the sender's later messages until these have arrived.

// Returned is the event that precedes ShardStopped in a handoff. Messages were delivered to the shard under its own
// numbers, and were not begun. Those of one entity are in order. The region owns them from here on.
type Returned struct {
	Shard    sharding.ShardID
	Epoch    sharding.Epoch
	Messages []*protocol.Deliver
}

func (Returned) event() {}

// returnedTimeout bounds the wait of a returned ask that has no deadline.
const returnedTimeout = 30 * time.Second

func (r *Region) returned(ev Returned) {
	sh := r.shard(ev.Shard)
	if sh == nil {
		return
	}
	var front []waiting
	counts := map[sharding.Member]uint64{}
	for _, d := range ev.Messages {
		// One hop, so that no owner takes the new number for the sender's own word.
		d.Epoch, d.Origin, d.Hops = ev.Epoch, 0, 1
		w := waiting{d: d, from: r.cfg.Self, class: ev.Epoch, at: r.now}
		if d.Mode != protocol.Tell {
			d.Deadline = cmp.Or(d.Deadline, returnedTimeout.Milliseconds())
			w.until = r.now.Add(time.Duration(d.Deadline) * time.Millisecond)
		}
		switch {
		case sh.stage != stopping || sh.epoch != ev.Epoch:
			r.reject(sh, d, DeadOvertaken)
		case r.enter(sh, d.Sender, r.cfg.Self) == nil:
			r.reject(sh, d, DeadUnknownSender)
		case !r.takeRoom(sh, chargeOf(d), false): // the mailbox has admitted it, so the shares do not apply again
			r.reject(sh, d, DeadBufferFull)
		default:
			front = append(front, w)
			counts[d.Sender]++
		}
	}
	if len(front) == 0 {
		return
	}
	numbers := make(map[sharding.Member]uint64, len(counts))
	for m, n := range counts { // unordered: each sender has its own numbers
		s := sh.senders[m]
		s.last -= min(n, s.last) // the entry of a sender that is long gone may have been forgotten
		s.own = min(s.own, s.last)
		numbers[m] = s.last
	}
	for _, w := range front {
		numbers[w.d.Sender]++
		w.d.Seq = numbers[w.d.Sender]
	}
	sh.arrived = append(front, sh.arrived...)
	r.watch(sh, r.now)
}

// BufferedTells counts the tells that wait in this region for an owner, a connection or their turn.
func (r *Region) BufferedTells() (tells int) {
	count := func(list []waiting) {
		for _, w := range list {
			if w.d != nil && w.d.Mode == protocol.Tell {
				tells++
			}
		}
	}
	count(r.early.ahead)
	for i := range r.shards {
		sh := &r.shards[i]
		count(sh.arrived)
		count(sh.ahead)
		for _, s := range sh.senders { // unordered: only counts
			count(s.held)
		}
		for _, u := range sh.unsent {
			if u.m.Mode == protocol.Tell {
				tells++
			}
		}
	}
	return tells
}

// HasToForward reports whether messages wait here for the next owner of a shard, unless that waits for its state.
func (r *Region) HasToForward() bool {
	for i := range r.shards {
		sh := &r.shards[i]
		if sh.stage == idle && sh.home.State != protocol.Waiting &&
			slices.ContainsFunc(sh.arrived, func(w waiting) bool { return w.d != nil }) {
			return true
		}
	}
	return false
}
