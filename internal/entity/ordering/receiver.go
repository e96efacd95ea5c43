package ordering

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Receiver has the windows of one shard on one node. They outlast an ownership, so that a former owner forwards nothing
// that it has started. [Quota.Window] adds them. The zero value is ready.
type Receiver struct {
	windows map[sharding.Member]*Window
	recent  *Window // the last one used, or nil

	holding  bool            // the source may still forward messages, so gaps are waited for
	source   sharding.Member // of the last handoff to this node
	since    sharding.Epoch  // of that handoff; a message sent under it or later has come straight here
	orphaned bool            // the last ownership here was followed by no owner
}

// Verdict says what an owner does with a message.
type Verdict uint8

// The verdicts.
const (
	Start Verdict = iota // start it, and call Receiver.Started
	Hold                 // pass it to Window.Hold: lower numbers may still arrive
	Late                 // drop it: it is a duplicate, or a higher number has started
)

// Judge returns the verdict on a sender's number n.
func (r *Receiver) Judge(w *Window, n uint64) Verdict {
	switch {
	case n <= w.last:
		return Late
	case w.parentLast > 0, r.awaitsGap(w, n):
		return Hold
	}
	return Start
}

func (r *Receiver) awaitsGap(w *Window, n uint64) bool { return r.holding && !w.direct && !w.isNext(n) }

// Started records that the owner of an epoch has started a message.
func (r *Receiver) Started(w *Window, d *protocol.Deliver, epoch sharding.Epoch) {
	if d.Seq > w.last+1 {
		w.skipTo(d.Seq)
	}
	w.last, w.heldSince = d.Seq, 0
	if d.Hops > 0 || d.Epoch < epoch {
		w.rerouted = d.Seq
	}
	if d.Hops > 0 {
		return
	}
	w.proven, w.direct = d.Seq, w.direct || d.Epoch >= r.since
	if len(w.settled) > 0 && d.Epoch >= epoch { // no notice can be true of higher numbers yet
		w.setSettled(nil)
	}
}

// Release removes and yields the held messages in order, each with its verdict, up to the first that is still Hold.
// The caller calls Started before it takes the next.
func (r *Receiver) Release(w *Window) iter.Seq2[Message, Verdict] {
	return func(yield func(Message, Verdict) bool) {
		for len(w.held) > 0 {
			m := w.held[0]
			verdict := r.Judge(w, m.Deliver.Seq)
			if verdict == Hold {
				w.heldSince = cmp.Or(w.heldSince, max(m.At, 1)) // 0 if this is the next gap
				return
			}
			w.held = slices.Delete(w.held, 0, 1)
			if !yield(m, verdict) {
				return
			}
		}
		w.held = nil
	}
}

// IsLate reports whether a message can be dropped before it is queued or forwarded. epoch is the last one owned here.
func (r *Receiver) IsLate(d *protocol.Deliver, epoch sharding.Epoch) bool {
	w := r.windows[d.Sender]
	return w != nil && d.Seq <= w.last && !w.isOverstated(d, epoch)
}

// IsOpen reports whether all of a sender's numbers above n may start at once.
func (r *Receiver) IsOpen(w *Window, n uint64) bool {
	return len(w.held) == 0 && w.parentLast == 0 && w.last <= n && (!r.holding || w.direct)
}

// Expects reports whether a number of a sender up to n may still start. queued says that the shard has a queue.
func (r *Receiver) Expects(sender sharding.Member, n uint64, queued bool) bool {
	w := r.windows[sender]
	if w == nil {
		w = &Window{}
	}
	return w.last < n && (queued || len(w.held) > 0 || r.awaitsGap(w, n+1))
}

// TakeOver begins an ownership with the last numbers of the former owner. forwards says that the source is alive.
func (r *Receiver) TakeOver(q *Quota, start *protocol.StartShard, forwards bool, now sharding.Instant) {
	source := start.Shard.Source
	for _, n := range start.Senders {
		w := q.Window(r, n.Sender, source, now)
		if w != nil {
			w.last = max(w.last, n.Seq)
		}
	}
	switch {
	case start.Handed && source == q.self: // its own handoff came back, so it waits for what it waited for before
	case start.Handed && forwards:
		r.holding, r.source, r.since = true, source, start.Shard.Epoch
	case r.orphaned:
		r.holding = false
	}
	r.orphaned = false
}

// Superseded records the end of an ownership, and whether the shard has no owner now.
func (r *Receiver) Superseded(orphaned bool) { r.orphaned = orphaned }

// Holding reports whether a message behind a gap would be held, because the source may still forward. None need be held
// now; [Receiver.Blocked] tells that.
func (r *Receiver) Holding() bool { return r.holding }

// Source returns the former owner of the last handoff to this node.
func (r *Receiver) Source() sharding.Member { return r.source }

// StopHolding ends the wait for all gaps: the source forwards no more, or the shard has another owner.
func (r *Receiver) StopHolding() { r.holding = false }

// Handover returns the last number of each sender, for the next owner.
func (r *Receiver) Handover() (numbers []protocol.SenderSeq) {
	for _, w := range r.Windows() {
		if w.last > 0 {
			numbers = append(numbers, protocol.SenderSeq{Sender: w.sender, Seq: w.last})
		}
	}
	return numbers
}

// TakeHeld removes and returns all held messages, to be forwarded before any others. Each records how long it was held,
// so that the timeout does not begin again at each owner.
func (r *Receiver) TakeHeld(now sharding.Instant) (held []Message) {
	for _, w := range r.Windows() {
		for _, m := range w.held {
			m.Deliver.Held = uint32(min(now.Sub(m.At)/time.Millisecond, 1<<31))
		}
		held = append(held, w.held...)
		w.held, w.heldSince, w.direct = nil, 0, false
	}
	return held
}

// Renumber undoes the start of messages that were taken back from their mailboxes. Their senders must have windows.
//
// Their numbers lie between those of messages that were handled, but a handover has only one number for each sender.
// So if n messages return and the last number was L, they become L-n+1 to L, and the last number becomes L-n. The next
// owner then holds the sender's later messages until these have arrived. Only the order for each entity is kept.
//
// The last number never falls below one that was skipped and may still arrive, because that would then start after
// higher ones. The messages for which this leaves no number are excess, and the caller refuses them.
func (r *Receiver) Renumber(returned []Message) (renumbered, excess []Message) {
	next := map[*Window]uint64{}
	renumbered = returned[:0]
	for _, m := range returned {
		w := r.windows[m.Deliver.Sender]
		if w.skipped > 0 && w.last <= w.skipped {
			excess = append(excess, m)
			continue
		}
		renumbered = append(renumbered, m)
		w.last -= min(1, w.last) // the window of a sender that is long gone may have been forgotten
		w.proven, next[w] = min(w.proven, w.last), w.last
	}
	for _, m := range renumbered {
		w := r.windows[m.Deliver.Sender]
		next[w]++
		m.Deliver.Seq = next[w]
	}
	return renumbered, excess
}

// TakeSettled removes and returns a window's settled numbers above its last, for a former owner to pass on. The
// unconfirmed ones are below the confirmed ones.
func (r *Receiver) TakeSettled(w *Window) (unconfirmed, confirmed []Range) {
	for _, s := range w.settled[w.obsolete():] {
		from := max(s.From, w.last+1)
		if from <= w.unconfirmed {
			unconfirmed = append(unconfirmed, Range{from, min(s.To, w.unconfirmed)})
		}
		if s.To > w.unconfirmed {
			confirmed = append(confirmed, Range{max(from, w.unconfirmed+1), s.To})
		}
	}
	w.setSettled(nil)
	if w.last == 0 && len(w.held) == 0 {
		r.delete(w)
	}
	return unconfirmed, confirmed
}

// HoldsAny reports whether a sender's message with one of these numbers is held.
func (r *Receiver) HoldsAny(sender sharding.Member, numbers Range) bool {
	w := r.Find(sender)
	return w != nil && slices.ContainsFunc(w.held, func(m Message) bool {
		return numbers.From <= m.Deliver.Seq && m.Deliver.Seq <= numbers.To
	})
}

// delete forgets a window, unless it is that of this node, to which the caller may keep a pointer.
func (r *Receiver) delete(w *Window) {
	if w.sender != w.quota.self {
		w.setSettled(nil)
		w.quota.refund(w)
		delete(r.windows, w.sender)
		r.recent = nil
	}
}

// Find returns a sender's window, or nil.
func (r *Receiver) Find(sender sharding.Member) *Window { return r.windows[sender] }

// Windows returns all windows, sorted by sender.
func (r *Receiver) Windows() []*Window { return r.sorted(0) }

// Blocked returns the windows that hold messages, sorted by sender.
func (r *Receiver) Blocked() []*Window { return r.sorted(1) }

func (r *Receiver) sorted(minHeld int) (windows []*Window) {
	for _, w := range r.windows { // unordered: sorted below
		if len(w.held) >= minHeld {
			windows = append(windows, w)
		}
	}
	slices.SortFunc(windows, func(a, b *Window) int { return protocol.CompareMembers(a.sender, b.sender) })
	return windows
}
