package coordinator

import (
	"fmt"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/decision"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// verdicts that do not count towards a rollback: one noisy machine, or a module
// that is elsewhere, must not change the cluster.
const (
	verdictBudget  = "budget"
	verdictMissing = "missing"
)

const verdictOK = scheduler.VerdictOK

// verdictOutput is that of an answer that breaks the contract.
const verdictOutput = "output"

// answered ends a strategy call.
func (m *Machine) answered(ev StrategyAnswered) {
	if !m.active {
		return
	}
	for _, t := range m.state.AllTypes() {
		r := m.run(t)
		call := r.scheduler.Pending()
		if call == nil || call.ID != ev.Ask {
			continue
		}
		r.takeTerms(call, ev.Terms)
		failure := ev.check(t, call)
		reply := &scheduler.Reply{Verdict: verdictOK, Homes: ev.Homes, Plan: ev.Plan, Record: ev.Record}
		if failure != nil {
			reply.Verdict = failure.Verdict
		} else {
			reply.MostShards = ev.MostShards
		}
		switch {
		case !r.scheduler.Finish(reply), reply.Verdict == scheduler.VerdictLoading:
		case failure != nil:
			m.strategyFailed(r, t, failure)
		default:
			m.strategyWorked(r, t)
			m.monitorDecision(r, t, call, reply)
		}
		return
	}
}

// check holds an answer against what was asked, by the very rules that the host goes by.
func (ev *StrategyAnswered) check(t *metadata.Type, c *scheduler.Call) *StrategyFailure {
	if ev.Failure != nil {
		return ev.Failure
	}
	var err error
	if c.Op == pluginapi.OpRebalance {
		if ev.Plan.Standbys, err = decision.CheckStandbyMoves(c.Input, ev.Plan); err == nil {
			ev.Plan.Moves, err = decision.CheckPlan(c.Input, ev.Plan.Moves)
		}
	} else if err = decision.CheckHomes(c.Input, c.Shards, ev.Homes.Nodes); err == nil {
		err = decision.CheckStandbyHomes(c.Input, c.Shards, ev.Homes)
	}
	if err == nil {
		err = ev.breaksTerms(t, c)
	}
	if err != nil {
		return &StrategyFailure{Verdict: verdictOutput, Detail: err.Error()}
	}
	return nil
}

// strategyWorked puts into the log what the state does not know yet.
func (m *Machine) strategyWorked(r *run, t *metadata.Type) {
	r.missing, r.streak = 0, failureStreak{}
	if v, _ := m.state.Strategy(t.Name()); !v.Worked || v.Failures > 0 {
		m.count(t, "")
	}
}

// strategyFailed tells of a failure, and has it counted unless the strategy is not to blame. It comes
// after the entries that follow from the call: they were decided while this strategy was in force.
func (m *Machine) strategyFailed(r *run, t *metadata.Type, f *StrategyFailure) {
	missing := f.Verdict == verdictMissing
	atFault, isNews := !missing && f.Verdict != verdictBudget, !missing || r.missing != t.StrategySeq()
	r.missing, r.failure = 0, LastFailure{t.StrategySeq(), t.StrategySpec(), *f}
	if missing {
		r.missing = t.StrategySeq()
	}
	rollsBack := atFault && m.failuresRollBack(t) && m.mayRevert(r, t)
	if atFault && !rollsBack {
		isNews = m.extendStreak(r, t)
	}
	if isNews {
		m.note(Note{
			Kind:  NoteStrategyFailed,
			Level: Warn,
			Type:  t.Name(),
			Text:  fmt.Sprintf("a call of the strategy %s gave no decision: %s", sourceText(t.StrategySpec()), f),
		})
	}
	if rollsBack {
		m.count(t, f.String())
	}
}

// LastFailure is a strategy's latest call that gave no decision.
type LastFailure struct {
	Seq     uint64 // of the strategy, in metadata.StrategyView; 0: not known, the log has the text alone
	Spec    protocol.StrategySpec
	Failure StrategyFailure
}

// LastFailure gives that of a type's strategy, or of the one that it is the substitute of;
// false: none. What a leader knows it does not pass on: from a former one's term there is
// the text of the failures that ended in a rollback, without a verdict of its own.
func (m *Machine) LastFailure(t sharding.TypeName) (LastFailure, bool) {
	v, ok := m.state.Strategy(t)
	if !ok {
		return LastFailure{}, false
	}
	if r := m.runs[t]; r != nil && r.failure.Seq != 0 && (r.failure.Seq == v.Seq || v.Failure != "" && r.failure.Seq+
		1 == v.Seq) {
		return r.failure, true
	}
	return LastFailure{Spec: v.Failed, Failure: StrategyFailure{Detail: v.Failure}}, v.Failure != ""
}

func (m *Machine) count(t *metadata.Type, failure string) {
	m.propose(&protocol.Entry{Kind: protocol.KindStrategyOutcome,
		StrategyOutcome: &protocol.StrategyOutcome{Type: t.Name(), Seq: t.StrategySeq(), Failure: failure}},
		func(Result) {})
}

// proposeFromFile activates the strategy of a node's file where the cluster has none for the type yet.
func (m *Machine) proposeFromFile(g protocol.RegionInfo) {
	t := m.state.Type(g.Type)
	if t == nil || t.StrategySeq() != 0 || !g.Hosts && g.Workers == nil || g.Strategy.Digest == [32]byte{} {
		return
	}
	r := m.run(t)
	if r.proposed {
		return
	}
	r.proposed = true
	m.propose(&protocol.Entry{
		Kind:        protocol.KindSetStrategy,
		SetStrategy: &protocol.SetStrategy{Type: t.Name(), Spec: g.Strategy, Cause: protocol.CauseFile},
	},
		func(Result) { r.proposed = false })
}

// prepare tells the shell of a strategy that it will have to run.
func (m *Machine) prepare(t *metadata.Type) {
	if t.HasStrategy() {
		m.do(PrepareStrategy{Type: t.Name(), Spec: t.StrategySpec()})
	}
}

func (m *Machine) prepareWithShadow(t *metadata.Type) {
	m.prepare(t)
	if t.Shadow().On() {
		m.do(PrepareShadow{Type: t.Name(), Spec: t.Shadow().Spec})
	}
}

// tellSet notes that somebody chose another strategy.
func (m *Machine) tellSet(t sharding.TypeName, cause protocol.Cause) {
	v, _ := m.state.Strategy(t)
	m.note(Note{
		Kind: NoteStrategySet,
		Type: t,
		Text: fmt.Sprintf("the strategy of %s is now %s: %s", t, sourceText(v.Spec), because(cause)),
	})
}

// tellEnded notes the end of a shadow.
func (m *Machine) tellEnded(r Result, why string) {
	if r.Shadow != "" {
		m.note(Note{
			Kind: NoteShadowEnded,
			Type: r.Shadow,
			Text: fmt.Sprintf("%s has no shadow any more: %s", r.Shadow, why),
		})
	}
}
