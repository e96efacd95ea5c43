package admin

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/api/httpapi"
	planner "github.com/droverhq/drover/internal/api/plan"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/sharding"
)

const callReshard = "reshard/1" // reshardQuery → spec.ReshardView, in JSON; to the leader

const maxActiveSplits = 100

// reshardQuery asks for the state of a reshard and, with Plan, checks a request for one.
type reshardQuery struct {
	Type    sharding.TypeName `cbor:"0,keyasint"`
	Plan    bool              `cbor:"1,keyasint,omitempty"`
	Shards  uint32            `cbor:"2,keyasint,omitempty"`
	Restart bool              `cbor:"3,keyasint,omitempty"` // entities may lose their memory, or are known to keep it
}

type reshardAPI struct {
	cfg        *config.Config
	kinds      map[string]sharding.Kind
	operations *operationAPI
	raft       *control.Server
	calls      *rpc.Client
}

func newReshardAPI(c Config, operations *operationAPI) *reshardAPI {
	a := &reshardAPI{cfg: c.File, kinds: c.Kinds, operations: operations, raft: c.Raft, calls: c.Calls}
	c.Mux.Handle(callReshard, rpc.Decoded(a.serveReshard))
	return a
}

func (a *reshardAPI) register(s *httpapi.Server) {
	httpapi.Handle(s, spec.Reshard, a.reshard)
	httpapi.Handle(s, spec.ReshardStatus, a.status)
	httpapi.Handle(s, spec.PauseReshard, a.pause)
}

func (a *reshardAPI) status(ctx context.Context, r spec.ReshardTarget) (spec.ReshardView, error) {
	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout) // callers poll
	defer cancel()
	return a.query(ctx, reshardQuery{Type: r.Type})
}

func (a *reshardAPI) pause(ctx context.Context, r spec.ReshardTarget) (spec.ReshardView, error) {
	v, err := a.query(ctx, reshardQuery{Type: r.Type})
	if err != nil {
		return v, err
	}
	if v.Workers {
		return v, &problem.Error{
			Kind: problem.Conflict, Detail: fmt.Sprintf("%s is a worker type, whose reshard cannot be paused", r.Type),
			Hint: fmt.Sprintf("to cancel one, run drover cluster reshard %s --shards %d", r.Type, v.Shards),
		}
	}
	return a.submit(ctx, operation{Op: opPauseReshard, Type: r.Type})
}

// reshard has the leader name the goal first, so that a retry of the operation cannot double the shards once more.
func (a *reshardAPI) reshard(ctx context.Context, r spec.ReshardRequest) (spec.ReshardView, error) {
	q := reshardQuery{Type: r.Type, Plan: true, Shards: r.Shards, Restart: r.Confirm || r.DryRun}
	q.Restart = q.Restart || !isVolatile(a.cfg, a.kinds, r.Type)
	plan, err := a.query(ctx, q)
	if err != nil || r.DryRun {
		return plan, err
	}
	v, err := a.submit(ctx, operation{Op: opReshard, Type: r.Type, Shards: plan.Cost.Goal})
	v.Cost = plan.Cost
	return v, err
}

func (a *reshardAPI) submit(ctx context.Context, op operation) (v spec.ReshardView, err error) {
	if err = a.operations.submit(ctx, op); err != nil {
		return v, err
	}
	return a.query(ctx, reshardQuery{Type: op.Type})
}

func (a *reshardAPI) query(ctx context.Context, q reshardQuery) (v spec.ReshardView, err error) {
	body, err := cbor.Marshal(q)
	if err == nil {
		body, err = a.calls.CallLeader(ctx, callReshard, body, rpc.Read)
	}
	if err == nil {
		err = json.Unmarshal(body, &v)
	}
	return v, err
}

func (a *reshardAPI) serveReshard(_ context.Context, _ transport.Peer, q reshardQuery) (_ []byte, err error) {
	if !a.raft.Leads() {
		return nil, rpc.ErrNotLeader
	}
	var v spec.ReshardView
	err = rpc.ErrNotLeader // if the server has closed
	a.raft.View(func() { v, err = reshardView(a.raft.Machine, q) })
	if err != nil {
		return nil, err
	}
	return json.Marshal(v)
}

// reshardSource is the leader's coordinator.
type reshardSource interface {
	State() *metadata.State
	ReshardStatus(sharding.TypeName) (coordinator.ReshardStatus, bool)
	PlanReshard(coordinator.Reshard) (coordinator.ReshardPlan, coordinator.Result)
	SplitAdvice(sharding.TypeName) string
}

func reshardView(m reshardSource, q reshardQuery) (v spec.ReshardView, err error) {
	s, known := m.ReshardStatus(q.Type)
	if !known {
		return v, &problem.Error{
			Kind: problem.UnknownType, Detail: fmt.Sprintf("the cluster knows no type %q yet", q.Type),
		}
	}
	v = spec.ReshardView{
		Type: q.Type, State: spec.ReshardIdle, Initial: s.Initial, Shards: s.Shards, Goal: s.Goal, Splits: s.Splits,
		Finished: s.Finished, Obstacle: s.Obstacle, Advice: m.SplitAdvice(q.Type),
	}
	workers := workerTypeIn(m.State(), q.Type)
	if workers != nil && workers.Named() {
		return spec.ReshardView{}, &problem.Error{
			Kind:   problem.Conflict,
			Detail: fmt.Sprintf("type %s has a shard for each name, and is never resharded", q.Type),
			Hint:   "drover shard put adds a shard, and shards in node.toml is the most names",
		}
	}
	v.Workers = workers != nil
	if v.Workers && s.Goal != s.Shards {
		v.State = spec.ReshardRunning
		for _, owner := range workers.Owners() {
			v.Owned += min(owner, 1)
		}
	} else if s.Paused {
		v.State = spec.ReshardPaused
	} else if s.Splits > 0 {
		v.State = spec.ReshardRunning
	}
	for _, split := range s.Active[:min(len(s.Active), maxActiveSplits)] {
		v.Active = append(v.Active, spec.SplitView{
			Parent: split.Parent, Child: split.Child, Node: split.Node, State: split.State.String(),
		})
	}
	if !q.Plan {
		return v, nil
	}
	if v.Workers && q.Shards == 0 {
		return v, &problem.Error{Kind: problem.BadRequest,
			Detail: fmt.Sprintf("%s is a worker type, whose reshard stops all its shards, so give a number", q.Type),
			Hint:   "nothing was changed; add --shards N, or shards=N over HTTP"}
	}
	plan, r := m.PlanReshard(coordinator.Reshard{Type: q.Type, Shards: q.Shards})
	if r.Code == coordinator.CodeRefused {
		return v, &problem.Error{Kind: problem.BadRequest, Detail: r.Detail,
			Hint: "nothing was changed; repeat the request with another number of shards"}
	}
	if r.Code != "" {
		return v, control.ErrorOf(coordinator.Answer{Code: r.Code, Err: r.Detail})
	}
	if !q.Restart && !v.Workers && plan.Goal > s.Goal && m.State().Persistence(q.Type) == "" {
		return v, &problem.Error{Kind: problem.Conflict,
			Detail: planner.VolatileReshard(q.Type) + "; nothing was changed",
			Hint:   "to accept that, add --confirm, or confirm=1 over HTTP"}
	}
	v.Cost = &spec.ReshardCost{Goal: plan.Goal, Bytes: plan.Bytes}
	for _, d := range plan.Disks {
		v.Cost.Disks = append(v.Cost.Disks, spec.DiskNeedView(d))
	}
	return v, nil
}

// isVolatile reports whether the entities of a type may have state that a split does not carry over.
func isVolatile(cfg *config.Config, kinds map[string]sharding.Kind, name sharding.TypeName) bool {
	t, known := cfg.Type(string(name))
	kind, compiledIn := kinds[t.Entity]
	return !known || compiledIn && !kind.Keeps()
}
