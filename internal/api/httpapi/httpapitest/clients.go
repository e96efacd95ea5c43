package httpapitest

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/sharding"
)

// Routing implements httpapi.Entities. Without OnRouting there is one shard, which has no owner.
func (n *Node) Routing(t sharding.TypeName) (httpapi.Routing, error) {
	switch {
	case n.Err != nil:
		return httpapi.Routing{}, n.Err
	case !slices.Contains(n.types(), t):
		return httpapi.Routing{}, fmt.Errorf("%w: %s", sharding.ErrNoType, t)
	case n.OnRouting != nil:
		return n.OnRouting(), nil
	}
	return httpapi.Routing{Self: "a", Shards: 1}, nil
}

// Start implements httpapi.Entities.
func (n *Node) Start(_ context.Context, t sharding.TypeName, entity string) error {
	return n.note("start %s %s", t, entity)
}

// CheckScopes implements httpapi.Entities. It allows them.
func (n *Node) CheckScopes() error { return nil }

// SupportsReads implements httpapi.Entities. Every type does.
func (n *Node) SupportsReads(context.Context, sharding.TypeName) (bool, error) { return true, nil }

// Shed implements httpapi.Entities. It refuses nothing.
func (n *Node) Shed(sharding.TypeName, string, time.Duration) error { return nil }

// AskBatch implements httpapi.Entities. Each entity has a goroutine, which asks its messages in order.
func (n *Node) AskBatch(
	t sharding.TypeName, messages []httpapi.Message, _ time.Duration, deliver func(int, []byte, func() error),
) (abandon func(), err error) {
	if _, err := n.Routing(t); err != nil {
		return nil, err
	}
	byEntity := map[string][]int{}
	for i, m := range messages {
		byEntity[m.Entity] = append(byEntity[m.Entity], i)
	}
	ctx, cancel := context.WithCancel(context.Background())
	for _, indexes := range byEntity { // unordered: entities are independent
		go func() {
			for _, i := range indexes {
				m := messages[i]
				m.Type = t
				if reply, err := n.Ask(ctx, m); err != nil {
					deliver(i, nil, func() error { return err })
				} else {
					deliver(i, reply, nil)
				}
			}
		}()
	}
	return cancel, nil
}
