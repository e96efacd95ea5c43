package coordinator

import (
	"slices"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// A member drains as a whole, or single types. Placement treats both alike (registration.drains), and the member's
// region knows of neither: it hands shards off when asked, and routes as before. Each drain is set and canceled on
// its own, and all of them end with the registration. Only a persistent drain of a whole node begins again with the
// next one.

// drains says that the member gives up its shards and standbys of a type, and gets no new ones.
func (r *registration) drains(t sharding.TypeName) bool {
	return r.draining || slices.Contains(r.drainingTypes, t)
}

// rememberDrain begins or ends a persistent drain. An ordinary drain, as in a shutdown, changes nothing.
func (s *State) rememberDrain(d *protocol.SetDrain) {
	if !d.On {
		s.forgetDrain(d.Member.Node)
	} else if d.Persist {
		s.drained = sortedNodes(append(slices.Clone(s.drained), d.Member.Node))
	}
}

func (s *State) forgetDrain(node sharding.NodeID) {
	if i := slices.Index(s.drained, node); i >= 0 {
		s.drained = slices.Concat(s.drained[:i], s.drained[i+1:])
	}
}

// drainType turns a request into its entry; without one the Result is the answer.
func (m *Machine) drainType(q DrainType) (*protocol.Entry, Result) {
	n := m.state.newest(q.Node)
	if n == 0 {
		return nil, unknownNode(q.Node)
	}
	body := &protocol.SetTypeDrain{Member: m.state.slots[n].member, Type: q.Type, On: q.On}
	if r := m.state.mayDrainType(body); r.Code != "" {
		return nil, r
	}
	// Only the leader knows the reports, so this is not checked again at apply.
	t := m.state.typeAt(q.Type)
	hasRoom := func(who sharding.Member) bool { return who.Node != q.Node && m.state.fit(t, who) && !m.refuses(who) }
	if q.On && t.keepsState() && len(m.refusing) > 0 && !slices.ContainsFunc(m.living(), hasRoom) {
		return nil, refuse(CodeConflict, "every other node that hosts %s has a full or faulty disk: add a node first, "+
			"or see drover cluster replication", q.Type)
	}
	return &protocol.Entry{Kind: protocol.KindSetTypeDrain, SetTypeDrain: body}, Result{}
}

// mayDrainType is checked again at apply, so that concurrent drains cannot take too many hosts between them.
func (s *State) mayDrainType(d *protocol.SetTypeDrain) Result {
	if s.version < protocol.VersionOfTypeDrains {
		return refuse(CodeConflict, "draining one type needs cluster version %d, and version %d is active: run "+
			"drover cluster upgrade", protocol.VersionOfTypeDrains, s.version)
	}
	t, r := s.entryType(d.Type)
	if t == nil {
		return r
	}
	n, reg := s.registered(d.Member)
	switch {
	case reg == nil:
		return refuse(CodeUnknownNode, "%s is not registered", d.Member)
	case slices.Contains(reg.drainingTypes, t.name):
		return Result{}
	case !reg.hosts(t.name):
		return refuse(CodeConflict, "node %s does not host %s, so there is nothing to drain: drover cluster shards "+
			"%[2]s lists the nodes that do", d.Member.Node, t.name)
	case !d.On:
		return Result{}
	case s.hostsOf(t, n) == 0:
		return refuse(CodeConflict, "no other node can take the shards of %s from node %s: add a node first, or "+
			"cancel another drain with drover cluster drain --undo", t.name, d.Member.Node)
	}
	return s.keepsMinimum(t, n)
}

func (s *State) applySetTypeDrain(d *protocol.SetTypeDrain) Result {
	if r := s.mayDrainType(d); r.Code != "" {
		return r
	}
	n, reg := s.registered(d.Member)
	i, was := slices.BinarySearch(reg.drainingTypes, d.Type)
	if was == d.On {
		return Result{}
	}
	c := *reg
	c.changed = s.index
	if d.On {
		c.drainingTypes = slices.Insert(slices.Clone(reg.drainingTypes), i, d.Type)
		s.setRegistration(n, &c)
		s.stopCopying(s.typeAt(d.Type), n, "drains")
	} else {
		c.drainingTypes = slices.Delete(slices.Clone(reg.drainingTypes), i, i+1)
		s.setRegistration(n, &c)
		s.countHosts(s.typeAt(d.Type))
	}
	s.mapChanged()
	return Result{Members: true}
}
