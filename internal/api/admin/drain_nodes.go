package admin

import (
	"context"
	"slices"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/sharding"
)

type drains struct {
	Nodes   []sharding.NodeID `cbor:"0,keyasint"`
	Persist bool              `cbor:"1,keyasint,omitempty"`
}

// drainNodes begins the drains of several nodes together, so that none of them gets a replica from another.
func (a *operationAPI) drainNodes(ctx context.Context, r spec.DrainNodesRequest) error {
	return a.submit(ctx, operation{Op: opDrainNodes, Drains: new(drains(r))})
}

// executeDrains is the leader's part of drainNodes.
func (a *operationAPI) executeDrains(ctx context.Context, d *drains) error {
	nodes := slices.Compact(slices.Sorted(slices.Values(d.Nodes)))
	var requests []coordinator.Request
	for _, node := range nodes {
		requests = append(requests, coordinator.DrainNode{Node: node, On: true, Persist: d.Persist})
	}
	err := a.raft.CommitAll(ctx, requests, func(s *metadata.State) error {
		r := s.CheckDrains(nodes)
		return control.ErrorOf(coordinator.Answer{Code: r.Code, Err: r.Detail})
	})
	if err != nil {
		return err
	}
	for _, node := range nodes {
		a.logDone(operation{Op: opDrain, Node: node, On: true})
	}
	return nil
}
