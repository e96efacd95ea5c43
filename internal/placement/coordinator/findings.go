package coordinator

import (
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/monitor"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/finding"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// The leader shows each decision of a strategy to a monitor. A new finding goes into the log, so that every server has
// the event. If the type enforces, the same entry reverts a strategy that is still on probation.

// probation is how long after a swap or a promotion a finding or failed calls revert it. Later, the cause is as likely
// a change of the cluster, which the previous strategy has never seen. What a rollback or a revert activates is never
// on probation.
const probation = 10 * time.Minute

// activation is the last change of a type's strategy. Every server derives it from the entries that it applies, so it
// outlasts an election. It is not in snapshots: a server that starts from a later one only warns.
type activation struct {
	seq      uint64
	now      int64 // as State.now
	rollback bool  // by an operator, or automatic
}

// monitoring is what the leader has observed of one strategy.
type monitoring struct {
	monitors []*monitor.Monitor // by the class of the calls
	seq      uint64
	reported map[finding.Name]bool // the present findings that are in the log, and whether with a revert
}

// of returns the monitor of a class.
func (w *monitoring) of(t *metadata.Type, class string) *monitor.Monitor {
	k := max(slices.IndexFunc(t.Classes(), func(c metadata.Class) bool { return c.Require == class }), 0)
	for len(w.monitors) <= k {
		w.monitors = append(w.monitors, &monitor.Monitor{})
	}
	return w.monitors[k]
}

func (w *monitoring) excuse(shard uint32) {
	for _, m := range w.monitors {
		m.Excuse(shard)
	}
}

// findings returns the first of each kind, among the classes that still have names.
func (w *monitoring) findings(t *metadata.Type) (list []finding.Finding) {
	for k, m := range w.monitors {
		for _, f := range m.Findings() {
			known := slices.ContainsFunc(list, func(other finding.Finding) bool { return other.Name == f.Name })
			if !known && (!t.Named() || t.Classes()[k].Wanted > 0) {
				list = append(list, f)
			}
		}
	}
	return list
}

// Findings returns what the leader finds wrong with a type's active strategy at present, except what the type allows.
func (m *Machine) Findings(name sharding.TypeName) []finding.Finding {
	t, r := m.state.Type(name), m.runs[name]
	if t == nil || r == nil {
		return nil
	}
	found := r.failedCalls(t)
	if found == nil {
		found = r.failedRequire(t)
	}
	if found == nil {
		found = r.failedProbes(t)
	}
	if r.monitoring.seq == t.StrategySeq() {
		found = append(found, r.monitoring.findings(t)...)
	}
	return slices.DeleteFunc(found, func(f finding.Finding) bool {
		return slices.Contains(m.state.FindingPolicy(name).Allow, string(f.Name))
	})
}

// followActivation follows an entry that has changed a type's strategy.
func (m *Machine) followActivation(t *metadata.Type, e *protocol.Entry) {
	if m.activations == nil {
		m.activations = map[*metadata.Type]activation{}
	}
	m.activations[t] = activation{t.StrategySeq(), m.state.Now(), e.SetStrategy == nil && e.Promote == nil}
}

func (m *Machine) isRecent(a activation) bool { return m.wall-a.now < probation.Milliseconds() }

func (m *Machine) onProbation(t *metadata.Type) bool {
	a := m.activations[t]
	return a.seq == t.StrategySeq() && !a.rollback && m.isRecent(a) && t.CanRollBack()
}

// monitorDecision follows a valid decision of the active strategy.
func (m *Machine) monitorDecision(r *run, t *metadata.Type, c *scheduler.Call, reply *scheduler.Reply) {
	if !m.cfg.MonitorStrategies {
		return
	}
	w := &r.monitoring
	if w.seq != c.Seq {
		*w = monitoring{seq: c.Seq}
	}
	watch := w.of(t, c.Class)
	if c.Op == pluginapi.OpRebalance {
		watch.Rebalanced(m.at, c.Input, reply.Plan)
	} else if t.Owner(c.Shards[0]) == 0 { // the shards of a drain are served while they wait
		watch.Allocated(m.at, c.Input, c.Shards, reply.Homes)
		for k, i := range c.Shards {
			if reply.Homes.Nodes[k] == pluginapi.NoTarget && (!t.Wanted(i) || r.scheduler.Excuses(c, i)) {
				watch.Excuse(i)
			}
		}
	}
	before := w.reported
	w.reported = map[finding.Name]bool{}
	for _, f := range m.Findings(t.Name()) {
		// A node that the policy leaves out is that node's fault, since the swap has tried all that were there.
		isLeftOut := f.Name == finding.FailedCall && r.failedCalls(t) == nil && r.policy().HasTraps()
		isEnforced := !isLeftOut && m.onProbation(t) && m.state.FindingPolicy(t.Name()).Enforce
		revert := isEnforced && m.mayRevert(r, t)
		w.reported[f.Name] = revert
		if reverted, known := before[f.Name]; !known || revert && !reverted {
			m.reportFinding(r, t, f, revert)
		}
		if revert {
			break
		}
	}
}

func (m *Machine) reportFinding(r *run, t *metadata.Type, f finding.Finding, revert bool) {
	m.note(Note{
		Kind: NoteStrategyFinding, Level: Warn, Type: t.Name(),
		Text: fmt.Sprintf("the strategy %s has the finding %s", sourceText(t.StrategySpec()), f),
	})
	body := &protocol.StrategyOutcome{
		Type: t.Name(), Seq: t.StrategySeq(),
		Finding: &protocol.StrategyFinding{Name: string(f.Name), Detail: f.Detail, Revert: revert},
	}
	m.propose(&protocol.Entry{Kind: protocol.KindStrategyOutcome, StrategyOutcome: body}, func(res Result) {
		if undecided(res) { // the next decision reports it again
			delete(r.monitoring.reported, f.Name)
		} else if res.Strategy != "" {
			r.failure = LastFailure{} // an earlier failed call is not why it was reverted
		}
	})
}
