package coordinator

import (
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/sharding"
)

// Obstacles says why a shard is not where it should be. Each field is empty if it does not apply.
type Obstacles struct {
	// Blocked says why the shard has no owner, cannot leave a draining node, or was last refused a move.
	Blocked string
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
		return len(r.scheduler.Rules().Misplaced())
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
	if r, owner := m.runs[name], s.MemberAt(t.Owner(i)); r != nil && r.scheduler.Rules().Broken(i, owner) != "" {
		text := fmt.Sprintf("%s %s has it, and the policy's %s forbids that %[1]s", t.OwnerNoun(), owner.Node,
			r.scheduler.Rules().Broken(i, owner))
		o.Violation = strings.TrimSuffix(text+"; "+o.Violation, "; ")
	}
	return o
}
