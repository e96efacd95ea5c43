package metadata

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol"
)

// A node's file may leave standby and min_replicas to the cluster. They then follow the number of hosts that require
// permits:
//
//	hosts      standby   min_replicas
//	1          0         1
//	2          1         2
//	3 or more  2         2
//
// The most hosts that the type has had at once count, so a failure never lowers either value. The defaults begin with
// cluster version 14, because a rollback could not lower min_replicas again.
//
// A policy's Require does not bind standbys. So hosts are not counted while the strategy has one, nor until a leader
// has put into the log that it has none.

// defaultMinimum is the default of min_replicas from two hosts on.
const defaultMinimum = 2

// adoptDefaults follows a change of the type's hosts, or of their files.
func (t *Type) adoptDefaults() {
	s := t.cluster
	if s.version < protocol.VersionOfSafeDefaults || !t.HasReplicas() {
		return
	}
	if t.minimum.Permitted < maxReplicas && !t.PolicyRequire().Possible() {
		t.minimum.Permitted = max(t.minimum.Permitted, uint8(min(len(t.permittedHosts(t.parsed)), maxReplicas)))
		delete(s.memberIndex().standbys, t)
	}
	leavesMinimum := func(n uint32) bool {
		g := s.slots[n].reg.Region(t.name)
		return g != nil && g.Hosts && g.DefaultMinReplicas
	}
	if t.minimum.Filed < t.DefaultMinReplicas() && t.minimum.Permitted > 1 &&
		slices.ContainsFunc(s.Slots(), leavesMinimum) {
		t.raiseMinimum(t.DefaultMinReplicas())
		t.countHosts()
	}
}

// DefaultMinReplicas returns the min_replicas of a file that leaves it to the cluster.
func (t *Type) DefaultMinReplicas() uint8 { return min(max(t.minimum.Permitted, 1), defaultMinimum) }

// defaultStandbys returns the standby of a file that leaves it to the cluster.
func (t *Type) defaultStandbys() int { return max(int(t.minimum.Permitted), 1) - 1 }

// FiledMinReplicas returns the min_replicas that a node's file asks for.
func (t *Type) FiledMinReplicas(g *protocol.RegionInfo) int {
	if g.DefaultMinReplicas {
		return int(t.DefaultMinReplicas())
	}
	return max(int(g.MinReplicas), 1)
}

// mostStandbys returns what StandbysWanted becomes once the type has enough hosts.
func (t *Type) mostStandbys() int {
	if t.leavesStandby() && t.PolicyRequire() != protocol.RequirePresent {
		return protocol.MaxStandbys
	}
	return t.StandbysWanted()
}

// leavesStandby reports whether the file of some host leaves standby to the cluster.
func (t *Type) leavesStandby() bool {
	return slices.ContainsFunc(t.cluster.Slots(), func(n uint32) bool {
		g := t.cluster.slots[n].reg.Region(t.name)
		return g != nil && g.Hosts && g.DefaultStandby
	})
}
