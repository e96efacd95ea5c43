package coordinator

import (
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/sharding"
)

// Obstacles says why a shard is not where it should be. Each field is empty if it does not apply.
type Obstacles struct {
	// Blocked says why the shard has no owner, cannot leave a draining node, or was last refused a move.
	Blocked string
	// NoNode is the same as Blocked if the constraints leave the shard no node.
	NoNode string
	// Violation says which of its replicas and pins break the type's require, or the Require of its policy.
	Violation string
	// MissingRole is the role that the node with its state lacks.
	MissingRole string
	// Follows is its leading shard, and Apart says why that is on another node.
	Follows metadata.TypeShard
	Apart   string
}

// Misplaced counts the shards whose owners the Require of the type's policy forbids. Only the leader knows them.
func (m *Machine) Misplaced(name sharding.TypeName) int {
	if r := m.runs[name]; r != nil {
		return len(r.policy().Misplaced())
	}
	return 0
}

// Obstacles returns those of a shard. Only the leader knows Blocked, Follows and Apart.
func (m *Machine) Obstacles(name sharding.TypeName, shard sharding.ShardID) (o Obstacles) {
	s, t, i := m.state, m.state.Type(name), uint32(shard)
	if t == nil || i >= t.NumShards() {
		return o
	}
	if r := m.runs[name]; r != nil && !t.IsAlias(i) {
		o.Blocked, o.Apart = r.scheduler.Explain(i), r.scheduler.Apart(i)
		o.NoNode = r.scheduler.NoNode(i)
		if leading, follows := r.scheduler.LeadingShard(i); follows {
			o.Follows = metadata.TypeShard{Type: t.ColocateWith(), Shard: sharding.ShardID(leading)}
		}
	}
	if t.Owner(i) == 0 && t.StoreOf(i) != 0 {
		if reg := s.Registration(s.Newest(s.Store(t.StoreOf(i)).Node)); reg != nil {
			if g := reg.Region(name); g != nil && !slices.Contains(reg.Info.Roles, g.Role) {
				o.MissingRole = g.Role
			}
		}
	}
	o.Violation = t.Violation(i, o.Blocked != "")
	if r := m.runs[name]; r != nil && t.Owner(i) != 0 {
		if verdict := r.scheduler.Constraints().Check(i, t.Owner(i)); verdict.Kind == constraint.PolicyRule {
			o.Violation = strings.TrimSuffix(verdict.String()+", which has it; "+o.Violation, "; ")
		}
	}
	return o
}
