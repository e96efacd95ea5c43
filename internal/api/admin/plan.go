package admin

import (
	"cmp"
	"context"
	"errors"

	"github.com/droverhq/drover/internal/api/httpapi"
	"github.com/droverhq/drover/internal/api/plan"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/cluster/control"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/net/rpc"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/fleet"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/internal/strategy/swap"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/strategies"
)

const callPlanState = "plan.state/1" // nothing → an encoded plan.State; to the leader

// planAPI makes plans on the node that is asked. The leader only provides a copy of its state.
type planAPI struct {
	cfg        *config.Config
	kinds      map[string]sharding.Kind
	raft       *control.Server
	strategies *swap.Service
	calls      *rpc.Client
	// Each of these takes a processor and a copy of the state, so a node does one at a time.
	planning, rehearsing, encoding semaphore
}

type semaphore chan struct{}

func (s semaphore) acquire(ctx context.Context) error {
	select {
	case s <- struct{}{}:
		return nil
	case <-ctx.Done():
		return &problem.Error{Kind: problem.Unavailable, Detail: "the node is busy with other plans", Hint: "try again"}
	}
}

func (s semaphore) release() { <-s }

func newPlanAPI(c Config) *planAPI {
	a := &planAPI{
		c.File, c.Kinds, c.Raft, c.Strategies, c.Calls, make(semaphore, 1), make(semaphore, 1), make(semaphore, 1),
	}
	c.Strategies.Rehearse = a.rehearse
	c.Mux.Handle(callPlanState, a.serveState)
	return a
}

func (a *planAPI) register(s *httpapi.Server) {
	httpapi.Handle(s, spec.Plan, a.plan)
	httpapi.Handle(s, spec.PlanState, httpapi.NoRequest(a.save))
}

func (a *planAPI) plan(ctx context.Context, r spec.PlanRequest) (v spec.PlanView, err error) {
	if err := a.planning.acquire(ctx); err != nil {
		return v, err
	}
	defer a.planning.release()
	state, _, err := a.fetch(ctx)
	if err != nil {
		return v, err
	}
	for _, to := range r.Strategies {
		modules := a.strategies.Registry()
		d, err := digest.Parse(to.Strategy)
		if err == nil && modules.CheckStrategy(ctx, to.Type, d) == nil { // which fetches a missing signature
			state.Signatures = append(state.Signatures, modules.Store().Signatures(d)...)
		}
	}
	trial := a.strategies.Strategist.NewTrial(ctx)
	v, err = plan.Run(ctx, state, r, trial)
	return v, errors.Join(err, trial.Close())
}

// rehearse is the swap.Rehearser of this node.
func (a *planAPI) rehearse(
	ctx context.Context, t sharding.TypeName, next protocol.StrategySpec, policy protocol.FindingPolicy,
) ([]finding.Finding, error) {
	if err := a.rehearsing.acquire(ctx); err != nil {
		return nil, err
	}
	defer a.rehearsing.release()
	state, _, err := a.fetch(ctx)
	if err != nil {
		return nil, err
	}
	trial := a.strategies.Strategist.NewTrial(ctx)
	found, err := plan.Rehearse(ctx, state, t, next, trial, plan.Allowed(policy)...)
	return found, errors.Join(err, trial.Close())
}

// save returns the leader's state with the modules that it refers to.
func (a *planAPI) save(ctx context.Context) (v spec.PlanStateView, err error) {
	state, encoded, err := a.fetch(ctx)
	if err != nil {
		return v, err
	}
	replicated := coordinator.NewState(coordinator.Mutations{})
	if err := replicated.Restore(state.Leader.Snapshot); err != nil {
		return v, err
	}
	v.State = encoded
	seen := map[[32]byte]bool{{}: true}
	for _, t := range replicated.Types() {
		active, _ := replicated.Strategy(t)
		for _, d := range [...][32]byte{active.Spec.Digest, active.Shadow.Spec.Digest} {
			if _, builtin := strategies.NameOf(d); builtin || seen[d] {
				continue
			}
			module, err := a.strategies.Strategist.AllowedModule(ctx, t, d)
			if err != nil {
				return v, &problem.Error{
					Kind:   problem.Conflict,
					Detail: "a strategy of " + string(t) + " is missing: " + problem.Detail(err),
					Hint:   "see drover strategy list",
				}
			}
			v.Modules, seen[d] = append(v.Modules, module), true
		}
	}
	return v, nil
}

func (a *planAPI) fetch(ctx context.Context) (state plan.State, encoded []byte, err error) {
	encoded, err = a.calls.CallLeader(ctx, callPlanState, nil, rpc.Policy{ReadOnly: true, Idempotent: true, Slow: true})
	if _, remote := errors.AsType[*transport.RemoteError](err); remote {
		err = &problem.Error{Kind: problem.Conflict, Detail: "the leader cannot provide its state: " + err.Error()}
	}
	if err != nil {
		return state, nil, err
	}
	state, err = plan.Decode(encoded)
	state.OnNode = true
	return state, encoded, err
}

func (a *planAPI) serveState(ctx context.Context, _ transport.Peer, _ []byte) ([]byte, error) {
	if err := a.encoding.acquire(ctx); err != nil {
		return nil, err
	}
	defer a.encoding.release()
	var finish func() (*coordinator.Capture, error)
	var nodes []protocol.MemberRecord
	if a.raft != nil {
		a.raft.View(func() {
			if a.raft.Machine.Leading() {
				finish, nodes = a.raft.Machine.Capture(), a.raft.Machine.State().Members()
			}
		})
	}
	if finish == nil {
		return nil, rpc.ErrNotLeader
	}
	leader, err := finish()
	if err == nil {
		leader.Voters, err = a.raft.VoterIDs() // the machine hears of a change only later
	}
	if err != nil {
		return nil, err
	}
	all, err := a.strategies.All(ctx)
	if err != nil {
		return nil, err
	}
	state := plan.State{Leader: leader, Types: map[sharding.TypeName]plan.TypeChecks{}}
	state.Workers = plan.CountWorkers(leader, nodes)
	modules := a.strategies.Registry()
	for _, s := range all {
		entry, _ := a.cfg.Type(string(s.Type))
		var shards fleet.Figures
		a.raft.View(func() { shards, _ = a.raft.Machine.WorkerFigures(s.Type) })
		state.Types[s.Type] = plan.TypeChecks{
			Trust: modules.Policy(s.Type), Shadow: s.Shadow.Findings(), Volatile: isVolatile(a.cfg, a.kinds, s.Type),
			Entity: entry.Entity, Metrics: entry.Load.Metrics,
			Failing: shards.Failing + shards.Stuck + shards.Quarantined, Down: shards.Down,
		}
		for _, used := range []protocol.StrategySpec{s.Spec, s.Previous, cmp.Or(s.Shadow, &swap.Shadow{}).Spec} {
			state.Signatures = append(state.Signatures, modules.Store().Signatures(used.Digest)...)
		}
	}
	return state.Encode()
}
