package dataplane

import (
	"context"
	"sync/atomic"

	"github.com/droverhq/drover/internal/base/tracing"
	"github.com/droverhq/drover/internal/entity/durablehost"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// system sends what the entities of one type send.
type system struct {
	p    *Plane
	sent *sentCounts
}

// sentCounts counts messages by whether their receiver's shard is on the sender's node.
type sentCounts struct{ local, remote atomic.Uint64 }

// EntityMessages returns how many messages the entities of a type have sent to entities on this node, and on others.
func (p *Plane) EntityMessages(t sharding.TypeName) (local, remote uint64) {
	if s := p.shell(t); s != nil {
		return s.sent.local.Load(), s.sent.remote.Load()
	}
	return 0, 0
}

// count counts a message unless it has failed, and returns its error. An ask counts when it is answered, because its
// shard may have had no owner before.
func (s system) count(t sharding.TypeName, id string, err error) error {
	switch to := s.p.shell(t); {
	case err != nil || to == nil:
	case to.runtime != nil && to.runtime.Has(to.shardOf(id)):
		s.sent.local.Add(1)
	default:
		s.sent.remote.Add(1)
	}
	return err
}

func (s system) AskEntity(ctx context.Context, t sharding.TypeName, id string, payload []byte) ([]byte, error) {
	client, seq := sharding.CommandOf(ctx)
	command := protocol.Command{Client: client, Seq: seq}
	reply, err := s.p.ask(ctx, t, id, payload, protocol.Ask, command, durablehost.Waiting(ctx))
	return reply, s.count(t, id, err)
}

func (s system) TellEntity(t sharding.TypeName, id string, payload []byte) error {
	return s.count(t, id, s.p.tell(t, id, payload, protocol.Command{}, ""))
}

// TellTraced implements durablehost.TracedTeller.
func (s system) TellTraced(t sharding.Tell) error {
	return s.count(t.Type, t.ID, s.p.tell(t.Type, t.ID, t.Payload, protocol.Command{}, tracing.Received(t.Trace)))
}

func (s system) StartEntity(ctx context.Context, t sharding.TypeName, id string) error {
	_, err := s.p.ask(ctx, t, id, nil, protocol.Start, protocol.Command{}, durablehost.Waiting(ctx))
	return err
}
