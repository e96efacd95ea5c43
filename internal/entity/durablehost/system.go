package durablehost

import (
	"context"
	"fmt"
	"strings"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// turnSystem is the sharding.System of one turn.
type turnSystem struct {
	host    *Host
	message Message
	release func() // see Host.release
	waits   int    // see Workers.BeginBlocking
}

// newSystem returns the system of a turn. spans is nil if tracing is off.
func (h *Host) newSystem(m Message) (_ sharding.System, spans *tracingSystem) {
	s := turnSystem{host: h, message: m, release: h.release}
	if h.shard.Type.Tracer == nil {
		return new(s), nil
	}
	spans = &tracingSystem{turnSystem: s}
	return spans, spans
}

// AskEntity first waits until the entity's earlier turns are committed, since the message may reveal their state.
func (s *turnSystem) AskEntity(ctx context.Context, t sharding.TypeName, id string, payload []byte) ([]byte, error) {
	ctx, err := askContext(ctx, s.message, t, id)
	if err != nil {
		return nil, err
	}
	if s.release != nil { // the receiver may need the memory for its own load
		s.release()
	}
	shard := s.host.shard
	shard.Type.Workers.BeginBlocking(&s.waits)
	defer shard.Type.Workers.EndBlocking(&s.waits)
	if err := shard.Log.Wait(ctx, s.host.last); err != nil {
		return nil, err
	}
	return shard.Type.System.AskEntity(ctx, t, id, payload)
}

// TellEntity sends at once. Package durable does not use it for a turn's tells, which are part of the outcome.
func (s *turnSystem) TellEntity(t sharding.TypeName, id string, payload []byte) error {
	return s.host.shard.Type.System.TellEntity(t, id, payload)
}

// StartEntity waits until the entity has started.
func (s *turnSystem) StartEntity(ctx context.Context, t sharding.TypeName, id string) error {
	ctx, err := askContext(ctx, s.message, t, id)
	if err != nil {
		return err
	}
	own := s.host.shard.Type
	own.Workers.BeginBlocking(&s.waits)
	defer own.Workers.EndBlocking(&s.waits)
	return own.System.StartEntity(ctx, t, id)
}

// An entity handles nothing else while it asks, so a cycle of asks is a deadlock. Each ask from a turn therefore lists
// the entities that wait for its reply, and the sender checks that list first.

type waitingKey struct{}

// Waiting returns the entities that wait for the reply to an ask that an entity sends with this context.
func Waiting(ctx context.Context) protocol.Chain {
	c, _ := ctx.Value(waitingKey{}).(protocol.Chain)
	return c
}

// askContext returns the context of an ask from the turn of m, or an error if the receiver waits for that turn.
func askContext(ctx context.Context, m Message, t sharding.TypeName, id string) (context.Context, error) {
	c := m.Waiting().With(m.Type(), m.ID())
	var cycle strings.Builder
	for of, who := range c.All() {
		if cycle.Len() > 0 || of == t && who == id {
			fmt.Fprintf(&cycle, "%s/%s → ", of, who)
		}
	}
	if cycle.Len() > 0 {
		return nil, fmt.Errorf("%w: %s%s/%s is a cycle of asks, and each would wait for ever: "+
			"use Send for one of them", sharding.ErrUnavailable, cycle.String(), t, id)
	}
	return context.WithValue(ctx, waitingKey{}, c), nil
}
