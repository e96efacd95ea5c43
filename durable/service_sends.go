package durable

import (
	"slices"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/internal/service/contract"
	"github.com/droverhq/drover/sharding"
)

// Sends share a call of a service as requests do (service_batch.go), with three more rules:
//
//  1. A call takes one batch from each sender. A batch and its retry would both look new.
//  2. Only Sends that have not been applied go into a call. The last batch may be cut short: its sender repeats the
//     rest.
//  3. A Send that fails blocks the later ones of its sender. If the service has run one of those, the answer is
//     discarded, and the first batch runs alone.

// receiveTogether handles a batch of Sends with those that follow it. It returns false if the batch has to be handled
// alone, one Send at a time.
func (sc serviceClient) receiveTogether(in *sharding.Incoming, w *waiting, out *output) bool {
	if sc.remote == nil || w == nil || sc.stateErr != nil || sc.outbox.full(false) {
		return false
	}
	messages := append([]keeper.Following{{Context: in.Context, Payload: in.Payload}}, w.following...)
	arrivals, turns := sc.planSends(messages)
	if len(turns) < 2 {
		return false
	}
	spans := beginSends(in, arrivals, turns)
	answer, err := sc.callShared(in.Context, turns)
	if err != nil {
		out.Reply = framed(receipt{Failure: errorText(err)})
		return true
	}
	decisions := decisionsOf(answer)
	for i := 0; spans != nil && i < len(decisions); i++ {
		decisions[i].span = spans[i]
	}
	arrivals = assign(arrivals, decisions)
	if len(decisions) > 1 && !(keepOrder(arrivals) && sc.acceptsAll(in.Context, decisions, out)) {
		return false
	}
	claimed := w.claim(len(arrivals) - 1)
	if !claimed {
		out.Err, out.Unbegun = errTaken, true
		return true
	}
	replies := make([]keeper.Reply, len(arrivals))
	for i, a := range arrivals {
		one := *in
		one.Context, one.Payload, a.shared = messages[i].Context, messages[i].Payload, len(decisions) > 1
		replies[i].Reply = sc.applyBatch(&one, a, out)
	}
	out.Reply, w.replies = replies[0].Reply, replies[1:]
	return true
}

// planSends returns the first batches, cut to the Sends that go into one call, and their turns.
func (sc serviceClient) planSends(messages []keeper.Following) (arrivals []*decidedBatch, turns []contract.Turn) {
	most, size := sc.host.MaxTurns(), 0
	for _, m := range messages {
		a := &decidedBatch{}
		if unframe(m.Payload, &a.batch) != nil || a.isProbe() ||
			slices.ContainsFunc(arrivals, func(b *decidedBatch) bool { return b.From == a.From }) {
			break
		}
		err := a.readSender(sc.host)
		if err != nil {
			break
		}
		n, last := 0, a.applied()
		for _, s := range a.Sends {
			if len(turns) >= most || s.Skip || s.Position.compare(last) <= 0 {
				break
			}
			t, ok := sc.turnOfSend(a.From, s)
			size += t.Size()
			if !ok || size > contract.CallBytes {
				break
			}
			n, last, turns = n+1, s.Position, append(turns, t)
		}
		whole := n == len(a.Sends)
		a.Sends = a.Sends[:n]
		if n > 0 {
			arrivals = append(arrivals, a)
		}
		if !whole || n == 0 {
			break
		}
	}
	return arrivals, turns
}

func (sc serviceClient) turnOfSend(from sharding.Incarnation, s envelope) (contract.Turn, bool) {
	name, message, err := openCommand(s.Payload)
	if err != nil || sc.kind.allows(name, bySender) != nil {
		return contract.Turn{}, false
	}
	t, err := sc.turnOf(name, message, callOfSend(from, s))
	return t, err == nil
}

// assign gives each batch its decisions, and drops the Sends that the service has not answered.
func assign(arrivals []*decidedBatch, decisions []decision) []*decidedBatch {
	for i, a := range arrivals {
		if len(decisions) == 0 {
			return arrivals[:i]
		}
		n := min(len(a.Sends), len(decisions))
		a.Sends, a.decisions, decisions = a.Sends[:n], decisions[:n], decisions[n:]
	}
	return arrivals
}

// keepOrder reports whether each batch can be applied to its end: no Send but its last has failed, and its receipt has
// room for all answers.
func keepOrder(arrivals []*decidedBatch) bool {
	size := 0
	for _, a := range arrivals {
		for i := range a.decisions {
			o := a.decisions[i].outcome
			if (o.Bad != nil || o.Failed != nil) && i < len(a.decisions)-1 {
				return false
			}
			size += 64 + len(o.Reply)
			if o.Refused != nil {
				size += len(o.Refused.Code) + len(o.Refused.Text)
			}
		}
		size += a.storedBytes() // the sender's row is written again
	}
	return size <= batchBytes/2
}
