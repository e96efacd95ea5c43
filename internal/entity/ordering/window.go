package ordering

import (
	"cmp"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Message is a numbered message or a notice that has arrived at a node. Either Deliver or Notice is nil.
type Message struct {
	Deliver *protocol.Deliver
	Notice  *protocol.SenderDone
	// Epoch is the one under which this node was taken for the owner, or the later one under which it has queued the
	// message as the owner. It selects the successor.
	Epoch    sharding.Epoch
	From     sharding.Member  // the peer that brought it
	At       sharding.Instant // when it arrived; if it is held, less the time for which former owners held it
	Deadline sharding.Instant // 0: none
}

// Window is what an owner knows of one sender's numbers for one shard.
type Window struct {
	sender  sharding.Member
	last    uint64  // the last number started, here or by former owners (I12)
	proven  uint64  // the last one started that came from the sender itself; above it, last is what others report
	settled []Range // numbers that will not arrive; ascending, and neither overlapping nor adjacent
	direct  bool    // nothing is expected by former routes any more, so a gap is a loss

	// These keep Receiver.Renumber from reopening a number that a former owner may still forward.
	rerouted    uint64 // the last number started that was sent to a former owner
	skipped     uint64 // the highest number that was passed over while it could still arrive; last stays at or above it
	unconfirmed uint64 // settled numbers up to this one may arrive after all; 0 if none is settled

	held      []Message        // by rising number
	heldSince sharding.Instant // when the wait for the first gap began, at former owners too; 0: there is none

	// parentLast is the sender's last number for the parent of a split, while the parent may still pass one on. Until
	// then it is not 0, and all messages are held.
	parentLast uint64

	quota    *Quota
	reporter sharding.Member // whose quota the window takes; zero if the sender is known
}

// Sender returns whose window it is.
func (w *Window) Sender() sharding.Member { return w.sender }

// Last returns the last number started.
func (w *Window) Last() uint64 { return w.last }

// Held returns the held messages, which the caller must not change.
func (w *Window) Held() []Message { return w.held }

// HeldSince returns the time from which the timeout of the hold counts.
func (w *Window) HeldSince() sharding.Instant { return w.heldSince }

// Settled returns the settled ranges, which the caller must not change. Some may be below Last.
func (w *Window) Settled() []Range { return w.settled }

// isOverstated reports whether a message proves last wrong. What a sender sends straight to an owner, under that
// owner's epoch, it has numbered after all that it sent to former owners. So a higher last number is forged.
func (w *Window) isOverstated(d *protocol.Deliver, epoch sharding.Epoch) bool {
	return d.Seq <= w.last && d.Hops == 0 && d.Epoch >= epoch && d.Seq > w.proven
}

// Correct lowers the last number if a message proves it wrong, and reports whether it did. Otherwise one forged number
// would silence a sender for good.
func (w *Window) Correct(d *protocol.Deliver, epoch sharding.Epoch) bool {
	if !w.isOverstated(d, epoch) {
		return false
	}
	w.last, w.skipped, w.direct = d.Seq-1, min(w.skipped, d.Seq-1), true
	return true
}

// isNext reports whether all numbers between last and n are settled.
func (w *Window) isNext(n uint64) bool {
	if n == w.last+1 {
		return true
	}
	i := w.obsolete()
	return i < len(w.settled) && w.settled[i].From <= w.last+1 && w.settled[i].To >= n-1
}

// obsolete counts the settled ranges that last has passed.
func (w *Window) obsolete() (n int) {
	for n < len(w.settled) && w.settled[n].To <= w.last {
		n++
	}
	return n
}

// Settle records that some numbers will not arrive. If that exceeds the quota, a hold for them ends by its timeout.
func (w *Window) Settle(numbers Range) {
	settled := slices.Delete(w.settled, 0, w.obsolete())
	if numbers.To > w.last {
		from, to := max(numbers.From, w.last+1), numbers.To
		i := 0
		for i < len(settled) && settled[i].To < from-1 {
			i++
		}
		j := i
		for ; j < len(settled) && settled[j].From-1 <= to; j++ {
			from, to = min(from, settled[j].From), max(to, settled[j].To)
		}
		if j > i || len(settled) < MaxRangesPerWindow && w.quota.ranges < MaxRanges {
			settled = slices.Replace(settled, i, j, Range{from, to})
		} else {
			w.quota.overflows++
		}
	}
	w.setSettled(settled)
}

// GiveUp is Settle for an unconfirmed notice, whose messages may still arrive.
func (w *Window) GiveUp(numbers Range) {
	w.unconfirmed = max(w.unconfirmed, numbers.To)
	w.Settle(numbers)
}

// skipTo records that n starts after a gap. Only a gap behind a rerouted message can be on a former route.
func (w *Window) skipTo(n uint64) {
	if w.last > 0 && w.last == w.rerouted && (w.unconfirmed > w.last || !w.isNext(n)) {
		w.skipped = n - 1
	}
}

func (w *Window) setSettled(settled []Range) {
	w.quota.ranges += len(settled) - len(w.settled)
	w.settled = settled
	if len(settled) == 0 {
		w.settled, w.unconfirmed = nil, 0
	}
}

// StopWaiting ends the wait for former routes: the sender or its stream to the source is gone, or the hold has timed
// out.
func (w *Window) StopWaiting() { w.direct = true }

// StartLocal records the start of a message of the owner's own node, while [Receiver.IsOpen] holds.
func (w *Window) StartLocal(n uint64) {
	if n > w.last+1 {
		w.skipTo(n)
	}
	w.last = n
}

func (w *Window) search(n uint64) (int, bool) {
	return slices.BinarySearchFunc(w.held, n, func(m Message, n uint64) int { return cmp.Compare(m.Deliver.Seq, n) })
}

// IsHeld reports whether a message with that number is held.
func (w *Window) IsHeld(n uint64) bool {
	_, found := w.search(n)
	return found
}

// Hold keeps a message whose number is not held yet.
func (w *Window) Hold(m Message, now sharding.Instant) {
	m.At = now.Add(-time.Duration(m.Deliver.Held) * time.Millisecond)
	if w.heldSince == 0 || m.At < w.heldSince {
		w.heldSince = max(m.At, 1)
	}
	i, _ := w.search(m.Deliver.Seq)
	w.held = slices.Insert(w.held, i, m)
}

// DeleteHeld removes the held messages for which del returns true. The timeout of the hold keeps running.
func (w *Window) DeleteHeld(del func(Message) bool) { w.held = slices.DeleteFunc(w.held, del) }

// ParentLast returns the number of the parent of a split for which the window waits, or 0.
func (w *Window) ParentLast() uint64 { return w.parentLast }

// AwaitParent holds all messages for the parent's number n, until it is called with 0.
func (w *Window) AwaitParent(n uint64) { w.parentLast = n }
