package coordinator

import (
	"fmt"
	"strings"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
)

// tell makes the notes of an entry that counted. Each kind belongs to one of the four subjects at most.
func (m *Machine) tell(e *protocol.Entry, r Result) {
	m.tellMembers(e, r)
	m.tellShards(e, r)
	m.tellStrategies(e, r)
	m.tellSettings(e)
}

func (m *Machine) tellMembers(e *protocol.Entry, r Result) {
	switch e.Kind {
	case protocol.KindRegister:
		m.note(Note{
			Kind: NoteMemberRegistered,
			Node: e.Register.Member.Node,
			Text: nodeText(e.Register.Member) + " has registered",
		})
		for _, w := range m.state.RuleWarnings(e.Register) {
			m.note(Note{Kind: NoteRuleSet, Level: Warn, Type: w.Type, Text: w.Text})
		}
	case protocol.KindDeregister:
		d := e.Deregister
		if len(d.Types) == 0 {
			m.note(Note{
				Kind: NoteMemberGone,
				Node: d.Member.Node,
				Text: fmt.Sprintf("%s is gone: %s", nodeText(d.Member), because(d.Cause)),
			})
		}
		m.tellFreed(d, r)
	case protocol.KindSetHealth:
		m.tellHealth(e.SetHealth)
	case protocol.KindEvictStore:
		if len(r.Touched) == 0 {
			break
		}
		node := m.state.NodeOfStore(e.EvictStore.Store)
		m.note(Note{Kind: NoteStoreEvicted, Level: Warn, Node: node, Count: len(r.Touched),
			Text: fmt.Sprintf("the disk of node %s is gone, empty or outdated: its replicas of %s will be rebuilt",
				node,
				count(len(r.Touched), "shard"))})
	case protocol.KindGiveUpStore:
		m.tellGivenUp(e.GiveUpStore, len(distinct(r.Touched)))
	}
}

func (m *Machine) tellShards(e *protocol.Entry, r Result) {
	switch e.Kind {
	case protocol.KindReshard, protocol.KindAdvanceSplits:
		m.tellReshard(m.state.Type(reshardedBy(e)), e)
	case protocol.KindAssignHomes:
		n := len(r.Touched)
		m.note(Note{Kind: NoteShardsHomed, Type: e.AssignHomes.Type, Count: n,
			Text: fmt.Sprintf("%s of %s %s got an owner: %s", count(n, "shard"), e.AssignHomes.Type, has(n),
				because(e.AssignHomes.Decision.Cause))})
	case protocol.KindPlanMoves:
		for _, ts := range r.Touched {
			rec, _ := m.state.Shard(ts.Type, ts.Shard)
			m.note(Note{Kind: NoteHandOffStarted, Type: ts.Type, Shard: ts.Shard, Node: rec.Owner.Node,
				Text: fmt.Sprintf("the shard is handed off to %s: %s", nodeText(rec.Target),
					because(e.PlanMoves.Decision.Cause))})
		}
	case protocol.KindCompleteHandOff:
		c := e.CompleteHandOff
		if rec, _ := m.state.Shard(c.Type, c.Shard); rec.State == protocol.Homed {
			m.note(Note{
				Kind:  NoteShardMoved,
				Type:  c.Type,
				Shard: c.Shard,
				Node:  rec.Owner.Node,
				Text:  fmt.Sprintf("the shard has moved here from %s", nodeText(c.From)),
			})
		}
	case protocol.KindFenceShards:
		for _, ts := range r.Touched {
			rec, _ := m.state.Shard(ts.Type, ts.Shard)
			n := Note{
				Kind:  NoteShardFenced,
				Type:  ts.Type,
				Shard: ts.Shard,
				Node:  rec.Owner.Node,
				Text: fmt.Sprintf("the shard is fenced on %s: %s", nodeText(rec.Owner),
					because(e.FenceShards.Cause)),
			}
			if e.FenceShards.Cause == protocol.CauseTimeout {
				n.Kind, n.Level, n.Text = NoteHandOffTimedOut, Warn,
					fmt.Sprintf("handoff timed out: the shard is fenced on %s", nodeText(rec.Owner))
			}
			m.note(n)
		}
	case protocol.KindReleaseShards:
		for _, ts := range r.Touched {
			m.note(Note{
				Kind:  NoteShardReleased,
				Type:  ts.Type,
				Shard: ts.Shard,
				Text:  "the shard may get a new owner: " + because(e.ReleaseShards.Cause),
			})
		}
	}
}

func (m *Machine) tellStrategies(e *protocol.Entry, r Result) {
	switch e.Kind {
	case protocol.KindSetStrategy:
		c := e.SetStrategy
		m.tellSet(c.Type, c.Cause)
		m.tellEnded(r, "it is now the active strategy")
	case protocol.KindPromote:
		m.tellSet(e.Promote.Type, protocol.CausePromote)
		m.tellEnded(r, "it is now the active strategy")
	case protocol.KindRollback:
		m.tellSet(e.Rollback.Type, protocol.CauseRollback)
		m.tellEnded(r, "it is now the active strategy")
	case protocol.KindSetShadow:
		if c := e.SetShadow; c.Spec.Digest == [32]byte{} {
			m.tellEnded(r, "an operator removed it")
		} else {
			v, _ := m.state.Strategy(c.Type)
			m.note(Note{
				Kind: NoteShadowSet,
				Type: c.Type,
				Text: fmt.Sprintf("%s runs beside the strategy of %s, %s, without effect", sourceText(c.Spec), c.Type,
					sourceText(v.Spec)),
			})
		}
	case protocol.KindStrategyOutcome:
		if o := e.StrategyOutcome; o.Require == protocol.RequirePresent && m.state.Type(o.Type).PolicyWarning() != "" {
			m.note(Note{Kind: NoteRuleSet, Level: Warn, Type: o.Type, Text: m.state.Type(o.Type).PolicyWarning()})
		}
		if r.Strategy != "" {
			v, _ := m.state.Strategy(r.Strategy)
			m.note(Note{
				Kind:  NoteStrategyReverted,
				Level: Warn,
				Type:  r.Strategy,
				Text: fmt.Sprintf("the strategy of %s is %s again: %s had %s", r.Strategy, sourceText(v.Spec),
					sourceText(v.Failed), v.Failure),
			})
		}
	}
}

func (m *Machine) tellSettings(e *protocol.Entry) {
	switch e.Kind {
	case protocol.KindSetMinReplicas:
		c := e.SetMinReplicas
		m.note(Note{Kind: NoteMinReplicasSet, Level: Warn, Type: c.Type, Count: int(c.Min),
			Text: fmt.Sprintf("an operator has set min_replicas of %s to %d", c.Type, c.Min)})
	case protocol.KindSetRule:
		c := e.SetRule
		m.note(Note{Kind: NoteRuleSet, Type: c.Type,
			Text: fmt.Sprintf("an operator has set %s of %s to %q", c.Rule, c.Type, strings.Join(c.Selectors, "; "))})
	case protocol.KindActivateVersion:
		m.note(Note{Kind: NoteVersionActivated,
			Text: fmt.Sprintf("version %d is active: releases that do not support it cannot join", m.state.Version())})
	case protocol.KindConfigure:
		m.note(Note{Kind: NoteSettingsChanged,
			Text: fmt.Sprintf("the lease TTL is %s now", time.Duration(m.state.Settings().LeaseTTL)*time.Millisecond)})
	}
}

// tellFreed tells what has become of the shards of a member that is gone.
func (m *Machine) tellFreed(d *protocol.Deregister, r Result) {
	freed, promoted := 0, 0
	for _, ts := range distinct(r.Touched) {
		if rec, _ := m.state.Shard(ts.Type, ts.Shard); rec.Owner.IsZero() {
			freed++
		} else if rec.Granted == m.state.Index() && rec.Owner.Node != d.Member.Node {
			promoted++
		}
	}
	if freed > 0 {
		m.note(Note{Kind: NoteShardsFreed, Node: d.Member.Node, Count: freed,
			Text: fmt.Sprintf("%s of %s %s no owner any more: %s", count(freed, "shard"), nodeText(d.Member),
				has(freed), because(d.Cause))})
	}
	if promoted > 0 {
		m.note(Note{Kind: NoteStandbysPromoted, Node: d.Member.Node, Count: promoted,
			Text: fmt.Sprintf("standbys have taken over %s of %s: %s", count(promoted, "shard"), nodeText(d.Member),
				because(d.Cause))})
	}
}

// distinct gives each shard once, though an entry may have changed it twice.
func distinct(touched []metadata.TypeShard) (out []metadata.TypeShard) {
	seen := map[metadata.TypeShard]bool{}
	for _, ts := range touched {
		if !seen[ts] {
			seen[ts], out = true, append(out, ts)
		}
	}
	return out
}
