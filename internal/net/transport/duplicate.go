package transport

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/droverhq/drover/sharding"
)

// duplicateTimeout is short, because a node that has moved waits this long if its former machine is gone.
const duplicateTimeout = 2 * time.Second

// sameNameError reports that an authenticated peer has this node's name.
type sameNameError struct {
	node    sharding.NodeID
	cluster sharding.Incarnation // the peer's
}

func (e *sameNameError) Error() string {
	return fmt.Sprintf("another process uses the name %q of this node: give each node a name of its own", e.node)
}

// HasDuplicateAt reports whether another process with this node's name and cluster ID listens at addr.
func (t *Transport) HasDuplicateAt(ctx context.Context, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, duplicateTimeout)
	defer cancel()
	self := t.identity().self
	err := t.Check(ctx, Target{Member: sharding.Member{Node: self.member.Node}, Addr: addr})
	other, ok := errors.AsType[*sameNameError](err)
	return ok && other.cluster == self.clusterID
}
