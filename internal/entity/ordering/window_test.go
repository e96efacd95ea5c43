package ordering

import (
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

var self, source, sender = sharding.Member{Node: "b"}, sharding.Member{Node: "a"}, sharding.Member{Node: "s"}

// epoch is that of the owner under test, which follows the source.
const epoch = 2

// owner drives a window as a region does.
type owner struct {
	Receiver
	quota         *Quota
	window        *Window
	started, late []uint64
}

// newOwner returns an owner after a handoff that has reported the sender's last number.
func newOwner(last uint64) *owner {
	o := &owner{}
	o.quota = NewQuota(self, func(sharding.Member) bool { return true }, slices.Values([]*Receiver{&o.Receiver}))
	o.TakeOver(o.quota, &protocol.StartShard{
		Shard: protocol.ShardRecord{Epoch: epoch, Source: source}, Handed: true,
		Senders: []protocol.SenderSeq{{Sender: sender, Seq: last}},
	}, true, 1)
	o.window = o.Find(sender)
	return o
}

func message(n uint64, forwarded bool) Message {
	d := &protocol.Deliver{Sender: sender, Seq: n, Epoch: epoch}
	if forwarded {
		d.Hops = 1
	}
	return Message{Deliver: d}
}

func (o *owner) carryOut(m Message, verdict Verdict) {
	switch n := m.Deliver.Seq; {
	case verdict == Late, verdict == Hold && o.window.IsHeld(n):
		o.late = append(o.late, n)
	case verdict == Hold:
		o.window.Hold(m, 1)
	default:
		o.Started(o.window, m.Deliver, epoch)
		o.started = append(o.started, n)
	}
}

func (o *owner) arrive(m Message) {
	o.carryOut(m, o.Judge(o.window, m.Deliver.Seq))
	o.release()
}

func (o *owner) release() {
	for m, verdict := range o.Release(o.window) {
		o.carryOut(m, verdict)
	}
}

// obviousWindow keeps single numbers in sets.
type obviousWindow struct {
	last          uint64
	waits         bool
	settled       map[uint64]bool
	held          map[uint64]bool // whether each was forwarded
	started, late []uint64
}

func (w *obviousWindow) mustWait(n uint64) bool {
	for lower := w.last + 1; lower < n; lower++ {
		if w.waits && !w.settled[lower] {
			return true
		}
	}
	return false
}

func (w *obviousWindow) arrive(n uint64, forwarded bool) {
	_, duplicate := w.held[n]
	switch {
	case n <= w.last, duplicate:
		w.late = append(w.late, n)
	default:
		w.held[n] = forwarded
		w.release()
	}
}

func (w *obviousWindow) release() {
	for _, n := range slices.Sorted(maps.Keys(w.held)) {
		if w.mustWait(n) {
			return
		}
		w.last, w.waits, w.started = n, w.waits && w.held[n], append(w.started, n)
		delete(w.held, n)
	}
}

// Whatever arrives, in whatever order, a window starts, holds and drops the same numbers as the obvious one.
func TestWindowAgainstTheObviousOne(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		last := rapid.Uint64Range(0, 3).Draw(t, "last")
		o := newOwner(last)
		want := &obviousWindow{last: last, waits: true, settled: map[uint64]bool{}, held: map[uint64]bool{}}
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			n := max(want.last, 2) - 1 + rapid.Uint64Range(0, 12).Draw(t, "ahead")
			switch action := rapid.Uint64().Draw(t, "action") % 41; {
			case action == 40:
				o.StopHolding()
				want.waits = false
			case action == 39:
				o.window.StopWaiting()
				want.waits = false
			case action%2 == 0:
				forwarded := action != 38
				o.arrive(message(n, forwarded))
				want.arrive(n, forwarded)
			default:
				to := n + action%3
				o.window.Settle(Range{n, to})
				for ; n <= to; n++ {
					want.settled[n] = true
				}
			}
			o.release()
			want.release()
			require.Equal(t, want.started, o.started)
			require.Equal(t, want.late, o.late)
			require.Len(t, o.window.Held(), len(want.held))
			require.Len(t, o.window.Settled(), o.quota.Usage().Ranges)
		}
		require.Equal(t, want.last, o.window.Last())
	})
}

// The handoff of the package comment, in which the source refuses number 3.
func TestNoticeEndsAHold(t *testing.T) {
	var sequence Sequence
	sequence.Open(&protocol.ShardRecord{Owner: source, Epoch: 1}, Range{})
	for range 3 {
		sequence.Next()
	}
	sent, _ := sequence.Close()
	sequence.Open(&protocol.ShardRecord{Owner: self, Epoch: epoch}, Range{})
	_, owesNotice := sequence.Gap()
	assert.False(t, owesNotice, "the source relays it")

	o := newOwner(2)
	o.arrive(message(sequence.Next(), false))
	assert.Empty(t, o.started)
	o.window.Settle(sent)
	o.release()
	o.arrive(message(3, true))
	assert.Equal(t, []uint64{4}, o.started)
	assert.Equal(t, []uint64{3}, o.late)
}

// A failover and a handoff follow each other before the sender has a stream to the owner in between.
func TestUnannouncedFloorPassesToTheNextRoute(t *testing.T) {
	var sequence Sequence
	sequence.Open(&protocol.ShardRecord{Owner: sender, Epoch: 1, Chain: 1}, Range{})
	sequence.Next()
	sequence.Next()
	lost, _ := sequence.Close()
	sequence.Open(&protocol.ShardRecord{Owner: source, Epoch: 2, Chain: 2}, lost)
	sequence.Open(&protocol.ShardRecord{Owner: self, Epoch: 3, Chain: 2}, Range{})
	gap, _ := sequence.Gap()
	assert.Equal(t, Range{1, 2}, gap)
}
