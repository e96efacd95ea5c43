package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const drainPollInterval = 100 * time.Millisecond

// DrainType is Drain for one type. The node keeps hosting its other types.
func (a *operationAPI) DrainType(ctx context.Context, node sharding.NodeID, t sharding.TypeName, on bool) error {
	if node == "" && a.shardMap.IsWorkerType(t) { // a worker may have the name of this node
		return &problem.Error{
			Kind: problem.BadRequest, Detail: fmt.Sprintf("%s is a worker type, so no node has its shards", t),
			Hint: fmt.Sprintf("name the worker to drain: drover cluster workers %s lists them", t),
		}
	}
	return a.submit(ctx, operation{Op: opDrainType, Node: cmp.Or(node, a.self.Node), Type: t, On: on})
}

// typeDrains counts what a member still holds of each type that it drains.
func (a *memberAPI) typeDrains(who sharding.Member) (drains []spec.TypeDrainView) {
	members := a.peers.Registered()
	i := slices.IndexFunc(members, func(m protocol.MemberRecord) bool { return m.Member == who })
	if i < 0 {
		return nil
	}
	var standbys []sharding.NodeID
	for _, t := range members[i].DrainingTypes {
		v, names := spec.TypeDrainView{Type: t}, a.peers.Volumes()
		shards, _ := a.shardMap.Records(t)
		for s := range session.Allocated(shards) {
			if standbys = names.AppendStandbys(standbys[:0], s); s.Owner == who {
				v.Shards++
			} else if slices.Contains(standbys, who.Node) {
				v.Standbys++
			}
		}
		drains = append(drains, v)
	}
	return drains
}

// AwaitDrained follows DrainType. It returns once this node has no shard and no standby of the type.
func (a *memberAPI) AwaitDrained(ctx context.Context, t sharding.TypeName) error {
	tick := time.NewTicker(drainPollInterval)
	defer tick.Stop()
	shownBy := time.Now().Add(applyTimeout) // the shard map may show the drain a moment after the log
	for seen := false; ; {
		drains := a.typeDrains(a.self)
		i := slices.IndexFunc(drains, func(d spec.TypeDrainView) bool { return d.Type == t })
		switch {
		case i >= 0 && drains[i].Shards+drains[i].Standbys == 0:
			return nil
		case i < 0 && (seen || time.Now().After(shownBy)):
			return &problem.Error{Kind: problem.Conflict,
				Detail: "it ended early: it was canceled, or this node stopped or lost its lease"}
		}
		seen = i >= 0
		select {
		case <-tick.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
