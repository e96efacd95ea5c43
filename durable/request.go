package durable

import (
	"errors"
	"time"

	"github.com/droverhq/drover/internal/data/keeper"
	"github.com/droverhq/drover/sharding"
)

// This file runs asks and tells, at most once for each idempotency key.

// repeats answers a request whose key has a record, or cannot be looked up. It returns false for any other.
func (e *entity) repeats(in *sharding.Incoming, out *output) bool {
	client, seq := in.Context.Command()
	if client.IsZero() && seq == 0 {
		return false
	}
	first, err := e.findRecord(client, seq)
	if err == nil && first != nil && first.Link != nil {
		err = first.unlink(e.host)
	}
	if err != nil {
		out.Err, out.Unbegun = err, true
	} else if first != nil {
		out.Reply, out.Err = first.repeat(in.Payload)
	}
	return err != nil || first != nil
}

// execute runs the command of an ask or a tell that has no record.
func (e *entity) execute(in *sharding.Incoming, out *output) result {
	c := call{payload: in.Payload}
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
	if rec, final := recordOf(in.Payload, r); final {
		rec.Until, rec.LogAfter = after(e.meta.Now, e.kind.retryFor), logAfter
		key, chains := recordKey(client, seq), e.records.openChains()
		if len(rec.Reply) >= minDeltaBytes && e.host.Supports(keeper.Collections) {
			chains = rec.link(key, chains, e.kind.retryFor, out)
		}
		e.records.add(key, &rec, &e.meta, out)
		e.records.index.chains = chains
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

// RetryFor tells the node for how long clients can rely on a key.
func (e *entity) RetryFor() time.Duration { return e.kind.retryFor }
