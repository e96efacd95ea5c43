package node

import (
	"context"
	"fmt"

	"github.com/droverhq/drover/internal/entity/dataplane"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A node is a sharding.ShardSystem: Go programs send through it, with sharding.RegionOf, ShardRefOf and
// ShardRefOfEntity.
var _ sharding.ShardSystem = (*Node)(nil)

var errNotRunning = fmt.Errorf("%w: the node does not run yet: wait for Options.Started", sharding.ErrUnavailable)

// running gives the data plane once the node runs; before that nothing can be sent.
func (n *Node) running() (*dataplane.Plane, error) {
	if !isClosed(n.life.ready) {
		return nil, errNotRunning
	}
	return n.data, nil
}

// serving gives the data plane to the program, until the node has ended.
func (n *Node) serving() (*dataplane.Plane, error) {
	if n.life.serving.Load() {
		return n.data, nil
	}
	select {
	case <-n.life.closing:
		return nil, fmt.Errorf("%w: the node has stopped, and cannot run again: make another one with node.New",
			sharding.ErrUnavailable)
	default:
		return n.running()
	}
}

// AskEntity implements sharding.System.
func (n *Node) AskEntity(ctx context.Context, t sharding.TypeName, id string, payload []byte) ([]byte, error) {
	data, err := n.serving()
	if err != nil {
		return nil, err
	}
	client, seq := sharding.CommandOf(ctx)
	return data.Ask(n.tracer.Sample(ctx), t, id, payload, protocol.Command{Client: client, Seq: seq})
}

// TellEntity implements sharding.System.
func (n *Node) TellEntity(t sharding.TypeName, id string, payload []byte) error {
	data, err := n.serving()
	if err != nil {
		return err
	}
	return data.Tell(t, id, payload, protocol.Command{})
}

// StartEntity implements sharding.System.
func (n *Node) StartEntity(ctx context.Context, t sharding.TypeName, id string) error {
	data, err := n.serving()
	if err != nil {
		return err
	}
	return data.Start(ctx, t, id)
}

// NumShards implements sharding.ShardSystem.
func (n *Node) NumShards(t sharding.TypeName) (uint32, error) {
	data, err := n.serving()
	if err != nil {
		return 0, err
	}
	return data.NumShards(t)
}

// KeySeparator implements sharding.KeyedSystem.
func (n *Node) KeySeparator(t sharding.TypeName) (string, error) {
	data, err := n.serving()
	if err != nil {
		return "", err
	}
	return data.KeySeparator(t)
}

// WakeShard implements sharding.ShardSystem.
func (n *Node) WakeShard(t sharding.TypeName, s sharding.ShardID) error {
	data, err := n.serving()
	if err != nil {
		return err
	}
	return data.RequestOwner(t, s)
}

// Shards gives the shard map of a type as this node has it now. A shard that never had a home is not in it. Nothing is
// sent for it, and no other part of the node waits while it is made. Errors: ErrNoType, and ErrUnavailable from a node
// that has no map of the type yet, does not run yet, or has ended.
func (n *Node) Shards(t sharding.TypeName) (sharding.MapChange, error) {
	data, err := n.serving()
	if err != nil {
		return sharding.MapChange{}, err
	}
	m := data.Map(t)
	if m.NumShards > 0 {
		return m, nil
	}
	if _, ours := n.cfg.Type(string(t)); ours || m.Revision == (sharding.Revision{}) {
		return sharding.MapChange{}, fmt.Errorf("%w: this node has no shard map of %s yet: wait for WaitReady",
			sharding.ErrUnavailable, t)
	}
	return sharding.MapChange{}, fmt.Errorf("%w: %s", sharding.ErrNoType, t)
}

// ListShards returns the shards that Shards does, in ascending order, each with its number of live entities and a ref,
// like GET /cluster/shards. It asks every host of the type and takes at most a second; the shards of a host that does
// not reply are Stale. It starts no shard. The errors are those of Shards, and the context's.
func (n *Node) ListShards(ctx context.Context, t sharding.TypeName) ([]sharding.ShardStatus, error) {
	m, err := n.Shards(t)
	if err != nil {
		return nil, err
	}
	list := n.admin.ShardStatuses(ctx, m)
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	for i := range list {
		list[i].Ref, err = m.Ref(n, list[i].Shard)
		if err != nil {
			return nil, err
		}
	}
	return list, nil
}

// ShardMapChanged gives the shard map of a type: as it is now, and then each time this node has learned of a change.
// The channel is closed when ctx ends or the node stops, and at once before the node runs. Revisions are strictly
// increasing, across changes of leader too. A receiver that is slow misses revisions and gets the newest; nothing
// waits for it.
func (n *Node) ShardMapChanged(ctx context.Context, t sharding.TypeName) <-chan sharding.MapChange {
	data, err := n.serving()
	if err != nil {
		closed := make(chan sharding.MapChange)
		close(closed)
		return closed
	}
	return data.Watch(ctx, t)
}

// DeadLetter is a message that reached no entity. Its payload is not kept.
type DeadLetter = dataplane.DeadLetter

// DeadLetters gives the latest dead letters of this node, oldest first and at most 1 000, and how many there have been
// since the start.
func (n *Node) DeadLetters() (latest []DeadLetter, total uint64) {
	data, err := n.running()
	if err != nil {
		return nil, 0
	}
	return data.DeadLetters().List()
}

// ShardStats implements sharding.ShardSystem. It takes at most a second.
func (n *Node) ShardStats(ctx context.Context, t sharding.TypeName, s sharding.ShardID) (sharding.ShardStats, error) {
	if _, err := n.serving(); err != nil {
		return sharding.ShardStats{}, err
	}
	return n.admin.ShardStats(ctx, t, s)
}
