package metadata

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A member drains as a whole, or single types. Placement treats both alike (registration.drains), and the member's
// region knows of neither: it hands shards off when asked, and routes as before. Each drain is set and canceled on
// its own, and all of them end with the registration. Only a persistent drain of a whole node begins again with the
// next one.

// drains reports whether the member gives up its shards and standbys of a type, and gets no new ones.
func (r *Registration) drains(t sharding.TypeName) bool {
	return r.Draining || slices.Contains(r.drainingTypes, t)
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

// CheckTypeDrain is checked again at apply, so that concurrent drains cannot take too many hosts between them.
func (s *State) CheckTypeDrain(d *protocol.SetTypeDrain) Result {
	if s.version < protocol.VersionOfTypeDrains {
		return refuse(CodeConflict, "draining one type needs cluster version %d, and version %d is active: run "+
			"drover cluster upgrade", protocol.VersionOfTypeDrains, s.version)
	}
	t, r := s.FindType(d.Type)
	if t == nil {
		return r
	}
	n, reg := s.Registered(d.Member)
	switch {
	case reg == nil:
		return refuse(CodeUnknownNode, "%s is not registered", d.Member)
	case slices.Contains(reg.drainingTypes, t.name):
		return Result{}
	case !reg.Hosts(t.name):
		return refuse(CodeConflict, "node %s does not host %s, so there is nothing to drain: drover cluster shards "+
			"%[2]s lists the nodes that do", d.Member.Node, t.name)
	case !d.On:
		return Result{}
	case t.hostsOf(n) == 0:
		return refuse(CodeConflict, "no other node can take the shards of %s from node %s: add a node first, or "+
			"cancel another drain with drover cluster drain --undo", t.name, d.Member.Node)
	}
	return t.checkMinimumWithout(n)
}

func (s *State) applySetTypeDrain(d *protocol.SetTypeDrain) Result {
	if r := s.CheckTypeDrain(d); r.Code != "" {
		return r
	}
	n, reg := s.Registered(d.Member)
	i, was := slices.BinarySearch(reg.drainingTypes, d.Type)
	if was == d.On {
		return Result{}
	}
	c := *reg
	c.changed = s.index
	if d.On {
		c.drainingTypes = slices.Insert(slices.Clone(reg.drainingTypes), i, d.Type)
		s.setRegistration(n, &c)
		s.Type(d.Type).stopCopying(n, "drains")
	} else {
		c.drainingTypes = slices.Delete(slices.Clone(reg.drainingTypes), i, i+1)
		s.setRegistration(n, &c)
		s.Type(d.Type).countHosts()
		s.Type(d.Type).adoptDefaults()
	}
	s.mapChanged()
	return Result{Members: true}
}
