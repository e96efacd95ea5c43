package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/datamodel/contract"
	"github.com/droverhq/drover/sharding"
)

const (
	callReads    = "reads/1" // sharding.TypeName → bool; to a host of the type
	readsTimeout = 2 * time.Second
)

// readableTypes returns the types whose entities package durable runs. Only those honour keeper.FormatRead.
func readableTypes(c Config) map[sharding.TypeName]bool {
	readable := map[sharding.TypeName]bool{}
	for _, t := range c.File.Types {
		durable := contract.IsKind(t.Entity)
		if kind, compiled := c.Kinds[t.Entity]; compiled && !durable {
			_, durable = kind.NewKeeper().(interface{ RetryFor() time.Duration })
		}
		readable[sharding.TypeName(t.Name)] = durable
	}
	return readable
}

// CheckScopes implements httpapi.Entities.
func (a *entityAPI) CheckScopes() error {
	if a.cluster.session.Authority().Active == 0 {
		return &problem.Error{Kind: problem.Unavailable, Detail: "this node has not joined its cluster yet"}
	}
	return nil
}

// SupportsReads implements httpapi.Entities. A node that does not host the type asks one that does.
func (a *entityAPI) SupportsReads(ctx context.Context, t sharding.TypeName) (bool, error) {
	if a.readable[t] {
		return true, nil
	}
	hosts, _ := a.cluster.Hosts(t)
	_, err := a.entities.Routes(t)
	if err != nil || slices.Contains(hosts, a.cluster.self) {
		return false, err
	}
	err = errors.New("there is none")
	for _, host := range hosts {
		var supported bool
		asking, cancel := context.WithTimeout(ctx, readsTimeout)
		err = a.cluster.calls.Query(asking, host, callReads, t, &supported)
		cancel()
		if err == nil {
			return supported, nil
		}
	}
	return false, &problem.Error{
		Kind: problem.Unavailable, Detail: fmt.Sprintf("no node that hosts type %s answers: %v", t, err),
	}
}
