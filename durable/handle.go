package durable

import (
	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

// Handle implements sharding.Keeper.
func (e *entity) Handle(in sharding.Incoming) sharding.Outcome { return e.handle(&in, nil) }

// handle turns one input into one journal record. w is nil unless the runtime offers further messages for a batch.
func (e *entity) handle(in *sharding.Incoming, w *waiting) sharding.Outcome {
	var out output
	before := e.begin(in)
	e.dispatch(in, w, &before, &out)
	if e.damage == nil {
		e.finish(in, &before, &out)
	}
	return out.Outcome
}

// begin advances the entity's clock, and returns what is stored before the input is handled.
func (e *entity) begin(in *sharding.Incoming) baseline {
	e.now = in.Now.UnixNano()
	e.meta.Now = max(e.meta.Now, e.now)
	if e.meta.Born == 0 {
		e.meta.Born = e.meta.Now
		e.name(in.Context)
	}
	before := e.baseline()
	before.deltaBase = e.deltaBase(in.Payload)
	return before
}

// input says what a sharding.Incoming asks of an entity.
type input uint8

const (
	inputAdmin      input = iota // an operator's keeper.Request
	inputData                    // an operator's keeper.DataRequest
	inputLogQuery                // a read of the log
	inputCompletion              // the end of an attempt at a Send or an effect
	inputTimer                   // a time that Due or Expires has returned
	inputSends                   // a batch of Sends from another entity
	inputRead                    // a command that must change nothing
	inputRequest                 // an ask or a tell
)

func classify(in *sharding.Incoming) input {
	switch {
	case keeper.HasFormat(in.Payload, keeper.FormatAdmin):
		return inputAdmin
	case keeper.IsData(in.Payload):
		return inputData
	case keeper.HasFormat(in.Payload, keeper.FormatLog):
		return inputLogQuery
	case in.Ended != nil:
		return inputCompletion
	case in.Payload == nil:
		return inputTimer
	case keeper.HasFormat(in.Payload, keeper.FormatBatch):
		return inputSends
	case keeper.HasFormat(in.Payload, keeper.FormatRead):
		return inputRead
	}
	return inputRequest
}

// dispatch passes an input to its code. Only an operator reaches a damaged entity, to inspect or delete it.
func (e *entity) dispatch(in *sharding.Incoming, w *waiting, before *baseline, out *output) {
	switch what := classify(in); {
	case what == inputAdmin:
		operator{e}.administer(in, out)
	case what == inputData:
		operator{e}.serveData(in, out)
	case e.damage != nil:
		out.Err = unreadable(in.Context, e.damage.err)
	case what == inputLogQuery:
		e.serveLog(in, out)
	case what == inputCompletion:
		e.ended(in, out)
	case what == inputTimer:
		e.handleTimer(in, before, out)
	default:
		e.handleCommands(what, in, w, out)
	}
}

// handleTimer removes what has expired, and runs one alarm or answer.
func (e *entity) handleTimer(in *sharding.Incoming, before *baseline, out *output) {
	e.records.expire(e.host, e.cutoff(), e.kind.retryFor, &e.meta, out)
	e.history.expire(e.present(), out)
	folded := e.foldIfDue(out)
	if folded {
		before.deltaBase = nil
	}
	e.runDue(in, out)
}

// handleCommands handles a message with commands. A retry gets its stored reply even while the entity's service is
// down. Anything else runs after the alarms and answers that have waited for the service.
func (e *entity) handleCommands(what input, in *sharding.Incoming, w *waiting, out *output) {
	if what == inputRequest {
		client, seq := in.Context.Command()
		replied := e.records.replay(e.host, client, seq, in.Payload, e.cutoff(), out)
		if replied {
			return
		}
	}
	err := e.client().catchUp(in, out)
	if err != nil {
		out.Err, out.Unbegun = err, true
		return
	}
	switch what {
	case inputRead:
		e.run(in, call{payload: in.Payload[1:], read: true}, out).replyTo(out)
	case inputSends:
		batched := e.client().receiveTogether(in, w, out)
		if !batched {
			e.receive(in, out)
		}
	default:
		batched := e.client().requestBatch(in, w, out)
		if !batched {
			e.execute(in, nil, out)
		}
	}
}

// finish starts the attempts that are ready, and completes the record. reportChanges needs the whole state, so it
// precedes shrinkState. The meta row comes last, because the other steps change it.
func (e *entity) finish(in *sharding.Incoming, before *baseline, out *output) {
	e.startReady(in, out)
	e.finishEntries(in.Payload == nil, out)
	e.reportChanges(before, in.Payload == nil, out)
	e.shrinkState(before.deltaBase, out)
	e.log.sweep(&e.meta, out)
	if len(out.Rows) > 0 {
		if e.remote != nil {
			e.markBatches(out)
		}
		if e.records.exist() && e.meta.Expire == 0 { // an older release wrote them
			e.meta.Expire = e.meta.Now
		}
		out.write(e.metaRow())
	}
	if e.restored != nil {
		e.restored.written(out.Rows)
	}
}

// runDue runs one alarm or answer whose time has come.
func (e *entity) runDue(in *sharding.Incoming, out *output) {
	paused := e.client().pausing()
	if paused || e.reverting() != nil {
		return
	}
	if name, a := e.dueAlarm(e.now); a != nil {
		e.ring(in, name, a, out)
	} else if s := e.outbox.nextAnswer(e.now); s != nil {
		e.takeAnswer(in, s, out)
	}
}
