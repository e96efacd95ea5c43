package entityadmin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/keeper"
	"github.com/droverhq/drover/sharding"
)

// An inspection is a message, so it waits for the entity's earlier messages. The owner can describe the mailbox
// without one. An inspection that is held up reports that description, instead of running into its timeout.

// busyAfter is how long an inspection waits behind other messages.
const busyAfter = 2 * time.Second

// Mailbox is the owner's description of an entity's mailbox. It is sent between nodes.
type Mailbox struct {
	Backlog int           `cbor:"0,keyasint,omitempty"` // messages that have not started
	Turn    time.Duration `cbor:"1,keyasint,omitempty"` // of the current turn so far; 0 if there is none
	Paused  bool          `cbor:"2,keyasint,omitempty"` // the entity waits for a lease or a split
}

// Inspect describes an entity. If earlier messages keep the request from starting, the error describes those.
func (a Admin) Inspect(ctx context.Context, k Key) (keeper.Report, error) {
	if m, err := a.Cluster.Mailbox(ctx, k); err == nil && m.Turn >= busyAfter {
		return keeper.Report{}, m.problem() // the request would only add to the backlog
	}
	asking, cancel := context.WithCancelCause(ctx)
	watched := make(chan struct{})
	go func() {
		defer close(watched)
		cancel(a.awaitBusy(asking, k))
	}()
	report, err := a.request(asking, k, keeper.Request{Op: keeper.Inspect}, requestTimeout)
	cancel(nil)
	<-watched
	if busy, ok := errors.AsType[*problem.Error](context.Cause(asking)); ok && err != nil {
		return report, busy
	}
	if errors.Is(err, sharding.ErrOverloaded) {
		if m, unknown := a.Cluster.Mailbox(ctx, k); unknown == nil && (m.Backlog > 0 || m.Turn > 0) {
			return report, m.problem()
		}
	}
	return report, err
}

// awaitBusy returns a problem once other messages hold up a request that is in the mailbox, or nil when ctx ends.
func (a Admin) awaitBusy(ctx context.Context, k Key) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(busyAfter):
		}
		// Without a backlog, the turn is the request's own. A pause ends by itself, or with an error of its own.
		m, err := a.Cluster.Mailbox(ctx, k)
		if err == nil && !m.Paused && (m.Backlog > 1 || m.Backlog == 1 && m.Turn > 0) {
			m.Backlog-- // the request
			return m.problem()
		}
	}
}

func (m Mailbox) problem() *problem.Error {
	p := &problem.Error{
		Kind:   problem.Unavailable,
		Detail: fmt.Sprintf("the entity is busy: it has a backlog of %d messages", m.Backlog),
		Hint:   "inspect it again later; drover cluster top shows whether the backlog shrinks",

		Overloaded: m.Backlog > 0,
		Mailbox:    &problem.Mailbox{Backlog: m.Backlog, TurnSeconds: m.Turn.Seconds()},
	}
	if m.Turn >= time.Millisecond {
		p.Detail += fmt.Sprintf(", and its current turn has been running for %s", m.Turn.Round(time.Millisecond))
	}
	if m.Turn >= busyAfter {
		p.Hint = "check the entity's service, or what its handler waits for; only a restart of the owner ends a " +
			"Go handler that hangs"
	}
	return p
}
