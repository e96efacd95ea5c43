package machine

import (
	"bytes"
	"errors"

	"github.com/droverhq/drover/durable/internal/delivery"
	"github.com/droverhq/drover/durable/internal/evolve"
	"github.com/droverhq/drover/durable/internal/idempotency"
	"github.com/droverhq/drover/durable/internal/rows"
	"github.com/droverhq/drover/durable/internal/wire"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// Handle implements sharding.Keeper.
func (e *entity) Handle(in sharding.Incoming) sharding.Outcome { return e.handle(&in, nil) }

// handle turns one input into one journal record. w is nil unless the runtime offers further messages for a batch.
func (e *entity) handle(in *sharding.Incoming, w *waiting) sharding.Outcome {
	var out rows.Output
	before := e.begin(in)
	e.dispatch(in, w, &before, &out)
	if e.damage == nil {
		e.finish(in, &before, &out)
	}
	if out.HistoryLoss != "" {
		e.kind.Warn(in.Context, e.now, out.HistoryLoss)
	}
	return out.Outcome
}

// begin advances the entity's clock, and returns what is stored before the input is handled.
func (e *entity) begin(in *sharding.Incoming) baseline {
	e.now = in.Now.UnixNano()
	e.meta.Now = max(e.meta.Now, e.now)
	if e.meta.Created == 0 {
		e.meta.Created = e.meta.Now
		e.deriveIdentity(in.Context)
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
func (e *entity) dispatch(in *sharding.Incoming, w *waiting, before *baseline, out *rows.Output) {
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
		e.handleCompletion(in, out)
	case what == inputTimer:
		e.handleTimer(in, before, out)
	default:
		e.handleCommands(what, in, w, out)
	}
}

// handleTimer removes what has expired, and runs one alarm or answer.
func (e *entity) handleTimer(in *sharding.Incoming, before *baseline, out *rows.Output) {
	e.records.Expire(e.host, e.meta.Now, e.kind.RetryFor, &e.meta, out)
	e.history.Expire(e.present(), out)
	folded := e.foldIfDue(out)
	if folded {
		before.deltaBase = nil
	}
	e.runDue(in, out)
}

// handleCommands handles a message with commands. A retry gets its stored reply even while the entity's service is
// down. Anything else runs after the alarms and answers that have waited for the service.
func (e *entity) handleCommands(what input, in *sharding.Incoming, w *waiting, out *rows.Output) {
	if what == inputRequest {
		client, seq := in.Context.Command()
		replied := e.records.Replay(e.host, client, seq, in.Payload, e.meta.Now, out)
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
		batched := e.client().receiveBatched(in, w, out)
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
// precedes writeDelta. The meta row comes last, because the other steps change it.
func (e *entity) finish(in *sharding.Incoming, before *baseline, out *rows.Output) {
	e.startReady(in, out)
	e.finishEntries(in.Payload == nil, out)
	e.reportChanges(before, in.Payload == nil, out)
	e.writeDelta(before.deltaBase, out)
	e.sweepLog(out)
	if len(out.Rows) > 0 {
		if e.remote != nil {
			e.markBatches(out)
		}
		if e.records.Exist() && e.meta.NextExpiry == 0 { // an older release wrote them
			e.meta.NextExpiry = e.meta.Now
		}
		out.Write(e.metaRow())
	}
}

// runDue runs one alarm or answer whose time has come.
func (e *entity) runDue(in *sharding.Incoming, out *rows.Output) {
	paused := e.client().pausing()
	if paused || e.reverting() != nil {
		return
	}
	if name, a := e.dueAlarm(e.now); a != nil {
		e.runAlarm(in, name, a, out)
	} else if s := e.outbox.NextAnswer(e.now); s != nil {
		e.runAnswer(in, s, out)
	}
}

// execute runs the command of an ask or a tell that has no record. d is call.decision.
func (e *entity) execute(in *sharding.Incoming, d *decision, out *rows.Output) result {
	c := call{payload: in.Payload, decision: d}
	client, seq := in.Context.Command()
	if !client.IsZero() || seq != 0 {
		c.key, c.automatic = delivery.FormatKey(client, seq), seq >= keeper.AutomaticSeq
	}
	logAfter := e.meta.LastEvent
	r := e.run(in, c, out)
	r.replyTo(out)
	if c.key == "" || c.automatic && r.read {
		return r
	}
	if rec, final := idempotency.NewRecord(in.Payload, r.reply, r.err, r.committed); final {
		rec.LogAfter = logAfter
		if len(rec.Reply) >= rows.MinDeltaBytes {
			rec.EchoRequest(in.Payload)
		}
		chain := len(rec.Reply) >= rows.MinDeltaBytes
		e.records.Add(idempotency.Key(client, seq), &rec, e.kind.RetryFor, chain, &e.meta, out)
	}
	return r
}

// findRecord returns the idempotency record of a command id, or nil if there is none or it has expired.
func (e *entity) findRecord(client sharding.Incarnation, seq uint64) (*idempotency.Record, error) {
	return e.records.Find(e.host, idempotency.Key(client, seq), e.meta.Now)
}

func (r result) replyTo(out *rows.Output) {
	out.Reply = r.reply
	if r.err != nil {
		out.Reply, out.Err = nil, wire.ToEntityError(r.err)
		_, full := errors.AsType[*delivery.FullError](r.err)
		_, down := errors.AsType[*wire.UnavailableError](r.err)
		out.Unbegun = full || down
	}
}

// baseline is what an entity had stored before a call of Handle.
type baseline struct {
	state   []byte
	unknown bool // the row may have another state
	corrupt bool // the row could not be decoded, and is not of a newer version
	isNew   bool
	task    keeper.TaskState
	event   uint64

	deltaBase []byte // the state from which the record may write a delta; nil: it writes the state whole
}

func (e *entity) baseline() baseline {
	corrupt := e.stateErr != nil && !errors.Is(e.stateErr, evolve.ErrNewerVersion)
	b := baseline{
		state: e.image.Stored, unknown: e.rowDiffers, corrupt: corrupt, isNew: e.isNew(),
		task: e.collections.catalog.TaskState(), event: e.meta.LastEvent,
	}
	if e.damage.has(rows.KeyCatalog) {
		b.task = keeper.Reverting // it is unknown, and the deletion that follows leads to any but this
	}
	return b
}

// reportChanges precedes writeDelta. A timer may write the state's row without changing it.
func (e *entity) reportChanges(was *baseline, isTimer bool, out *rows.Output) {
	if len(out.Rows) == 0 {
		return
	}
	c := keeper.Changes{
		Logged: e.meta.LastEvent != was.event, Entries: out.Entries, OldCorrupt: was.corrupt,
		OldTask: was.task, Task: e.collections.catalog.TaskState(),
		Version: e.kind.States.Version, Release: e.kind.SchemaID,
		ByCode: out.ByRelease && was.task != keeper.Reverting,
	}
	if e.rowDiffers {
		c.Version = 0
	} else if e.remote != nil {
		c.Version, c.Release = e.serviceState().Version, out.Release
	}
	switch {
	case len(e.kind.Events) > 0:
		c.StateChanged = c.Logged || out.StateIndex > 0 || e.isNew() != was.isNew
	case out.StateIndex > 0:
		c.OldState, c.OldUnknown, c.State = was.state, was.unknown, keeper.StateIn(out.Rows[out.StateIndex-1].Value)
		c.StateChanged = !isTimer || was.unknown || !bytes.Equal(c.State, was.state)
	}
	e.host.Projector().Changed(c)
}

// checkIndexes refuses a state that an index cannot hold.
func (e *entity) checkIndexes(state []byte) error {
	if err := e.host.Projector().CheckState(e.image.Stored, state); err != nil {
		return wire.TooLarge("%s", err)
	}
	return nil
}
