package delivery

import (
	"context"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/rows/rowstest"
	"github.com/droverhq/drover/sharding"
)

func TestFailingWorkLeavesItsTrace(t *testing.T) {
	var o Outbox
	s := &Item{Effect: "charge", Trace: "opaque"}
	o.add(s)
	o.Park(s, &Retry{Tries: tracedAttempts - 1}, &rows.Output{})
	assert.Equal(t, "opaque", s.Trace)
	o.Park(s, &Retry{Tries: tracedAttempts}, &rows.Output{})
	assert.Empty(t, s.Trace)
}

func TestTraceIsNotStored(t *testing.T) {
	assert.Equal(t, (&Item{Effect: "charge"}).Row(), (&Item{Effect: "charge", Trace: "opaque"}).Row())
}

func TestOutboxAlone(t *testing.T) {
	var store rowstest.Store
	for number, id := range []string{"a", "a", "b"} {
		store.Write((&Item{Number: uint64(number + 1), Type: "t", ID: id, Then: "done"}).Row())
	}
	load := func(generation uint64) (o Outbox) {
		for _, r := range store.From(rows.KeyOutbox) {
			require.NoError(t, o.Load(r, generation))
		}
		return o
	}
	o := load(1)
	first, other := o.Begin(0), o.Begin(0)
	assert.Equal(t, []*Item{o.Get(1), o.Get(3)}, []*Item{first, other})
	assert.Nil(t, o.Begin(0), "a receiver has one batch in flight")

	o.SetAnswer(other, Answer{})
	assert.Equal(t, 2, o.Unanswered())
	assert.Same(t, other, o.NextAnswer(0))
	store.Commit(func(out *rows.Output) {
		o.Discard(other, out)
		o.Park(first, &Retry{Tries: 1, Generation: 1}, out)
	})

	o = load(1)
	assert.Equal(t, 2, o.Len())
	assert.Nil(t, o.Begin(0), "the backoff is stored, and blocks the lane")
	assert.Same(t, o.Get(1), o.Begin(int64(firstBackoff)))
	o = load(2)
	assert.Same(t, o.Get(1), o.Begin(0), "it ends with the generation")
}

// wireTap records a batch instead of delivering it.
type wireTap struct {
	sharding.System
	batches [][]byte
}

func (w *wireTap) AskEntity(_ context.Context, _ sharding.TypeName, _ string, payload []byte) ([]byte, error) {
	w.batches = append(w.batches, payload)
	return nil, context.DeadlineExceeded
}

// flakyReceiver echoes Sends. At random, one fails, its record is full, or it crashes before the commit.
type flakyReceiver struct {
	rowstest.Store
	random  *rand.Rand
	applied []byte
}

func (r *flakyReceiver) receive(t *testing.T, payload []byte) ([]byte, error) {
	var in Inbound
	require.NoError(t, Decode(payload, &in.Batch))
	require.NoError(t, in.ReadSender(r))
	var staged []byte
	receipt, row := in.Receive(func(_ int, s Envelope) (Answer, error) {
		if r.random.IntN(8) == 0 {
			return Answer{}, assert.AnError
		}
		staged = append(staged, s.Payload...)
		return Answer{Reply: s.Payload}, nil
	}, func() bool { return r.random.IntN(4) == 0 })
	if r.random.IntN(5) == 0 {
		return nil, sharding.ErrUnavailable
	}
	r.applied = append(r.applied, staged...)
	if row.Key != nil {
		r.Write(row)
	}
	return receipt, nil
}

// Through lost, repeated and late batches, and restarts of both sides, each Send is applied and answered once, in
// order.
func TestSendsAreAppliedOnceInOrder(t *testing.T) {
	const sends = 50
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		to := flakyReceiver{random: random}
		var store rowstest.Store
		var tap wireTap
		var m rows.Meta
		var sent, answered []byte
		for step := uint64(1); len(answered) < sends; step++ {
			require.Less(t, step, uint64(1000), "seed %d", seed)
			var o Outbox
			for _, r := range store.From(rows.KeyOutbox) {
				require.NoError(t, o.Load(r, step))
			}
			for range min(1+random.IntN(3), sends-len(sent)) {
				s := &Item{Type: "t", ID: "a", Then: "done", Payload: []byte{byte(len(sent))}}
				sent = append(sent, s.Payload...)
				store.Commit(func(out *rows.Output) { o.Enqueue(s, sharding.Epoch(step/10), &m, out) })
			}
			start := o.Deliver(o.Begin(0), sharding.Incarnation{1}, &m, nil)
			ended := sharding.Ended{Number: start.Number}
			_, ended.Err = start.Do(t.Context(), &tap)
			to.receive(t, tap.batches[random.IntN(len(tap.batches))])
			if random.IntN(3) > 0 {
				ended.Reply, ended.Err = to.receive(t, tap.batches[len(tap.batches)-1])
			}
			if random.IntN(4) == 0 {
				continue // the sender crashes
			}
			store.Commit(func(out *rows.Output) {
				failed, _ := o.Acknowledge(&ended, func(s *Item, a Answer) {
					require.False(t, a.Lost, "seed %d", seed)
					answered = append(answered, a.Reply...)
					o.Discard(s, out)
				}, func(*Item, Position) {})
				if failed != nil {
					o.Park(failed, &Retry{Tries: 1, Generation: step}, out)
				}
			})
		}
		require.Equal(t, sent, to.applied, "seed %d", seed)
		require.Equal(t, sent, answered, "seed %d", seed)
	}
}
