package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/droverhq/drover/sharding"
)

const (
	defaultTimeout = 30 * time.Second
	maxAttempt     = 5 * time.Minute // the longest ?timeout= that a node accepts
	// firstAttempt bounds the first attempt of a call that may be repeated, so that a node that hangs does not use up
	// the deadline. It doubles after each timeout, and after overload.
	firstAttempt = 5 * time.Second
	// minAttempt is the least time for a retry. With less, it would only turn "not done" into "unknown".
	minAttempt   = 50 * time.Millisecond
	maxRedirects = 5
	// repeatFor is how long after the start of an attempt with an unknown outcome a call may go on. A type that the map
	// calls durable keeps its keys for at least twice as long.
	repeatFor = 5 * time.Minute
	// automaticSeq marks the number of an automatic key, under which a read stores no record. It is
	// keeper.AutomaticSeq.
	automaticSeq = 0xffff << 48
)

// The values of ?mode=.
const (
	modeAsk   = "ask"
	modeTell  = "tell"
	modeStart = "start"
)

// message is what one call sends, in each of its attempts.
type message struct {
	typ     sharding.TypeName
	id      string
	mode    string
	payload []byte // begins with a sharding.Format; nil for modeStart
	key     string // UUID-NUMBER, or empty
	trace   trace

	mayRepeat bool // whether the current attempt is repeatable
}

func (m *message) check() error {
	if m.mode != modeStart && (len(m.payload) == 0 || sharding.Format(m.payload[0]) > sharding.FormatJSON) {
		return fmt.Errorf("%w: the payload begins with neither FormatCodec nor FormatJSON", sharding.ErrBadMessage)
	}
	return sharding.CheckEntityID(m.id)
}

// call is the state of send between attempts.
type call struct {
	*message
	pacer
	table    *table
	deadline time.Time
	patience time.Duration // of an attempt that may be repeated

	began   time.Time // of the latest attempt
	durable bool      // by the map at that time; a later one says nothing about the node that got the attempt

	forward bool     // a redirect or a failure has ended direct routing for this call
	next    *node    // where a redirect leads
	failed  *node    // of the latest failure
	visited []*node  // the nodes that have redirected
	unknown *failure // the latest attempt that may have been handled
}

// send makes attempts until one has a final result, or the time is up.
func (c *Client) send(ctx context.Context, m *message) ([]byte, error) {
	if err := m.check(); err != nil {
		return nil, err
	}
	m.trace = c.traceOf(ctx)
	started, deadline := time.Now(), deadlineOf(ctx)
	t, err := c.tableOf(ctx, m.typ, deadline)
	if err != nil {
		return nil, err
	}
	if m.mode == modeAsk && m.key == "" && c.autoKeys && t.durability.Load() != notDurable {
		m.key = c.keyPrefix + strconv.FormatUint(automaticSeq|c.lastKey.Add(1), 10)
	}
	s := call{message: m, table: t, deadline: deadline, patience: firstAttempt, forward: !c.routing}
	s.budget, s.started = t.budget, started
	for {
		n, direct := s.destination()
		if f := s.await(ctx, n, s.deadline); f != nil {
			return nil, s.errorOf(ctx, f)
		}
		s.begin()
		reply, f := n.attempt(ctx, m, direct, s.attemptDeadline())
		if f == nil {
			t.budget.recordSuccess()
			return reply, nil
		}
		if f.outcome == redirected && direct {
			s.follow(n, f.redirect)
			continue
		}
		if !s.mayRetry(f) || !s.retry(ctx, n, f, direct, s.deadline) {
			return nil, s.errorOf(ctx, f)
		}
		s.failed = n
		// A node holds a forwarded message until the shard has an owner again. An overloaded owner stays the owner.
		s.forward = s.forward || !f.overloaded
	}
}

func deadlineOf(ctx context.Context) time.Time {
	if deadline, ok := ctx.Deadline(); ok {
		return deadline
	}
	return time.Now().Add(defaultTimeout)
}

func (s *call) begin() {
	durability := s.table.durability.Load()
	s.began, s.durable = time.Now(), durability == durable
	s.mayRepeat = s.repeatable()
	if durability == durabilityUnknown {
		s.table.refresh()
	}
}

func (s *call) destination() (n *node, direct bool) {
	switch {
	case s.next != nil:
		n, s.next = s.next, nil
		return n, !s.forward
	case s.forward:
		if n = s.table.anyNode(s.id, s.retries); n == s.failed {
			n = s.table.anyNode(s.id, s.retries+1)
		}
		return n, false
	}
	return s.table.route(s.id)
}

// repeatable reports whether a second delivery is harmless. Entities that are not durable lose their keys in just those
// failures that make an outcome unknown.
func (s *call) repeatable() bool {
	return s.mode == modeStart || s.key != "" && s.durable
}

func (s *call) attemptDeadline() time.Time {
	limit := maxAttempt
	if s.repeatable() {
		limit = s.patience
	}
	// A last attempt that is much shorter than this one would be useless.
	if now := time.Now(); s.deadline.Sub(now) > min(limit+limit/2, maxAttempt) {
		return now.Add(limit)
	}
	return s.deadline
}

// follow chooses the next node after a redirect. If the redirect is outdated or leads nowhere, the node that sent it
// forwards the message.
func (s *call) follow(from *node, r *problem) {
	to := s.table.redirected(r)
	s.visited = append(s.visited, from)
	if to == nil || len(s.visited) > maxRedirects || slices.Contains(s.visited, to) || !to.isUp() {
		to, s.forward = from, true
	}
	s.next = to
}

func (s *call) mayRetry(f *failure) bool {
	if f.isFinal() {
		return false
	}
	if f.overloaded || f.timedOut {
		s.patience = min(2*s.patience, maxAttempt)
	}
	if !f.overloaded {
		s.table.refresh()
	}
	if f.outcome != unknown {
		return true
	}
	s.unknown = f
	if end := s.began.Add(repeatFor); s.mode != modeStart && end.Before(s.deadline) {
		s.deadline = end
	}
	return s.repeatable()
}

// errorOf returns the error of a call whose last attempt has ended in f. Only a recorded answer settles an
// earlier unknown outcome.
func (s *call) errorOf(ctx context.Context, f *failure) error {
	canceled := errors.Is(ctx.Err(), context.Canceled)
	switch {
	case f.isRecorded(), s.unknown == nil && (!canceled || f.isFinal()):
		return f.err
	case s.unknown == nil:
		return fmt.Errorf("%w: %w", f.err, context.Canceled)
	}
	cause, text := sharding.ErrGone, "the outcome is unknown: "+s.unknown.err.Error()
	if f != s.unknown {
		text += "; the last retry: " + strings.TrimSuffix(f.err.Error(), f.hint)
	}
	if canceled {
		cause = context.Canceled
	} else if f.timedOut {
		cause = context.DeadlineExceeded
	}
	return &callError{text: text, is: cause}
}
