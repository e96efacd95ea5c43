package plan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/host"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/internal/simulator/judge"
	"github.com/droverhq/drover/internal/simulator/model"
	"github.com/droverhq/drover/sharding"
)

// rehearsalQuiet is the number of rounds without a change that end a phase. It outlasts a cooldown of a minute.
const rehearsalQuiet = 35

// maxTimeouts is how many calls in a row may time out before a rehearsal gives up.
const maxTimeouts = 3

// Rehearse runs a new strategy of a type on a copy of the cluster: as it is, and then through a join, a restart and
// the loss of a zone. It returns the findings that the active strategy does not have in the same phase. Allowed
// findings are left out. If the new strategy states no goal, the active one is judged without its own.
//
// An error says that it did not finish. The findings up to then are valid.
func Rehearse(
	ctx context.Context, from State, t sharding.TypeName, next protocol.StrategySpec, calls Strategies,
	allowed ...finding.Name,
) (found []finding.Finding, err error) {
	defer explain(&err)
	if from.OnNode && from.numShards() > maxScaledShards {
		return nil, fmt.Errorf("a node rehearses at most %d shards of all types", maxScaledShards)
	}
	full, err := model.Restore(ctx, from.Leader, nil)
	if err != nil {
		return nil, err
	}
	reshard, _ := full.Machine.ReshardStatus(t) // it holds shards in place, which would hide what a strategy does
	large := len(full.Nodes) > maxRehearsedNodes || from.numShards() > maxRehearsedShards
	if large || reshard.Splits > 0 || full.Types[t] != nil && full.Types[t].Workers {
		found, err = rehearseLarge(ctx, full, t, next, calls, allowed)
	} else {
		found, err = rehearseAll(ctx, from, t, next, calls, allowed, false)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		err = timedOut("it did not finish in time")
	}
	return found, err
}

// rehearseAll plays all phases on a state, and compares the two strategies. sampled is judge.Judge.Sampled.
func rehearseAll(
	ctx context.Context, from State, t sharding.TypeName, next protocol.StrategySpec, calls Strategies,
	allowed []finding.Name, sampled bool,
) (found []finding.Finding, err error) {
	// Each run has its own memos, so the two cannot take turns. The active strategy gets the last third of the time.
	own := ctx
	if deadline, has := ctx.Deadline(); has {
		var cancel context.CancelFunc
		own, cancel = context.WithTimeout(ctx, time.Until(deadline)*2/3)
		defer cancel()
	}
	candidate := &rehearsal{Strategies: calls, typ: t, sampled: sampled}
	ours, err := candidate.run(own, from, &next, allowed, len(rehearsalPhases))
	for len(ours) > 0 && len(ours[len(ours)-1]) == 0 {
		ours = ours[:len(ours)-1]
	}
	if len(ours) == 0 {
		return nil, err
	}
	active := &rehearsal{Strategies: calls, typ: t, sampled: sampled, ignoresGoal: !candidate.hasGoal}
	theirs, activeErr := active.run(ctx, from, nil, allowed, len(ours))
	if _, unloadable := errors.AsType[*model.InputError](activeErr); unloadable {
		theirs, activeErr = make([][]finding.Finding, len(ours)), nil
	}
	for k := range theirs {
		for _, f := range ours[k] {
			if !endsPhase(f) && slices.ContainsFunc(theirs[k], endsPhase) { // a repair must not be held up
				continue
			}
			same := func(other finding.Finding) bool { return other.Name == f.Name }
			shared := f.Name != finding.GoalMissed && slices.ContainsFunc(theirs[k], same) // each has its own goal
			if !shared && !slices.ContainsFunc(found, same) {
				found = append(found, f)
			}
		}
	}
	return found, cmp.Or(err, activeErr)
}

// endsPhase reports whether a finding is so severe that the placement is not judged any more.
func endsPhase(f finding.Finding) bool {
	return f.Name == finding.FailedCall || f.Name == finding.NeverSettles || f.Name == finding.Unallocated
}

// rehearsal plays one strategy. The other types keep their shards, unless they have to move them.
type rehearsal struct {
	Strategies
	typ      sharding.TypeName
	model    *model.Model
	judge    *judge.Judge
	timeouts int // of calls, in a row

	hasGoal, ignoresGoal, sampled bool
}

// subjects is implemented by runner.Trial.
type subjects interface {
	Subject(*coordinator.AskStrategy) judge.Subject
}

// rehearsalPhases start in a round that has begun, and return what has happened. hosts is not empty.
var rehearsalPhases = []func(r *rehearsal, hosts []*model.Node) string{
	func(r *rehearsal, hosts []*model.Node) string {
		r.judge.Replaces = true
		r.model.RequestUnusedShard(r.typ, hosts[0]) // no later phase allocates a shard that has state
		return "on the cluster as it is"
	},
	func(r *rehearsal, hosts []*model.Node) string {
		r.model.AddLike(hosts[0], hosts[0].Info.Zone)
		return fmt.Sprintf("after a node like %s joins", hosts[0].Member.Node)
	},
	func(r *rehearsal, hosts []*model.Node) string {
		r.model.Stop(hosts[0])
		r.endRound()
		r.model.BeginRound()
		r.judge.Event()
		r.model.Start(hosts[0])
		return fmt.Sprintf("after node %s restarts", hosts[0].Member.Node)
	},
	func(r *rehearsal, hosts []*model.Node) string {
		zone := hosts[0].Info.Zone
		lost, what := filter(hosts, func(n *model.Node) bool { return n.Info.Zone == zone }), "zone "+zone
		if len(lost) == len(hosts) || zone == "" {
			lost, what = hosts[:1], fmt.Sprint("node ", hosts[0].Member.Node)
		}
		for _, n := range lost {
			r.model.Stop(n)
		}
		return "after " + what + " is lost"
	},
}

// run returns the findings of each phase that has finished. A nil strategy is the active one.
func (r *rehearsal) run(
	ctx context.Context, from State, strategy *protocol.StrategySpec, allowed []finding.Name, phases int,
) (found [][]finding.Finding, err error) {
	r.ResetMemos()
	r.model, err = model.RestoreForRounds(ctx, *from.Leader, r, r.typ, strategy)
	if err != nil {
		return nil, err
	}
	r.model.OnMove = func(mv model.Move) {
		if mv.Type == r.typ {
			r.judge.Moved(mv)
		}
	}
	for _, begin := range rehearsalPhases[:phases] {
		var hosts []*model.Node
		for _, m := range r.model.State.Members() {
			if m.Accepts(r.typ) {
				hosts = append(hosts, r.model.ByMember[m.Member])
			}
		}
		if len(hosts) == 0 {
			break
		}
		r.judge = &judge.Judge{Quiet: rehearsalQuiet, Allowed: allowed, Sampled: r.sampled}
		r.model.BeginRound()
		when := begin(r, hosts)
		r.endRound()
		for k := 0; k < judge.MaxRounds && r.model.Err == nil && !r.judge.Done(r.model); k++ {
			r.model.BeginRound()
			r.endRound()
		}
		if r.model.Err != nil {
			break
		}
		if slow := r.judge.Err(); slow != nil { // later phases can still show failed calls and endless moves
			err = timedOut(slow.Error())
		}
		r.hasGoal = r.hasGoal || r.judge.HasGoal()
		phase := r.judge.Findings()
		if strategy != nil {
			phase = append(phase, r.judge.UnmetRules()...)
		}
		for k := range phase {
			phase[k].Detail = when + ", " + phase[k].Detail
		}
		if found == nil && strategy != nil {
			phase = append(phase, r.judge.UnknownMetrics()...)
		}
		found = append(found, phase)
	}
	return found, cmp.Or(r.model.Err, err)
}

func (r *rehearsal) endRound() {
	r.model.Place()
	r.model.Rebalance()
}

// ReadTerms implements model.TermsReader. The other types are allocated by hash, without rules.
func (r *rehearsal) ReadTerms(ask coordinator.AskTerms) (coordinator.TermsAnswered, error) {
	reader, reads := r.Strategies.(model.TermsReader)
	if reads && ask.Type == r.typ {
		return reader.ReadTerms(ask)
	}
	return coordinator.TermsAnswered{Ask: ask.Ask, Terms: &constraint.Terms{Status: protocol.RequireAbsent}}, nil
}

// Call implements Strategies.
func (r *rehearsal) Call(ask coordinator.AskStrategy) (reply coordinator.StrategyAnswered, err error) {
	if ask.Type != r.typ {
		return coordinator.StrategyAnswered{Ask: ask.Ask, Homes: scheduler.Fallback(ask.Input, ask.Shards)}, nil
	}
	reply, err = r.Strategies.Call(ask)
	if s, has := r.Strategies.(subjects); has && err == nil {
		r.judge.Subject = s.Subject(&ask)
	}
	if r.ignoresGoal {
		r.judge.Strategy = nil
	}
	switch {
	case err != nil:
	case reply.Failure == nil || reply.Failure.Verdict != host.VerdictBudget.String():
		r.timeouts = 0
		r.judge.Called(&ask, &reply)
	case r.timeouts < maxTimeouts: // it depends on how busy this machine is, so it is no finding
		r.timeouts++
	default:
		err = errTimeouts(ask.Spec)
	}
	return reply, err
}

func errTimeouts(spec protocol.StrategySpec) error {
	return timedOut(fmt.Sprintf("the calls of strategy %s keep exceeding their time budget", spec.Source))
}

// timedOut returns the error of a rehearsal that may finish on a machine that is less busy.
func timedOut(detail string) error { return &problem.Error{Kind: problem.Unavailable, Detail: detail} }
