package dataplane

import (
	"context"
	"fmt"
	"time"

	"github.com/droverhq/drover/internal/base/tracing"
	"github.com/droverhq/drover/internal/entity"
	"github.com/droverhq/drover/internal/entity/region"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Ask sends a payload to an entity and waits for the reply, as sharding.System says. command identifies a retry; it
// may be zero.
func (p *Plane) Ask(
	ctx context.Context, t sharding.TypeName, id string, payload []byte, command protocol.Command,
) ([]byte, error) {
	return p.ask(ctx, t, id, payload, protocol.Ask, command, "")
}

// Start places the entity's shard and starts the entity.
func (p *Plane) Start(ctx context.Context, t sharding.TypeName, id string) error {
	_, err := p.ask(ctx, t, id, nil, protocol.Start, protocol.Command{}, "")
	return err
}

func (p *Plane) ask(
	ctx context.Context, t sharding.TypeName, id string, payload []byte, mode protocol.Mode, command protocol.Command,
	waiting protocol.Chain,
) (_ []byte, err error) {
	s, err := p.route(t, id, payload)
	if err != nil {
		return nil, err
	}
	trace := p.cfg.Tracer.From(ctx)
	if trace != "" && !carriesSends(payload) {
		span := s.span(trace, tracing.Ask, id)
		defer func() { p.endSpan(span, err) }()
		trace = span.Context()
	}
	if err := ctx.Err(); err != nil { // before anything has been sent
		return nil, fmt.Errorf("not sent to %s: %w", t, err)
	}
	timeout := DefaultAskTimeout
	if at, has := ctx.Deadline(); has {
		timeout = time.Until(at)
	}
	now := p.cfg.Now()
	deadline, byCaller := p.deadline(now, timeout), entity.IsCaller(payload)
	if byCaller {
		if err := s.shed(now, id, deadline, true); err != nil {
			return nil, err
		}
	}
	p.counts.Asks.Add(1)
	w := p.newWaiter()
	n := p.asks.BeginOn(w.replied)
	m := region.Submitted{
		Mode:     mode,
		Ask:      n,
		Deadline: deadline,
		Command:  command,
		Waiting:  waiting,
		Trace:    string(trace),
		Entity:   id,
		Payload:  payload,
	}
	if !s.submit(now, &m) {
		p.asks.Forget(n)
		return nil, errStopping
	}
	r, open, err := w.await(ctx)
	s.observe(now, &r, open)
	switch {
	case err != nil:
		s.abandon(n, s.shardOf(id), deadline)
		return nil, fmt.Errorf("no reply from %s in time, the outcome is unknown: %w", t, err)
	case !open:
		return nil, errStoppedUnanswered
	}
	p.waiters.Put(w) // only here: in all other cases a reply may still come, or the channel is closed
	if r.Status == protocol.StatusOK {
		return r.Payload, nil
	}
	shard := s.shardOf(id)
	if _, err = p.outcome(t, shard, r); byCaller {
		s.noteRefusal(shard, deadline.Sub(now), &r, err)
	}
	return nil, err
}

// waiter is what an ask needs to wait for its reply. It is reused if the reply has come.
type waiter struct {
	replied chan protocol.Reply
	timer   *time.Timer // stopped while nobody waits
}

func (p *Plane) newWaiter() *waiter {
	if w, ok := p.waiters.Get().(*waiter); ok {
		return w
	}
	w := &waiter{replied: make(chan protocol.Reply, 1), timer: time.NewTimer(DefaultAskTimeout)}
	w.timer.Stop()
	return w
}

// await waits for a reply, for DefaultAskTimeout if ctx has no deadline.
func (w *waiter) await(ctx context.Context) (r protocol.Reply, open bool, err error) {
	var late <-chan time.Time
	if _, has := ctx.Deadline(); !has {
		w.timer.Reset(DefaultAskTimeout)
		defer w.timer.Stop()
		late = w.timer.C
	}
	select {
	case r, open = <-w.replied:
		return r, open, nil
	case <-ctx.Done():
		return r, false, ctx.Err()
	case <-late:
		return r, false, context.DeadlineExceeded
	}
}

// deadline returns the instant until which a message may wait to start. It is a little before the caller's timeout,
// so that the reply that the message has not started arrives in time. Otherwise the outcome would be unknown.
func (p *Plane) deadline(now sharding.Instant, timeout time.Duration) sharding.Instant {
	if p.isLeaderless(now) {
		timeout = min(timeout, leaderlessTimeout)
	}
	return now.Add(max(timeout-min(timeout/10, 250*time.Millisecond), 1))
}

func (p *Plane) isLeaderless(now sharding.Instant) bool {
	limit := p.leaderless.Load()
	return limit > 0 && now > sharding.Instant(limit)
}

// leaderlessTimeout is how long a message may be buffered once there has been no leader for longer than any election
// takes. A wait for a lease or an owner is then a wait for an operator. Messages that can be delivered are unaffected.
const leaderlessTimeout = 2 * time.Second

// Tell sends a payload to an entity and forgets it. command identifies a retry; it may be zero.
func (p *Plane) Tell(t sharding.TypeName, id string, payload []byte, command protocol.Command) error {
	return p.TellTraced(t, id, payload, command, "")
}

// TellTraced is Tell within a trace, which may be empty.
func (p *Plane) TellTraced(
	t sharding.TypeName, id string, payload []byte, command protocol.Command, trace tracing.Context,
) error {
	if p.refusesTells(t) {
		return fmt.Errorf("%w, and no other node could take a tell for %s", errStopping, t)
	}
	return p.tell(t, id, payload, command, trace)
}

// tell also takes the tells of entities, which cannot act on a refusal.
func (p *Plane) tell(
	t sharding.TypeName, id string, payload []byte, command protocol.Command, trace tracing.Context,
) error {
	s, err := p.route(t, id, payload)
	if err != nil {
		return err
	}
	if trace != "" {
		span := s.span(trace, tracing.Tell, id)
		defer p.endSpan(span, nil)
		trace = span.Context()
	}
	p.counts.Tells.Add(1)
	m := region.Submitted{
		Mode:    protocol.Tell,
		Command: command,
		Trace:   string(trace),
		Entity:  id,
		Payload: payload,
	}
	// A Tell waits as long as it takes, so the time at which the region last read the clock will do.
	if !s.submit(0, &m) {
		return errStopping
	}
	return nil
}

// submit hands a message to the region. It waits while too many wait there already, and returns false once the node is
// stopping.
func (s *shell) submit(now sharding.Instant, m *region.Submitted) bool {
	if !s.inbox.Enter() {
		return s.inbox.PutWait(regionItem{submit: *m}, len(m.Payload))
	}
	defer s.leave()
	s.do(s.region.Submit(now, m, s.out[:0]))
	return true
}

// route finds the region of a message. One that cannot be sent is refused even for a local shard, which may move.
func (p *Plane) route(t sharding.TypeName, id string, payload []byte) (*shell, error) {
	if err := checkMessage(id, payload); err != nil {
		return nil, err
	}
	return p.hostedRegion(t)
}

func checkMessage(id string, payload []byte) error {
	if err := sharding.CheckEntityID(id); err != nil {
		return err
	}
	if len(payload) > protocol.MaxPayload {
		return fmt.Errorf(
			"%w: it has %d bytes, at most %d are allowed", sharding.ErrBadMessage, len(payload), protocol.MaxPayload,
		)
	}
	return nil
}

// hostedRegion is region for a type that some member hosts.
func (p *Plane) hostedRegion(t sharding.TypeName) (*shell, error) {
	s, err := p.region(t)
	if err == nil && !s.hosts && !s.hosted() {
		err = fmt.Errorf("%w: %s", sharding.ErrNoType, t)
	}
	return s, err
}

// destination is where an ask was sent: the member, which is zero for this node, and the shard with its epoch.
type destination struct {
	to    sharding.Member
	typ   sharding.TypeName
	epoch sharding.Epoch
	shard sharding.ShardID

	resets uint32 // resets.count at that time
}

// transmit sends a frame. A message that cannot be sent ends here: an Ask in Unavailable, a Tell as a dead letter.
func (s *shell) transmit(c *region.Transmit) {
	if d, ok := c.Message.(*protocol.Deliver); ok && d.Mode != protocol.Tell {
		if d.Sender == s.p.cfg.Session.Self {
			w := destination{c.To, d.Type, d.Epoch, d.Shard, s.p.resets.count.Load()}
			s.p.asks.Note(d.Ask, w) // before the reply can come
		} else {
			s.p.resets.noteForwarded(c.To, d)
		}
		s.p.forwardWithdrawal(c.To, d)
	}
	if d, ok := c.Message.(*protocol.Deliver); ok && d.Trace != "" {
		s.p.forwarded(d.Trace, c.To)
	}
	var err error
	if s.frame, err = protocol.AppendFrameUnder(s.p.version(), s.frame[:0], c.Message); err == nil {
		err = s.send(c)
	}
	if cap(s.frame) > protocol.MaxPayload {
		s.frame = nil // too large to keep for each type
	}
	if err == nil {
		return
	}
	if r, ok := c.Message.(*protocol.Reply); ok {
		s.p.replyFailed(c.To, *r, err)
		return
	}
	s.p.counts.SendErrors.Add(1)
	if d, ok := c.Message.(*protocol.Deliver); ok {
		s.p.refuse(d, protocol.StatusUnavailable, err)
		return
	}
	s.p.cfg.Logger.Debug("a data frame could not be sent", "to", c.To, "kind", c.Message.FrameKind(), "error", err)
}
