package dataplane

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/queue"
	"github.com/droverhq/drover/internal/base/tracing"
	"github.com/droverhq/drover/internal/entity/region"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Request is one ask of a batch.
type Request struct {
	Entity  string
	Payload []byte
	Command protocol.Command
	Trace   tracing.Context
}

// Deliver takes the result of the request with an index. It runs on any goroutine, and must not block. If the request
// has failed, failure returns the error that Ask would; it may block, so Deliver must not call it. payload is then
// only what failure keeps in memory.
type Deliver = func(index int, payload []byte, failure func() error)

// batch receives the replies to the asks of AskBatch.
type batch struct {
	s       *shell
	began   sharding.Instant
	timeout time.Duration
	shards  []sharding.ShardID // by index
	spans   []tracing.Span     // by index; nil if no request has a trace
	deliver Deliver
}

// AskBatch sends requests in order, and returns without waiting for their replies. It needs no goroutine or timer:
// deliver is called at most once for each request, and the caller calls abandon when it stops waiting, after timeout
// at the latest. That withdraws the requests that have not started. A call of deliver that has already begun may
// outlast abandon. After an error nothing was sent.
func (p *Plane) AskBatch(
	t sharding.TypeName, requests []Request, timeout time.Duration, deliver Deliver,
) (abandon func(), err error) {
	s, err := p.hostedRegion(t)
	if err != nil {
		return nil, err
	}
	b := &batch{s: s, began: p.cfg.Now(), shards: make([]sharding.ShardID, len(requests)), deliver: deliver}
	if slices.ContainsFunc(requests, func(r Request) bool { return r.Trace != "" }) {
		b.spans = make([]tracing.Span, len(requests))
	}
	asks, sent := make([]uint64, len(requests)), 0 // 0 for a request that is not sent
	deadline := p.deadline(b.began, timeout)
	b.timeout = deadline.Sub(b.began)
	var tag queue.Batch
	if len(requests) > 1 {
		tag = queue.NewBatch()
	}
	group := make([]region.Submitted, 0, min(len(requests), maxGroup))
	for i, r := range requests {
		err := checkMessage(r.Entity, r.Payload)
		if err == nil {
			err = s.shed(b.began, r.Entity, deadline, true)
		}
		if err := err; err != nil { // a copy, so that only a failure is moved to the heap
			deliver(i, nil, func() error { return err })
			continue
		}
		b.shards[i] = s.shardOf(r.Entity)
		var trace tracing.Context
		if r.Trace != "" {
			b.spans[i] = s.span(r.Trace, tracing.Ask, r.Entity)
			trace = b.spans[i].Context()
		}
		n := p.asks.BeginFor(b, i, tag)
		asks[i], sent = n, sent+1
		group = append(group, region.Submitted{
			Mode: protocol.Ask, Ask: n, Deadline: deadline, Command: r.Command, Entity: r.Entity, Payload: r.Payload,
			Trace: string(trace),
		})
		if len(group) == cap(group) {
			s.submitAsks(group)
			group = group[:0]
		}
	}
	s.submitAsks(group)
	p.counts.Asks.Add(uint64(sent))
	return func() {
		for i, n := range slices.Backward(asks) { // so that an entity does not skip one ask and start the next
			waited := s.abandon(n, b.shards[i], deadline)
			if waited {
				s.observe(b.began, nil, false)
			}
		}
		for _, span := range b.spans {
			p.endSpan(span, context.DeadlineExceeded) // without effect on those that have ended
		}
	}, nil
}

// submitAsks hands asks to the region together, so that their entities are woken once.
func (s *shell) submitAsks(asks []region.Submitted) {
	if !s.inbox.Enter() {
		for i := range asks {
			if item := (regionItem{submit: asks[i]}); !s.inbox.PutWait(item, len(asks[i].Payload)) {
				s.drop(&item)
			}
		}
		return
	}
	defer s.leave()
	now := s.p.cfg.Now()
	s.hold()
	for i := range asks {
		s.do(s.region.Submit(now, &asks[i], s.out[:0]))
	}
	s.release()
}

var errStoppedUnanswered = fmt.Errorf(
	"the node stopped before the reply came, the outcome is unknown: %w", context.Canceled,
)

// Receive implements queue.Receiver.
func (b *batch) Receive(index int, r protocol.Reply, ok bool) {
	b.s.observe(b.began, &r, ok)
	if b.spans != nil && b.spans[index].Recording() {
		b.s.p.endSpan(b.spans[index], b.s.p.spanError(r, ok))
	}
	switch {
	case !ok:
		b.deliver(index, nil, func() error { return errStoppedUnanswered })
	case r.Status == protocol.StatusOK:
		b.deliver(index, r.Payload, nil)
	default:
		failed := r // so that only a failure is moved to the heap
		b.deliver(index, r.Payload, func() error {
			_, err := b.s.p.outcome(b.s.typ, b.shards[index], failed)
			b.s.noteRefusal(b.shards[index], b.timeout, &failed, err)
			return err
		})
	}
}
