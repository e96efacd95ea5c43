package httpapitest

import (
	"context"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/sharding"
)

func (n *Node) registerRules(s *httpapi.Server) {
	ruled := func(t sharding.TypeName) spec.TypeRulesView {
		return spec.TypeRulesView{
			Type: t, Require: "region=eu", Prefer: []string{"zone=fra"}, Hosts: []sharding.NodeID{"a", "b"},
			Preferred: []sharding.NodeID{"a"}, Unpreferred: 1,
			Violations: []spec.ViolationView{{Node: "c", Shards: 1, Standbys: 2, Pins: 1, Draining: true}},
		}
	}
	httpapi.Handle(s, spec.Rules, func(context.Context, spec.None) (spec.RulesView, error) {
		return spec.RulesView{Types: []spec.TypeRulesView{ruled("patient")}}, n.Err
	})
	httpapi.Handle(s, spec.SetRule, func(_ context.Context, r spec.SetRuleRequest) (spec.TypeRulesView, error) {
		if r.DryRun {
			return ruled(r.Type), n.Err
		}
		return ruled(r.Type), n.note("set-rule %s %s %q force=%t", r.Type, r.Rule, r.Value, r.Force)
	})
}
