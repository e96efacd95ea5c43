package admin

import (
	"context"
	"time"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/internal/entity/dataplane"
	"github.com/droverhq/drover/sharding"
)

// minRetryFor is how long a type must keep its keys for the map to call it durable. Clients repeat a call for at
// most half of it, and a node holds a request for at most the other half.
const minRetryFor = 10 * time.Minute

// durableTypes says for each type whose kind this node knows whether clients may repeat its calls under their keys.
func durableTypes(c Config) map[sharding.TypeName]*bool {
	durable := map[sharding.TypeName]*bool{}
	for _, t := range c.File.Types {
		kind, compiled := c.Kinds[t.Entity]
		if compiled || contract.IsKind(t.Entity) {
			keeps := t.Service.RetryFor >= minRetryFor
			if compiled {
				keeper, ok := kind.NewKeeper().(interface{ RetryFor() time.Duration })
				keeps = ok && keeper.RetryFor() >= minRetryFor
			}
			durable[sharding.TypeName(t.Name)] = new(keeps && t.Persistence != config.PersistMemory)
		}
	}
	return durable
}

// Routing implements httpapi.Entities.
func (a *entityAPI) Routing(t sharding.TypeName) (httpapi.Routing, error) {
	r, err := a.entities.Routes(t)
	if err != nil {
		return httpapi.Routing{}, err
	}
	return httpapi.Routing{
		Self: a.cluster.self.Node, Shards: r.Shards, Pages: r.Records, HTTP: r.HTTP,
		Durable: a.durable[t], KeySeparator: r.KeySeparator,
		Workers: r.Workers, Named: r.Named, Addresses: r.Addresses, Revision: r.Revision, Outdated: r.Outdated,
	}, nil
}

// Start implements httpapi.Entities.
func (a *entityAPI) Start(ctx context.Context, t sharding.TypeName, entity string) error {
	return a.entities.Start(ctx, t, entity)
}

// AskBatch implements httpapi.Entities.
func (a *entityAPI) AskBatch(
	t sharding.TypeName, messages []httpapi.Message, timeout time.Duration, deliver dataplane.Deliver,
) (abandon func(), err error) {
	requests := make([]dataplane.Request, len(messages))
	ids := make([]string, len(messages)) // so that a late reply does not keep every payload in memory
	for i, m := range messages {
		ids[i] = m.Entity
		requests[i] = dataplane.Request{Entity: m.Entity, Payload: m.Payload, Command: m.Command, Trace: m.Trace}
	}
	return a.entities.AskBatch(t, requests, timeout, func(i int, payload []byte, failure func() error) {
		if failure == nil {
			deliver(i, payload, nil)
			return
		}
		m := httpapi.Message{Type: t, Entity: ids[i]}
		deliver(i, payload, func() error { return a.withHint(m, failure()) })
	})
}
