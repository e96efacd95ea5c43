package coordinator

import (
	"fmt"
	"strings"

	"github.com/droverhq/drover/internal/data/split"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// colocate_with is replicated like the other rules, but no entry is checked against it: only the scheduler acts on it.
// So a rule from a file may be in the log and not in force, for example until its type has been resharded. An
// operator's rule is refused unless it would be in force, and so is a reshard or a drop that would end that.

// maxApartListed bounds the shards that a Colocation names.
const maxApartListed = 100

// Colocation describes the rule colocate_with of a type. It is zero if there is none.
type Colocation struct {
	Leading sharding.TypeName
	// Inactive says why the rule is not in force, and what to do. It is empty if it is in force.
	Inactive string
	// Apart counts the shards whose owner is not that of their leading shard. ApartShards has the first of them.
	Apart       int
	ApartShards []sharding.ShardID
}

// leadingType returns the type that another follows, or nil if it has no rule in force.
func (s *State) leadingType(t *typeState) *typeState {
	if t.rules.ColocateWith == "" {
		return nil
	}
	if leading := s.typeAt(t.rules.ColocateWith); leading != nil && t.canFollow(leading) {
		return leading
	}
	return nil
}

func (t *typeState) canFollow(leading *typeState) bool {
	return leading.rules.ColocateWith == "" && leading.persistence == t.persistence &&
		split.Reaches(leading.goal(), t.numShards)
}

// followersOf returns the types whose rule names a type, whether it is in force or not.
func (s *State) followersOf(name sharding.TypeName) (followers []*typeState) {
	for _, t := range s.types {
		if t.rules.ColocateWith == name {
			followers = append(followers, t)
		}
	}
	return followers
}

// whyNotFollow says why a type cannot follow another, and what to do. It is empty if it can.
func (s *State) whyNotFollow(t *typeState, name sharding.TypeName) string {
	leading, followers := s.typeAt(name), s.followersOf(t.name)
	switch {
	case leading == nil:
		return fmt.Sprintf("the cluster has no type %.64q: check the name, or start a node that has it", name)
	case leading == t:
		return "a type cannot follow itself: name another"
	case len(followers) > 0:
		return fmt.Sprintf("%s follows %s, and there are no chains: co-locate both with %s, %[1]s first",
			followers[0].name, t.name, name)
	case t.canFollow(leading):
		return ""
	case leading.rules.ColocateWith != "":
		return fmt.Sprintf("%s follows %s, and there are no chains: name %[2]s", name, leading.rules.ColocateWith)
	case leading.persistence != t.persistence:
		return fmt.Sprintf("%s and %s differ in persistence: give them the same", t.name, name)
	case split.Reaches(t.numShards, leading.goal()):
		return fmt.Sprintf("%s has fewer shards than %s: run drover cluster reshard %[1]s --shards %[3]d", t.name, name,
			leading.goal())
	}
	return fmt.Sprintf("%s has %d shards, which is not the %d of %s times a power of two: restore a backup of it into "+
		"that many", t.name, t.numShards, leading.goal(), name)
}

// takeColocation takes the rule of a node's file, unless the type has had one or that would make a chain.
func (s *State) takeColocation(t *typeState, g *protocol.RegionInfo) {
	if g.ColocateWith != "" && g.ColocateWith != t.name && !t.rules.ColocateSet && len(s.followersOf(t.name)) == 0 {
		t.rules.ColocateWith, t.rules.ColocateSet = g.ColocateWith, true
	}
}

// leadingIn returns the type that a SetRule of colocate_with names, or "" if it removes the rule.
func leadingIn(e *protocol.SetRule) sharding.TypeName {
	return sharding.TypeName(strings.Join(e.Selectors, ","))
}

func (s *State) mayColocate(t *typeState, leading sharding.TypeName) Result {
	if why := s.whyNotFollow(t, leading); leading != "" && why != "" {
		return refuse(CodeConflict, "%s cannot be co-located: %s", t.name, why)
	}
	return Result{}
}

// outgrownFollower returns a follower that has fewer shards than a type would get, or nil.
func (s *State) outgrownFollower(t *typeState, shards uint32) *typeState {
	for _, f := range s.followersOf(t.name) {
		if f.canFollow(t) && f.numShards < shards {
			return f
		}
	}
	return nil
}

// leadingShard returns the shard of this type that a follower's shard follows. An alias stands for its parent.
func (t *typeState) leadingShard(follower uint32) uint32 {
	if i := follower % t.numShards; !t.isAlias(i) {
		return i
	}
	return follower % t.whole()
}

// colocation returns the status that a type has, or would have, if it follows the named one.
func (s *State) colocation(t *typeState, name sharding.TypeName) Colocation {
	c := Colocation{Leading: name}
	if name == "" {
		return c
	}
	if c.Inactive = s.whyNotFollow(t, name); c.Inactive != "" {
		return c
	}
	leading := s.typeAt(name)
	for i, owner := range t.owner {
		if with := leading.owner[leading.leadingShard(uint32(i))]; owner == 0 || with == 0 || with == owner ||
			t.isAlias(uint32(i)) {
			continue
		}
		if c.Apart++; c.Apart <= maxApartListed {
			c.ApartShards = append(c.ApartShards, sharding.ShardID(i))
		}
	}
	return c
}
