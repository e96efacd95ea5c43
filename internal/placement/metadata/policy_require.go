package metadata

import (
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/protocol"
)

// Only the leader can evaluate the Require of a policy (package constraint). The log has just whether
// the active strategy has one. That decides on the default standbys, and spares later leaders the question.

// PolicyRequire returns whether the type's strategy has a Require. No built-in strategy has, but the log outranks that
// label, which v0.9.0 let any module have.
func (t *Type) PolicyRequire() protocol.RequireStatus {
	switch {
	case t.strategy.Seq == 0 && t.awaitsFiledModule():
		return protocol.RequireUnknown
	case t.strategy.Require == protocol.RequireUnknown && !mayBePolicy(&t.strategy.Spec):
		return protocol.RequireAbsent
	}
	return t.strategy.Require
}

func mayBePolicy(spec *protocol.StrategySpec) bool {
	return spec.Digest != [32]byte{} && !strings.HasPrefix(spec.Source, "builtin:")
}

// awaitsFiledModule reports whether a node's file may bring a policy as the type's first strategy.
func (t *Type) awaitsFiledModule() bool {
	return slices.ContainsFunc(t.cluster.Slots(), func(n uint32) bool {
		g := t.cluster.slots[n].reg.Region(t.name)
		return g != nil && (g.Hosts || g.Workers != nil) && mayBePolicy(&g.Strategy)
	})
}

// UnboundStandbys counts the shards with standbys, if the type's policy has a Require, which does not bind those.
func (t *Type) UnboundStandbys() (shards int) {
	if t.strategy.Require != protocol.RequirePresent {
		return 0
	}
	for _, i := range t.replicatedShards() {
		if !t.copies[i].Standby.IsZero() {
			shards++
		}
	}
	return shards
}

// PolicyWarning says what the Require of the type's policy means for its standbys, or returns "".
func (t *Type) PolicyWarning() string {
	const advice = "put the rule into the type's own require, and use Prefer in the policy"
	switch {
	case !t.HasReplicas() || t.strategy.Require != protocol.RequirePresent:
	case t.StandbysWanted() > 0:
		return fmt.Sprintf("%s has standbys, which the Require of its policy does not bind, so a forbidden node may "+
			"get its data and take over: %s, or set standby = 0 and min_replicas = 1", t.name, advice)
	case t.leavesStandby():
		return fmt.Sprintf("%s gets no standbys by default, because the Require of its policy would not bind them: "+
			"to have standbys, %s; otherwise set standby = 0", t.name, advice)
	}
	return ""
}
