package machine

import (
	"errors"
	"slices"

	"github.com/droverhq/drover/durable/internal/delivery"
	"github.com/droverhq/drover/durable/internal/program"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/collection"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/encoding/codec"
	"github.com/droverhq/drover/sharding"
)

// One call of a service runs the requests that wait for an entity, and their outcomes are written as one record.
//
//  1. The batch takes requests in order. It ends before the first one that needs no call, or repeats a key.
//  2. The service answers its first turns, and returns only the state after the last of them.
//  3. So the node must accept all of those outcomes or none. If it might refuse one, it discards the answer and runs
//     the first request alone.
//  4. A history needs the state before a deletion, so there a deletion shares no call with earlier changes.
//  5. It claims the requests that were answered, and handles each like a single one. The others stay in the mailbox.

// waiting is the requests behind the message that is being handled, and the replies to those that were handled too.
type waiting struct {
	following []keeper.Following
	claim     func(n int) bool
	replies   []keeper.Reply
}

// HandleBatch implements keeper.Batcher.
func (e *entity) HandleBatch(in sharding.Incoming, following []keeper.Following, claim func(n int) bool) (
	sharding.Outcome, []keeper.Reply,
) {
	w := waiting{following: following, claim: claim}
	out := e.handle(&in, &w)
	return out, w.replies
}

var errTaken = errors.New("the shard was taken from its node")

// requestBatch handles a request with those that follow it. It returns false if the request has to be handled alone.
func (sc serviceClient) requestBatch(in *sharding.Incoming, w *waiting, out *rows.Output) bool {
	if sc.remote == nil || w == nil || len(w.following) == 0 || sc.stateErr != nil || sc.outbox.Full(false) {
		return false
	}
	requests := append([]keeper.Following{{Context: in.Context, Payload: in.Payload}}, w.following...)
	turns := sc.plan(requests)
	if len(turns) < 2 {
		return false
	}
	spans := beginRequests(in, requests, turns) // those of turns that have to run again are never ended
	answer, err := sc.callShared(in.Context, turns)
	if err != nil {
		if spans != nil {
			wire.EndSpan(spans[0], err)
		}
		result{err: err}.replyTo(out)
		return true
	}
	decisions := decisionsOf(answer)
	if len(decisions) > 1 && !sc.acceptsAll(in.Context, decisions, out) {
		return false
	}
	claimed := w.claim(len(decisions) - 1)
	if !claimed {
		out.Err, out.Unbegun = errTaken, true
		return true
	}
	replies := make([]keeper.Reply, len(decisions))
	for i := range decisions {
		if spans != nil {
			decisions[i].span = spans[i]
		}
		one := *in
		one.Context, one.Payload = requests[i].Context, requests[i].Payload
		r := sc.execute(&one, &decisions[i], out)
		if len(decisions) > 1 && r.committed != decisions[i].outcome.Commits() {
			panic("durable: a turn of a batch was not accepted: " + wire.ErrorText(r.err)) // nothing has been written
		}
		replies[i] = keeper.Reply{Reply: out.Reply, Err: out.Err, NotStarted: out.Unbegun}
		out.Reply, out.Err, out.Unbegun = nil, nil, false
	}
	out.Reply, out.Err, out.Unbegun = replies[0].Reply, replies[0].Err, replies[0].NotStarted
	w.replies = replies[1:]
	return true
}

// callShared runs several turns in one call. An answer that ends with a deletion lacks the state before it. If the
// history needs that state, the turns before the deletion run again without it.
func (sc serviceClient) callShared(ctx sharding.Context, turns []contract.Turn) (*contract.Result, error) {
	for {
		answer, err := sc.callService(ctx, turns)
		if err != nil {
			return nil, err
		}
		last := len(answer.Turns) - 1
		commits := slices.ContainsFunc(answer.Turns[:last], func(o contract.Outcome) bool { return o.Commits() })
		if !answer.Turns[last].Delete || !commits || sc.retention() == 0 {
			return answer, nil
		}
		turns = turns[:last]
	}
}

// plan returns the turns of the first requests.
func (sc serviceClient) plan(requests []keeper.Following) []contract.Turn {
	turns, size := make([]contract.Turn, 0, min(len(requests), contract.MaxEntityTurns)), 0
	for i, r := range requests[:cap(turns)] {
		if !keeper.HasFormat(r.Payload, sharding.FormatJSON) && !keeper.HasFormat(r.Payload, sharding.FormatCodec) {
			break
		}
		var c call
		if client, seq := r.Context.Command(); !client.IsZero() || seq != 0 {
			c.key = delivery.FormatKey(client, seq)
			if slices.ContainsFunc(turns, func(t contract.Turn) bool { return t.Key == c.key }) {
				break
			}
			if i > 0 { // the first has been looked up
				if known, err := sc.findRecord(client, seq); known != nil || err != nil {
					break
				}
			}
		}
		name, message, err := wire.ParseCommand(r.Payload)
		if err != nil {
			break
		}
		t, err := sc.turnOf(name, message, c)
		size += t.Size()
		if err != nil || size > contract.CallBytes {
			break
		}
		turns = append(turns, t)
	}
	return turns
}

// acceptsAll reports whether commit is sure to accept each of the decisions. It overestimates their sizes.
func (sc serviceClient) acceptsAll(ctx sharding.Context, decisions []decision, out *rows.Output) bool {
	// A name can grow sixfold when it is escaped.
	perRow := len(ctx.ID()) + rowOverhead + 256
	w := &program.Work{Entity: ctx}
	alarms, alarmBytes := len(sc.alarms), sc.alarmBytes
	queued, other := 0, (len(out.Rows)+8)*perRow+out.Bytes+sc.host.Projector().Reserve()
	for i := range decisions {
		o := decisions[i].outcome
		// The rows of cancelled effects are not counted.
		if sc.checkDecision(w, &decisions[i]) != nil || len(o.Cancel) > 0 || !sc.indexesAccept(&decisions[i]) {
			return false
		}
		changes, err := sc.prepareEntries(decisions[i].writes)
		if err != nil || len(changes) > 0 && sc.image.Stored == nil && decisions[i].state.JSON == nil {
			return false
		}
		other += collection.RecordBytes(changes, ctx.ID())
		other += 4*perRow + len(o.Reply)
		if o.Refused != nil {
			other += len(o.Refused.Code) + len(o.Refused.Text)
		}
		other += len(o.Append)*perRow + program.AppendedBytes(o.Append)
		for name, a := range o.Alarms { // unordered: only counts
			other += perRow + len(name)
			if a != nil {
				alarms, alarmBytes = alarms+1, alarmBytes+len(wire.JSONCommand(name, nil))+len(a.Message)
			}
		}
		for _, s := range o.Sends {
			queued += perRow + len(s.Type) + len(s.ID) + 6*len(s.Command) + len(s.Message) + len(s.Then) +
				len(s.Context)
		}
		for _, f := range o.Effects {
			queued += perRow + 7*len(f.Name) + len(f.Message) + len(f.Then) + len(f.Context) + len(f.ID)
		}
	}
	return alarms <= contract.MaxAlarms && alarmBytes <= contract.MaxAlarmBytes &&
		queued+other+alarmBytes < keeper.MaxRecord/2 &&
		(queued == 0 || sc.outbox.Bytes+queued <= delivery.MaxOutboxBytes)
}

// indexesAccept predicts checkIndexes for the decision of a service.
func (sc serviceClient) indexesAccept(d *decision) bool {
	if d.state.JSON == nil || sc.host.Projector().Reserve() == 0 {
		return true
	}
	state, err := wire.EncodeValue(&d.state, codec.Stored)
	return err == nil && sc.checkIndexes(state) == nil
}

// Sends share a call of a service as requests do, with three more rules:
//
//  1. A call takes one batch from each sender. A batch and its retry would both look new.
//  2. Only Sends that have not been applied go into a call. The last batch may be cut short: its sender repeats the
//     rest.
//  3. A Send that fails blocks the later ones of its sender. If the service has run one of those, the answer is
//     discarded, and the first batch runs alone.

// receiveBatched handles a batch of Sends with those that follow it. It returns false if the batch has to be handled
// alone, one Send at a time.
func (sc serviceClient) receiveBatched(in *sharding.Incoming, w *waiting, out *rows.Output) bool {
	if sc.remote == nil || w == nil || sc.stateErr != nil || sc.outbox.Full(false) {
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
		out.Reply = delivery.Encode(delivery.Receipt{Failure: wire.ErrorText(err)})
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
		if delivery.Decode(m.Payload, &a.Batch) != nil || a.IsProbe() ||
			slices.ContainsFunc(arrivals, func(b *decidedBatch) bool { return b.From == a.From }) {
			break
		}
		err := a.ReadSender(sc.host)
		if err != nil {
			break
		}
		n, last := 0, a.Applied()
		for _, s := range a.Sends {
			if len(turns) >= most || s.Skip || s.Position.Compare(last) <= 0 {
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
		if n > 0 || whole { // an ack has no Sends, and must not cut the call short
			arrivals = append(arrivals, a)
		}
		if !whole {
			break
		}
	}
	return arrivals, turns
}

func (sc serviceClient) turnOfSend(from sharding.Incarnation, s delivery.Envelope) (contract.Turn, bool) {
	name, message, err := wire.ParseCommand(s.Payload)
	if err != nil || sc.kind.CheckCause(name, program.BySender) != nil {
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
		if len(a.Sends) > 0 {
			size += a.StoredBytes() // the sender's row is written again
		}
	}
	return size <= delivery.MaxBatchBytes/2
}
