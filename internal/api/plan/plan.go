// Package plan predicts what a failure or a change would do to a cluster. It restores a coordinator from a copy of the
// leader's state, applies the change, and runs that coordinator, its scheduler and the cluster's strategies in virtual
// time until no shard moves. Only nodes and workers are simulated.
//
// It starts no goroutine and reads the clock only to share out a deadline, so a state and a request always give the
// same complete plan. It must not import anything that reaches the cluster.
package plan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/simulator/model"
)

// Strategies calls the cluster's strategies. runner.Trial implements it.
type Strategies = model.Strategies

// Run makes a plan. It does not change the state.
func Run(ctx context.Context, from State, r spec.PlanRequest, strategies Trial) (v spec.PlanView, err error) {
	defer explain(&err)
	if err := r.Check(nil); err != nil {
		return v, err
	}
	if err := from.CheckSize(from.growth(&r)); err != nil {
		return v, err
	}
	s, err := newSimulation(ctx, from, strategies)
	if err != nil {
		return v, err
	}
	r.Strategies, err = s.checkStrategies(&v, r.Strategies, strategies)
	if err != nil {
		return v, err
	}
	if err := s.resolveWorkers(&r); err != nil {
		return v, err
	}
	v.NodeRate = cmp.Or(r.NodeRate, s.estimateNodeRate())
	var doubts findings
	s.checkFigures(&doubts, &r, v.NodeRate)
	now := s.inspect(atOnce)
	v.Workers = s.workersNow()
	if err := s.apply(&r); err != nil {
		return v, err
	}
	v.Voters, v.VotersUp = s.votes()
	v.Quorum = 2*v.VotersUp > v.Voters
	first := s.inspect(withoutQuorum)
	last := first
	if v.Quorum {
		first = s.inspect(atOnce)
		if err := s.Settle(); err != nil {
			return v, err
		}
		last = s.inspect(recovered)
	}
	for _, t := range s.State.Types() {
		count, _ := s.State.NumShards(t)
		if named := s.NamedType(t); named != nil {
			count = uint32(named.NumWanted())
		}
		v.Types = append(v.Types,
			spec.PlanTypeView{Type: t, Shards: int(count), Now: *now[t], AtOnce: *first[t], Recovered: *last[t]})
	}
	s.summarize(&v)
	if s.Unsettled && len(r.Strategies) > 0 { // a rehearsal omits this if the active strategy does the same
		(*findings)(&v.Findings).add(spec.PlanDegraded, "strategy",
			"the moves did not end within the simulation: check the strategy with drover strategy test")
	} else if s.Unsettled {
		doubts.unknown("the final placement is not judged, because the moves did not end within the simulation")
	}
	s.checkZones(&doubts, &r)
	for k := 0; v.Quorum && k < len(v.Workers); k++ {
		s.checkWorkerHealth(&doubts, v.Workers[k].Type)
		s.judgeWorkerLoad(&doubts, v.Workers[k].Type, strategies, &r)
	}
	s.judge(&v, doubts...)
	v.Notes = append(v.Notes, s.notes(&v, &r)...)
	for _, t := range s.State.Types() {
		if warning := strategies.NearLimit(t); warning != "" && s.Failures[t] == "" {
			v.Notes = append(v.Notes, fmt.Sprintf("the strategy of %s would be near a limit: %s", t, warning))
		}
	}
	if r.FewestNodes && v.Quorum {
		v.Fewest, err = s.fewestNodes(v.NodeRate)
	}
	return v, err
}

// explain, when deferred, gives a timeout its next step. It also turns a panic into an error: the coordinator trusts
// its snapshot, which may come from a file here.
func explain(err *error) {
	if failure := recover(); failure != nil {
		*err = fmt.Errorf("the state is inconsistent: %v", failure)
	}
	if input, is := errors.AsType[*model.InputError](*err); is {
		*err = badRequest(input.Detail, input.Hint)
	}
	if errors.Is(*err, context.DeadlineExceeded) {
		*err = &problem.Error{
			Kind: problem.Unavailable, Detail: "the plan did not finish in time",
			Hint: "give it longer with drover cluster plan --timeout",
		}
	}
}

// votes counts the voters, and those of them that are up. A coordinator without a vote replaces a sole voter that
// leaves.
func (s *simulation) votes() (voters, up int) {
	voters = len(s.from.Leader.Voters)
	spare := 0
	for _, n := range filter(s.Nodes, (*model.Node).IsUp) {
		switch votes := slices.Contains(s.from.Leader.Voters, n.Info.Server); {
		case votes && n.Leaves:
			voters--
		case votes:
			up++
		case !n.Leaves && !n.Info.Server.IsZero():
			spare = 1
		}
	}
	if voters == 0 {
		return spare, spare
	}
	return voters, up
}

// summarize fills in the nodes and the cost.
func (s *simulation) summarize(v *spec.PlanView) {
	usage, copying := s.Usage(), 0.0
	for _, n := range s.Nodes {
		row := spec.PlanNodeView{Name: n.Member.Node, Zone: n.Info.Zone, Change: n.Change}
		row.After = spec.PlanUsageView(*usage[n])
		if n.Change != model.Added {
			row.Now = spec.PlanUsageView(n.Reported)
		}
		if !v.Quorum {
			row.After = spec.PlanUsageView{Bytes: row.After.Bytes}
		}
		v.Nodes, copying = append(v.Nodes, row), max(copying, n.CopySeconds(s.from.Leader.Config.CopyRate))
	}
	seconds := s.Elapsed().Seconds() + copying
	lease := 0.0
	for _, n := range slices.Concat(s.Nodes, s.Workers) {
		if v.Quorum && !n.IsUp() {
			lease = max(lease, s.LeaseOf(n).Seconds())
		}
	}
	seconds += lease
	for k := 0; v.Quorum && k < len(v.Workers); k++ {
		v.Workers[k].After = s.spreadOf(v.Workers[k].Type, usage)
	}
	v.Moves, v.CopyBytes, v.Seconds = s.Moves, s.Copied, int(math.Ceil(seconds))
}

func (s *simulation) notes(v *spec.PlanView, r *spec.PlanRequest) (notes []string) {
	note := func(applies bool, text string) {
		if applies {
			notes = append(notes, text)
		}
	}
	note(v.NodeRate == 0 && r.FewestNodes,
		"the cluster is too idle to estimate how much traffic a node can handle: state it with --node-rate")
	drainedVoters := filter(s.Nodes, func(n *model.Node) bool {
		return n.Change == model.Drained && !n.Leaves && slices.Contains(s.from.Leader.Voters, n.Info.Server)
	})
	note(v.Quorum && 2*(v.VotersUp-len(drainedVoters)) <= v.Voters,
		"the quorum needs the votes of drained nodes: run drover cluster leave on each before you switch it off")
	staying := filter(s.Nodes, func(n *model.Node) bool { return n.IsUp() && !n.Leaves && !n.Info.Server.IsZero() })
	note(len(r.Leave) > 0 && len(staying) < 3,
		"fewer than three coordinators remain, so one failure can stop the cluster: add a node")
	lost := namesIn(r.Lose)
	for _, w := range s.Workers {
		if r.Workers == "" && w.IsUp() && lost[w.Member.Node] {
			notes = append(notes, fmt.Sprintf("worker %s of %s outlives the node of that name: to lose both, write "+
				"name=%[1]s", w.Member.Node, w.WorksOn))
		}
	}
	note(s.State.Paused(), "rebalancing is paused, and stays paused in this plan")
	note(s.Deferred, "sharding.copy_budget defers some moves, so balancing may continue for longer than shown")
	note(s.Unsettled, "shards were still moving when the simulation ended, so more will be copied than shown")
	return notes
}
