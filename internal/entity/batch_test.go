package entity

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// together sends messages to one entity that its worker takes out of the mailbox at the same time: they have waited
// for the lease.
func (w *world) together(messages ...msg) (asks []uint64) {
	w.Start(1, 1)
	for _, m := range messages {
		asks = append(asks, w.send(1, 1, "a", m))
	}
	w.extend(1, 1, time.Hour)
	return asks
}

// answered says whether an ask has its reply.
func (w *world) answered(ask uint64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	_, has := w.replies[ask]
	return has
}

// Whatever a message makes of its entity, those that were taken out of the mailbox with it come after that, in order.
func TestMessagesTakenTogether(t *testing.T) {
	w := newWorld(t, sharding.Options[msg, int]{})
	asks := w.together(
		msg{Add: 1}, msg{Add: 1, Do: "later"}, msg{Add: 1}, msg{Add: 1, Do: "stop"}, msg{Add: 5},
		msg{Do: "panic"}, msg{Add: 7}, msg{Add: 1, Do: "stop"},
	)
	later := <-w.later
	assert.Equal(t, "1", w.value(t, asks[0]))
	assert.False(t, w.answered(asks[2]), "Later has not answered yet")
	later(99, nil)
	assert.Equal(t, "99", w.value(t, asks[1]))
	assert.Equal(t, "2", w.value(t, asks[2]))
	assert.Equal(t, "3", w.value(t, asks[3]))
	assert.Equal(t, "5", w.value(t, asks[4]), "the entity was made anew")
	assert.Equal(t, protocol.StatusFailed, w.reply(t, asks[5]).Status)
	assert.Equal(t, "7", w.value(t, asks[6]), "likewise")
	assert.Equal(t, "8", w.value(t, asks[7]))
	eventually(t, func() bool { return w.Live() == 0 })
	assert.EqualValues(t, 2, w.stops.Load(), "it goes on after a stop only where messages are left")
	assert.True(t, w.empty())
	assert.EqualValues(t, len(asks), w.Stats()[0].Begun)
}

// The lease is looked at before each message, also of those that were taken out of the mailbox while it held.
func TestALeaseThatEndsAmongMessagesTakenTogether(t *testing.T) {
	for name, end := range map[string]func(w *world){
		"lapses": func(w *world) { w.now.Add(int64(time.Hour)) },
		"is taken": func(w *world) {
			w.Suspend([]protocol.ShardEpoch{{Shard: 1, Epoch: 1}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, sharding.Options[msg, int]{})
			asks := w.together(msg{Add: 1, Do: "block"}, msg{Add: 1}, msg{Add: 1})
			eventually(t, w.receivedOne)
			end(w)
			close(w.gate)
			assert.Equal(t, "1", w.value(t, asks[0]))
			eventually(t, func() bool { return len(w.Running()) == 0 })
			assert.False(t, w.answered(asks[1]))
			last := w.send(1, 1, "a", msg{Add: 1})
			w.extend(1, 1, time.Hour)
			assert.Equal(t, "2", w.value(t, asks[1]))
			assert.Equal(t, "3", w.value(t, asks[2]))
			assert.Equal(t, "4", w.value(t, last))
		})
	}
}

// receivedOne reports whether exactly one message has reached its handler. Running also lists an entity that starts.
func (w *world) receivedOne() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.received) == 1
}

// Who waits behind a message that hangs hears at once that the shard was killed.
func TestKillAmongMessagesTakenTogether(t *testing.T) {
	w := newWorld(t, sharding.Options[msg, int]{})
	w.together(msg{Do: "block"}, msg{Add: 1}, msg{Add: 1})
	eventually(t, w.receivedOne)
	w.send(1, 1, "a", msg{Add: 1})
	w.Kill(1, 1)
	_, unbegun := w.snapshot()
	assert.Len(t, unbegun, 3)
	close(w.gate)
	eventually(t, func() bool { return len(w.Running()) == 0 && w.empty() })
	w.mu.Lock()
	defer w.mu.Unlock()
	assert.Len(t, w.received, 1)
	assert.Len(t, w.unbegun, 3, "each is given back once")
}

// Entities whose messages came together are woken together, each once, and not before all are there.
func TestMessagesThatComeTogetherWakeTogether(t *testing.T) {
	w := newWorld(t, sharding.Options[msg, int]{})
	w.start(1, 1)
	woken := func() uint64 { return w.cfg.Pool.workers.Stats().Submitted }
	w.Hold()
	var asks []uint64
	for _, id := range []string{"a", "b", "a", "c"} {
		asks = append(asks, w.send(1, 1, id, msg{Add: 1}))
	}
	assert.Zero(t, woken())
	w.Release()
	for i, want := range []string{"1", "1", "2", "1"} {
		assert.Equal(t, want, w.value(t, asks[i]))
	}
	assert.EqualValues(t, 3, woken())
	assert.Equal(t, "2", w.value(t, w.send(1, 1, "c", msg{Add: 1})), "from now on each wakes its own")
}
