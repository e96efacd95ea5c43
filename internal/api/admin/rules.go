package admin

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/plan"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const callRules = "rules/1" // rulesQuery → spec.RulesView, in JSON; to the leader

// rulesQuery asks for the rules of all types, or for those that one type would have after a change.
type rulesQuery struct {
	Plan *protocol.SetRule `cbor:"0,keyasint,omitempty"`
}

// rulesAPI shows and changes the placement rules.
type rulesAPI struct {
	operations *operationAPI
	raft       *control.Server
	calls      *rpc.Client
}

func newRulesAPI(c Config, operations *operationAPI) *rulesAPI {
	a := &rulesAPI{operations: operations, raft: c.Raft, calls: c.Calls}
	c.Mux.Handle(callRules, rpc.Decoded(a.serveRules))
	return a
}

func (a *rulesAPI) register(s *httpapi.Server) {
	httpapi.Handle(s, spec.Rules, httpapi.NoRequest(a.Rules))
	httpapi.Handle(s, spec.SetRule, a.SetRule)
}

// Rules lists the rules of all types. A coordinator answers from its own copy of the log.
func (a *rulesAPI) Rules(ctx context.Context) (v spec.RulesView, err error) {
	if a.raft != nil {
		a.raft.ViewState(func(s *metadata.State) { v = rulesView(s) })
		return v, nil
	}
	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	return a.queryRules(ctx, rulesQuery{})
}

// SetRule changes a rule, and returns what has to move because of that.
func (a *rulesAPI) SetRule(ctx context.Context, r spec.SetRuleRequest) (spec.TypeRulesView, error) {
	selectors, err := plan.ParseRule(r.Rule, r.Value)
	if err != nil {
		return spec.TypeRulesView{}, err
	}
	change := &protocol.SetRule{Type: r.Type, Rule: r.Rule, Selectors: selectors, Force: r.Force}
	plan, err := a.queryRules(ctx, rulesQuery{Plan: change})
	if err != nil || len(plan.Types) == 0 {
		return spec.TypeRulesView{}, err
	}
	if !r.DryRun {
		err = a.operations.submit(ctx, operation{Op: opSetRule, Rule: change})
	}
	return plan.Types[0], err
}

func joinSelectors(selectors []string) string { return strings.Join(selectors, "; ") }

func (a *rulesAPI) queryRules(ctx context.Context, q rulesQuery) (v spec.RulesView, err error) {
	body, err := cbor.Marshal(q)
	if err == nil {
		body, err = a.calls.CallLeader(ctx, callRules, body, rpc.Read)
	}
	if err == nil {
		err = json.Unmarshal(body, &v)
	}
	return v, err
}

func (a *rulesAPI) serveRules(_ context.Context, _ transport.Peer, q rulesQuery) (_ []byte, err error) {
	if !a.raft.Leads() {
		return nil, rpc.ErrNotLeader
	}
	var v spec.RulesView
	err = rpc.ErrNotLeader // if the server has closed
	a.raft.ViewState(func(s *metadata.State) {
		if err = nil; q.Plan == nil {
			v = rulesView(s)
			return
		}
		status, r := s.PlanRule(q.Plan)
		planned := typeRulesView(s, q.Plan.Type, status)
		planned.UnmatchedNames = countUnmatchedNames(s.Type(q.Plan.Type), status.Hosts)
		if v.Types = append(v.Types, planned); r.Code != "" {
			err = control.ErrorOf(coordinator.Answer{Code: r.Code, Err: r.Detail})
		}
	})
	if err != nil {
		return nil, err
	}
	return json.Marshal(v)
}

// countUnmatchedNames counts the wanted names whose own rules permit none of some workers. t may be nil.
func countUnmatchedNames(t *metadata.Type, workers []sharding.NodeID) (count int) {
	if t == nil || len(t.Slots()) == 0 { // then no rule is at fault
		return 0
	}
	matched := make([]bool, len(t.Classes()))
	for class := range matched {
		matched[class] = slices.ContainsFunc(workers, func(w sharding.NodeID) bool {
			return t.Node(t.Newest(w)).InClass(class)
		})
	}
	for i := range uint32(len(t.Items())) {
		if t.Wanted(i) && !matched[t.ClassOf(i)] {
			count++
		}
	}
	return count
}

func rulesView(s *metadata.State) spec.RulesView {
	v := spec.RulesView{Types: []spec.TypeRulesView{}}
	for _, t := range s.Types() {
		r := typeRulesView(s, t, s.Rules(t))
		if r.Require != "" || r.ColocateWith != "" || r.KeySeparator != "" ||
			len(r.Prefer)+len(r.RequireDrift)+len(r.PreferDrift)+len(r.ColocateDrift) > 0 {
			v.Types = append(v.Types, r)
		}
		if pinned := s.Type(t).Pinned(); len(pinned) > 0 && !s.Type(t).Named() {
			pins := spec.PinsView{Type: t, Count: len(pinned)}
			for _, i := range pinned[:min(len(pinned), spec.MostPins)] {
				pins.Shards = append(pins.Shards, sharding.ShardID(i))
			}
			v.Pins = append(v.Pins, pins)
		}
	}
	return v
}

// Violations returns all that each forbidden node has of a type.
func Violations(status metadata.RulesStatus) []spec.ViolationView {
	views := []spec.ViolationView{}
	for _, v := range status.Violations {
		views = append(views, spec.ViolationView{
			Node: v.Node, Shards: v.Shards, Standbys: v.Standbys, Pins: v.Pins, Draining: v.Draining,
		})
	}
	for _, stale := range status.Stale {
		k := slices.IndexFunc(views, func(v spec.ViolationView) bool { return v.Node == stale.Node })
		if k < 0 {
			k, views = len(views), append(views, spec.ViolationView{Node: stale.Node})
		}
		views[k].Stale = stale.Replicas
	}
	return views
}

func typeRulesView(s *metadata.State, t sharding.TypeName, status metadata.RulesStatus) spec.TypeRulesView {
	v := spec.TypeRulesView{
		Type: t, Require: status.Require, Prefer: append([]string{}, status.Prefer...),
		Hosts:     append([]sharding.NodeID{}, status.Hosts...),
		Preferred: append([]sharding.NodeID{}, status.Preferred...), Unpreferred: status.Unpreferred,
		Unmatched: status.Unmatched, InheritedRequire: status.InheritedRequire, BelowCount: status.BelowCount,
		Violations: Violations(status), Workers: workerTypeIn(s, t) != nil,

		KeySeparator: s.KeySeparator(t), ColocateWith: status.Colocation.Leading,
		ColocateInactive: status.Colocation.Inactive, Apart: status.Colocation.Apart,
		ApartShards: status.Colocation.ApartShards,
	}
	s.FiledRules(t, func(node sharding.NodeID, g *protocol.RegionInfo) {
		if g.Require != v.Require {
			v.RequireDrift = append(v.RequireDrift, spec.FiledView{Node: node, Value: g.Require})
		}
		if !slices.Equal(g.Prefer, v.Prefer) {
			v.PreferDrift = append(v.PreferDrift, spec.FiledView{Node: node, Value: joinSelectors(g.Prefer)})
		}
		if g.ColocateWith != v.ColocateWith {
			v.ColocateDrift = append(v.ColocateDrift, spec.FiledView{Node: node, Value: string(g.ColocateWith)})
		}
	})
	return v
}

// asSettings lists the rules as cluster-wide settings. It is empty without a leader.
func (a *rulesAPI) asSettings(ctx context.Context) []spec.SettingView {
	v, _ := a.Rules(ctx)
	var views []spec.SettingView
	for _, t := range v.Types {
		require, prefer := spec.RuleSetting(t.Type, protocol.RuleRequire), spec.RuleSetting(t.Type, protocol.RulePrefer)
		views = append(views,
			spec.SettingView{Name: require, Value: t.Require, Drift: t.RequireDrift},
			spec.SettingView{Name: prefer, Value: joinSelectors(t.Prefer), Drift: t.PreferDrift},
			spec.SettingView{
				Name: spec.RuleSetting(t.Type, protocol.RuleColocate), Value: string(t.ColocateWith),
				Drift: t.ColocateDrift,
			})
	}
	return slices.DeleteFunc(views, func(s spec.SettingView) bool { return s.Value == "" && len(s.Drift) == 0 })
}
