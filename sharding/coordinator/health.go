package coordinator

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/cluster/scheduler"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// The leader gives the nodes' reports to its health.Detector, and commits the resulting conditions with SetHealth.
// Placement knows them only as a severity per member and type.

type severity = scheduler.Severity

func severityFor(t *typeState, conditions protocol.Conditions) severity {
	return scheduler.SeverityOf(t.name, t.survivesMove(), t.persistence == protocol.PersistEmbedded, conditions)
}

func (s *State) hasHealth() bool { return s.version >= protocol.VersionOfHealth }

func (s *State) conditionsAt(n uint32) protocol.Conditions {
	if reg := s.slots[n].reg; reg != nil {
		return reg.conditions
	}
	return nil
}

func (s *State) severityAt(t *typeState, n uint32) severity { return severityFor(t, s.conditionsAt(n)) }

func (s *State) applySetHealth(h *protocol.SetHealth) Result {
	n, reg := s.registered(h.Member)
	if reg == nil {
		return refuse(CodeUnknownNode, "%s is not registered", h.Member)
	}
	c := *reg
	c.conditions, c.changed = append(protocol.Conditions(nil), h.Conditions...), s.index
	s.setRegistration(n, &c)
	for _, t := range s.types {
		// Slowness aborts no move, because the copy itself may be its cause.
		now := severityFor(t, c.conditions)
		if now < scheduler.CutOff || now <= severityFor(t, reg.conditions) {
			continue
		}
		for _, i := range union(s.indexOf(t).bySlot[n]) { // a standby takes over sooner than a copy can finish
			c := t.copies[i]
			if t.isCopying(i) && c != nil && (t.target[i] == n || t.owner[i] == n && len(c.Set) > 1) {
				s.abortMove(t, i, fmt.Sprintf("node %s is unhealthy", h.Member.Node))
				s.touch(t, i)
			}
		}
	}
	s.mapChanged()
	return Result{Members: true}
}

// judgeHealth evaluates the reports, and commits the conditions that have changed.
func (m *Machine) judgeHealth() {
	s := m.state
	if !s.hasHealth() {
		return
	}
	members := make([]sharding.Member, 0, len(s.members()))
	for _, n := range s.members() {
		members = append(members, s.slots[n].member)
	}
	m.judgeAt = m.at.Add(pace(250 * len(members)))
	m.health.Evaluate(m.at, members)
	for _, who := range members {
		m.commitHealth(who)
	}
	m.yieldLeadership()
}

func (m *Machine) commitHealth(who sharding.Member) {
	p, conditions := m.peers[who], m.health.Conditions(who)
	if m.mayFailOver(who) {
		conditions = append(conditions, m.health.Unresponsive(who)...)
	}
	for i := range conditions {
		conditions[i].Message = clip(conditions[i].Message)
	}
	if p == nil || p.judging || p.dropping || slices.Equal(conditions, m.state.conditionsAt(m.state.lookup[who])) {
		return
	}
	p.judging = true
	body := &protocol.SetHealth{Member: who, Conditions: conditions}
	m.propose(&protocol.Entry{Kind: protocol.KindSetHealth, SetHealth: body}, func(Result) { p.judging = false })
}

// mayFailOver is false while short leases are off, and for a member that has shut down in order.
func (m *Machine) mayFailOver(who sharding.Member) bool {
	s := m.state
	n, reg := s.registered(who)
	return len(s.leaseVoters.Members) > 0 && reg != nil && (!reg.ends || s.slots[n].shards > 0)
}

func (m *Machine) yieldLeadership() {
	server := func(who sharding.Member) sharding.Incarnation {
		if _, reg := m.state.registered(who); reg != nil && !reg.ends {
			return reg.info.Server
		}
		return sharding.Incarnation{}
	}
	y := m.health.Yields(func(who sharding.Member) bool { return !server(who).IsZero() })
	if y == nil {
		return
	}
	transfer := TransferLeadership{Why: y.Why, Optional: y.Slow}
	for _, who := range y.To {
		transfer.To = append(transfer.To, server(who))
	}
	m.do(transfer)
}

func (m *Machine) tellHealth(h *protocol.SetHealth) {
	note := Note{Kind: NoteMemberHealthy, Node: h.Member.Node, Text: "node is healthy again"}
	if len(h.Conditions) > 0 {
		note.Kind, note.Level, note.Text = NoteMemberUnhealthy, Warn,
			"node is unhealthy: "+scheduler.Messages(h.Conditions)
	}
	m.note(note)
}
