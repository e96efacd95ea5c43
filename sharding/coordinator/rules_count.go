package coordinator

import (
	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/sharding"
)

// The term atleast of require forbids no node, so no entry is checked against it: only the scheduler acts on it.

// mayCount refuses a count that a type's standbys or hosts cannot meet.
func (s *State) mayCount(t *typeState, under selector.Rules) Result {
	least, of := under.Require.Count()
	if least == 0 {
		return Result{}
	}
	if !t.keepsState() || least > s.standbysWanted(t) {
		return refuse(CodeConflict, "atleast %d needs standby = %[1]d or more, and %s has %d: to restrict all "+
			"replicas, write %q without atleast", least, t.name, s.standbysWanted(t), of)
	}
	hosts := 0
	for _, n := range s.permittedHosts(t, under) {
		if of.Matches(s.labelsOf(n)) {
			hosts++
		}
	}
	if hosts < least {
		return refuse(CodeConflict, "%q matches %s of %s, and atleast needs %d: check the labels with drover cluster "+
			"members, or add --force", of, count(hosts, "host"), t.name, least)
	}
	return Result{}
}

// belowCount returns how many of the shards in [from, to) have too few in-sync replicas on running nodes that count.
func (s *State) belowCount(t *typeState, under selector.Rules, from, to uint32) (shards int) {
	least, of := under.Require.Count()
	if least == 0 {
		return 0
	}
	counted := map[sharding.Incarnation]int{}
	for _, n := range s.members() {
		if of.Matches(s.labelsOf(n)) {
			counted[s.storeAt(n)] = 1
		}
	}
	for i := from; i < to; i++ {
		if t.storeOf(i) == 0 {
			continue
		}
		replicas := 0
		for _, store := range s.copiesOf(t, i).Set {
			replicas += counted[store]
		}
		if replicas < least {
			shards++
		}
	}
	return shards
}
