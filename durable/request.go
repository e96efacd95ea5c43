package durable

import (
	"errors"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

// This file runs asks and tells, at most once for each idempotency key.

// execute runs the command of an ask or a tell that has no record. d is call.decision.
func (e *entity) execute(in *sharding.Incoming, d *decision, out *output) result {
	c := call{payload: in.Payload, decision: d}
	client, seq := in.Context.Command()
	if !client.IsZero() || seq != 0 {
		c.key, c.automatic = keyText(client, seq), seq >= keeper.AutomaticSeq
	}
	logAfter := max(e.nextPosition(), 1) - 1
	r := e.run(in, c, out)
	r.replyTo(out)
	if c.key == "" || c.automatic && r.read {
		return r
	}
	if rec, final := recordOf(in.Payload, r.reply, r.err, r.committed); final {
		rec.LogAfter = logAfter
		chain := len(rec.Reply) >= minDeltaBytes && e.host.Supports(keeper.Collections)
		e.records.add(recordKey(client, seq), &rec, e.kind.retryFor, chain, &e.meta, out)
	}
	return r
}

// findRecord returns the idempotency record of a command id, or nil if there is none or it has expired.
func (e *entity) findRecord(client sharding.Incarnation, seq uint64) (*record, error) {
	return e.records.find(e.host, recordKey(client, seq), e.cutoff())
}

func (r result) replyTo(out *output) {
	out.Reply = r.reply
	if r.err != nil {
		out.Reply, out.Err = nil, onTheWay(r.err)
		_, full := errors.AsType[*backpressure](r.err)
		_, down := errors.AsType[*unavailable](r.err)
		out.Unbegun = full || down
	}
}

// cutoff is the time up to which records have expired. Before cluster version 4 they also deduplicate Sends, whose
// sender may be down for longer than RetryFor. So time passes for them only while requests with keys arrive.
func (e *entity) cutoff() int64 {
	if e.usesBatches() {
		return e.meta.Now
	}
	return e.meta.Keyed
}
