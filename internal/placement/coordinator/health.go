package coordinator

import (
	"slices"

	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The leader gives the nodes' reports to its health.Detector, and commits the resulting conditions with SetHealth.
// Placement knows them only as a severity per member and type.

// judgeHealth evaluates the reports, and commits the conditions that have changed.
func (m *Machine) judgeHealth() {
	s := m.state
	members := make([]sharding.Member, 0, len(s.Slots()))
	for _, n := range s.Slots() {
		members = append(members, s.MemberAt(n))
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
	if p == nil || p.judging || p.dropping || slices.Equal(conditions, m.state.ConditionsAt(m.state.SlotOf(who))) {
		return
	}
	p.judging = true
	body := &protocol.SetHealth{Member: who, Conditions: conditions}
	m.propose(&protocol.Entry{Kind: protocol.KindSetHealth, SetHealth: body}, func(Result) { p.judging = false })
}

// mayFailOver is false while short leases are off, and for a member that has shut down in order.
func (m *Machine) mayFailOver(who sharding.Member) bool {
	s := m.state
	n, reg := s.Registered(who)
	return len(s.LeaseVoters().Members) > 0 && reg != nil && (!reg.Ends || s.ShardCount(n) > 0)
}

func (m *Machine) yieldLeadership() {
	server := func(who sharding.Member) sharding.Incarnation {
		if _, reg := m.state.Registered(who); reg != nil && !reg.Ends {
			return reg.Info.Server
		}
		return sharding.Incarnation{}
	}
	y := m.health.Yields(func(who sharding.Member) bool { return !server(who).IsZero() }, m.roundsAreLate())
	if y == nil {
		return
	}
	transfer := TransferLeadership{Why: y.Why, Optional: y.Slow, Urgent: y.Slow && m.roundsAreLate()}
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
