package dataplane

import (
	"github.com/droverhq/drover/internal/base/tracing"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// span begins the span of a message to an entity.
func (s *shell) span(parent tracing.Context, op tracing.Op, id string) tracing.Span {
	span := s.p.cfg.Tracer.Start(parent, op, tracing.Subject{Type: s.typ, Entity: id})
	if span.Recording() {
		span.SetInt("drover.shard", int(s.shardOf(id)))
		s.p.spans.Store(span.Context(), span)
	}
	return span
}

// endSpan completes what span has begun.
func (p *Plane) endSpan(span tracing.Span, err error) {
	if span.Recording() {
		p.spans.Delete(span.Context())
		span.End(err)
	}
}

// forwarded notes the node that a message is sent to in its span.
func (p *Plane) forwarded(trace string, to sharding.Member) {
	if c := tracing.Context(trace); c.Sampled() {
		if span, ok := p.spans.Load(c); ok {
			span.(tracing.Span).Set("drover.forwarded_to", string(to.Node))
		}
	}
}

// carriesSends reports whether a payload is a batch of Sends, which have spans of their own.
func carriesSends(payload []byte) bool {
	return len(payload) > 0 && sharding.Format(payload[0]) == keeper.FormatBatch
}

// spanError is the outcome of a reply, as far as a span tells it. Unlike outcome, it never blocks.
func (p *Plane) spanError(r protocol.Reply, ok bool) error {
	switch {
	case !ok:
		return errStoppedUnanswered
	case r.Status == protocol.StatusUnavailable:
		return sharding.ErrUnavailable
	}
	_, err := p.outcome("", 0, r)
	return err
}
