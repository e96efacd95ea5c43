package httpapitest

import (
	"context"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/sharding"
)

func (n *Node) registerPlans(s *httpapi.Server) {
	httpapi.Handle(s, spec.Plan, n.plan)
	httpapi.Handle(s, spec.PlanState, func(context.Context, spec.None) (spec.PlanStateView, error) {
		return spec.PlanStateView{State: []byte{0}}, n.Err
	})
	httpapi.Handle(s, spec.DrainNodes, httpapi.NoReply(func(_ context.Context, r spec.DrainNodesRequest) error {
		return n.note("drain %v persist=%t", r.Nodes, r.Persist)
	}))
}

// plan finds that the cluster is degraded without node a.
func (n *Node) plan(_ context.Context, r spec.PlanRequest) (spec.PlanView, error) {
	v := spec.PlanView{
		Verdict: spec.PlanSafe, Quorum: true, Voters: 3, VotersUp: 3,
		Types: []spec.PlanTypeView{{Type: "counter", Shards: 4}},
		Nodes: []spec.PlanNodeView{{Name: "a", Zone: "z1", Now: spec.PlanUsageView{Shards: 2}}},
	}
	names := strings.Join(slices.Concat(r.Lose, r.Drain, r.Leave), ",")
	if slices.Contains(strings.Split(names, ","), "a") {
		v.Verdict = spec.PlanDegraded
		v.Types[0].Recovered.UnderReplicated = spec.ShardList{Count: 1, First: []sharding.ShardID{3}}
		v.Findings = []spec.PlanFinding{{
			Kind: "replicas", Verdict: v.Verdict,
			Message: "1 shard of counter would be left with fewer than 2 replicas",
		}}
	}
	return v, n.Err
}
