package coordinator

import (
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/cluster/scheduler"
	"github.com/droverhq/drover/internal/strategy/finding"
	"github.com/droverhq/drover/internal/strategy/monitor"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// The leader shows each decision of a strategy to a monitor. A new finding goes into the log, so that every server has
// the event. If the type enforces, the same entry reverts a strategy that is still on probation.

// probation is how long after a swap or a promotion a finding reverts it. Later, the cause is as likely a change of the
// cluster, which the previous strategy has never seen. What a rollback or a revert activates is never on probation.
const probation = 10 * time.Minute

// activation is the last swap or promotion of a type. Every server derives it from the entries that it applies, so it
// outlasts an election. It is not in snapshots: a server that starts from a later one only warns.
type activation struct {
	seq uint64
	now int64 // as State.now
}

// monitoring is what the leader has observed of one strategy.
type monitoring struct {
	monitor.Monitor
	seq      uint64
	reported map[finding.Name]bool // the present findings that are in the log, and whether with a revert
}

// FindingPolicy combines the files of all registered nodes: a type enforces, or allows a finding, if any file says so.
func (s *State) FindingPolicy(t sharding.TypeName) (p protocol.FindingPolicy) {
	for _, n := range s.members() {
		if g := s.slots[n].reg.region(t); g != nil {
			p.Enforce, p.Allow = p.Enforce || g.Findings.Enforce, append(p.Allow, g.Findings.Allow...)
		}
	}
	slices.Sort(p.Allow)
	p.Allow = slices.Compact(p.Allow)
	return p
}

// Findings returns what the leader finds wrong with a type's active strategy at present, except what the type allows.
func (m *Machine) Findings(name sharding.TypeName) []finding.Finding {
	t, r := m.state.typeAt(name), m.runs[name]
	if t == nil || r == nil || r.monitoring.seq != t.strategy.seq {
		return nil
	}
	return slices.DeleteFunc(r.monitoring.Findings(), func(f finding.Finding) bool {
		return slices.Contains(m.state.FindingPolicy(name).Allow, string(f.Name))
	})
}

// followActivation follows an entry that has changed a type's strategy.
func (m *Machine) followActivation(t *typeState, e *protocol.Entry) {
	if m.activations == nil {
		m.activations = map[*typeState]activation{}
	}
	if e.SetStrategy != nil || e.Promote != nil {
		m.activations[t] = activation{t.strategy.seq, m.state.now}
	}
}

func (m *Machine) onProbation(t *typeState) bool {
	a := m.activations[t]
	return a.seq == t.strategy.seq && m.wall-a.now < probation.Milliseconds() && t.strategy.previous() >= 0
}

// monitorDecision follows a valid decision of the active strategy.
func (m *Machine) monitorDecision(r *run, t *typeState, c *scheduler.Call, reply *scheduler.Reply) {
	if !m.cfg.MonitorStrategies {
		return
	}
	w := &r.monitoring
	if w.seq != c.Seq {
		*w = monitoring{seq: c.Seq}
	}
	if c.Op == pluginapi.OpRebalance {
		w.Rebalanced(m.at, c.Input, reply.Plan)
	} else if t.owner[c.Shards[0]] == 0 { // the shards of a drain are served while they wait
		w.Allocated(m.at, c.Input, c.Shards, reply.Homes)
	}
	before := w.reported
	w.reported = map[finding.Name]bool{}
	for _, f := range m.Findings(t.name) {
		revert := m.onProbation(t) && m.state.FindingPolicy(t.name).Enforce
		w.reported[f.Name] = revert
		if reverted, known := before[f.Name]; !known || revert && !reverted {
			m.reportFinding(r, t, f, revert)
		}
		if revert {
			break
		}
	}
}

func (m *Machine) reportFinding(r *run, t *typeState, f finding.Finding, revert bool) {
	m.note(Note{
		Kind: NoteStrategyFinding, Level: Warn, Type: t.name,
		Text: fmt.Sprintf("the strategy %s has the finding %s", sourceText(t.strategy.spec), f),
	})
	if m.state.version < protocol.VersionOfFindings {
		return
	}
	body := &protocol.StrategyOutcome{
		Type: t.name, Seq: t.strategy.seq,
		Finding: &protocol.StrategyFinding{Name: string(f.Name), Detail: f.Detail, Revert: revert},
	}
	m.propose(&protocol.Entry{Kind: protocol.KindStrategyOutcome, StrategyOutcome: body}, func(res Result) {
		if res.isOpen() { // the next decision reports it again
			delete(r.monitoring.reported, f.Name)
		} else if res.Strategy != "" {
			r.failure = LastFailure{} // an earlier failed call is not why it was reverted
		}
	})
}
