package node

import (
	"context"

	"github.com/droverhq/drover/internal/entity/watch"
)

// openWatches lets this node's clients watch entities, and other nodes subscribe to the entities of this one.
func (n *Node) openWatches(_ context.Context, s *startup) error {
	s.watches = watch.New(n.data, n.calls, &n.mux)
	s.add("the watches of entities", func() error { s.watches.Close(); return nil })
	return nil
}
