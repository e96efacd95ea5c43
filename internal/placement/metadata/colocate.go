package metadata

import (
	"fmt"
	"strings"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/sharding"
)

// colocate_with is replicated like the other rules, but no move is checked against it: only the scheduler acts on it.
// So a rule from a file may be in the log and not in force, for example until its type has been resharded. An
// operator's rule is refused unless it would be in force, and so is a reshard or a drop that would end that.

// CanFollow reports whether the type's shards can be kept with those of another.
func (t *Type) CanFollow(leading *Type) bool {
	return leading.rules.ColocateWith == "" && leading.persistence == t.persistence &&
		t.workers == nil && leading.workers == nil && layout.Reaches(leading.Goal(), t.numShards)
}

// FollowersOf returns the types whose rule names a type, whether it is in force or not.
func (s *State) FollowersOf(name sharding.TypeName) (followers []*Type) {
	for _, t := range s.types {
		if t.rules.ColocateWith == name {
			followers = append(followers, t)
		}
	}
	return followers
}

// whyNotFollow says why a type cannot follow another, and what to do. It is empty if it can.
func (t *Type) whyNotFollow(name sharding.TypeName) string {
	leading, followers := t.cluster.Type(name), t.cluster.FollowersOf(t.name)
	switch {
	case leading == nil:
		return fmt.Sprintf("the cluster has no type %.64q: check the name, or start a node that has it", name)
	case leading == t:
		return "a type cannot follow itself: name another"
	case t.workers != nil || leading.workers != nil:
		return "a worker belongs to one type, so worker types share no owner with others: remove colocate_with"
	case len(followers) > 0:
		return fmt.Sprintf("%s follows %s, and there are no chains: co-locate both with %s, %[1]s first",
			followers[0].name, t.name, name)
	case t.CanFollow(leading):
		return ""
	case leading.rules.ColocateWith != "":
		return fmt.Sprintf("%s follows %s, and there are no chains: name %[2]s", name, leading.rules.ColocateWith)
	case leading.persistence != t.persistence:
		return fmt.Sprintf("%s and %s differ in persistence: give them the same", t.name, name)
	case layout.Reaches(t.numShards, leading.Goal()):
		return fmt.Sprintf("%s has fewer shards than %s: run drover cluster reshard %[1]s --shards %[3]d", t.name, name,
			leading.Goal())
	}
	return fmt.Sprintf("%s has %d shards, which is not the %d of %s times a power of two: restore a backup of it into "+
		"that many", t.name, t.numShards, leading.Goal(), name)
}

// adoptColocation takes the rule of a node's file, unless the type has had one or that would make a chain.
func (t *Type) adoptColocation(g *protocol.RegionInfo) {
	namesAnother := g.ColocateWith != "" && g.ColocateWith != t.name
	if namesAnother && !t.rules.ColocateSet && len(t.cluster.FollowersOf(t.name)) == 0 {
		t.rules.ColocateWith, t.rules.ColocateSet = g.ColocateWith, true
	}
}

// leadingIn returns the type that a SetRule of colocate_with names, or "" if it removes the rule.
func leadingIn(e *protocol.SetRule) sharding.TypeName {
	return sharding.TypeName(strings.Join(e.Selectors, ","))
}

func (t *Type) checkColocation(leading sharding.TypeName) Result {
	if why := t.whyNotFollow(leading); leading != "" && why != "" {
		return refuse(CodeConflict, "%s cannot be co-located: %s", t.name, why)
	}
	return Result{}
}

// outgrownFollower returns a follower that has fewer shards than a type would get, or nil.
func (t *Type) outgrownFollower(shards uint32) *Type {
	for _, f := range t.cluster.FollowersOf(t.name) {
		if f.CanFollow(t) && f.numShards < shards {
			return f
		}
	}
	return nil
}
