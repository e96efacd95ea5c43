package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// DrainType stops hosting one type on this node. Its shards and standbys move to other nodes with their state, and
// DrainType returns once none is left here. The node goes on routing messages for the type, and hosting its other
// types. The drain lasts until UndrainType or a restart; it continues if ctx ends first.
//
// It is refused before cluster version 6, if this node does not host the type, if no other node does, and if fewer
// hosts than min_replicas would remain. The error is ErrNoType for an unknown type, and ErrUnavailable if the node does
// not run or cannot reach a leader. It is safe to call again after any error.
func (n *Node) DrainType(ctx context.Context, t sharding.TypeName) error {
	return n.changeDrain(ctx, t, func(ctx context.Context) error {
		if err := n.admin.DrainType(ctx, "", t, true); err != nil {
			return err
		}
		return n.admin.AwaitDrained(ctx, t)
	})
}

// UndrainType cancels DrainType, and returns once that is recorded. The type's strategy then decides which shards move
// to this node.
func (n *Node) UndrainType(ctx context.Context, t sharding.TypeName) error {
	return n.changeDrain(ctx, t, func(ctx context.Context) error { return n.admin.DrainType(ctx, "", t, false) })
}

// changeDrain runs change for as long as the node does, and gives its error in the terms of the Go API.
func (n *Node) changeDrain(ctx context.Context, t sharding.TypeName, change func(context.Context) error) error {
	if _, err := n.serving(); err != nil {
		return err
	}
	running, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		select {
		case <-n.life.closing:
			cancel(fmt.Errorf("%w: the node has stopped", sharding.ErrUnavailable))
		case <-running.Done():
		}
	}()
	err := change(running)
	p, isProblem := errors.AsType[*problem.Error](err)
	switch {
	case err == nil:
		return nil
	case running.Err() != nil:
		err = context.Cause(running)
	case isProblem && p.Kind == problem.Unavailable:
		err = fmt.Errorf("%w: %s", sharding.ErrUnavailable, p.Detail)
	case isProblem && p.Kind == problem.UnknownType:
		err = sharding.ErrNoType
	}
	return fmt.Errorf("drain of %s: %w", t, err)
}
