package metadata

import (
	"slices"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A follower without a require of its own has that of its leading type, also while colocate_with is not in force.
// Otherwise its replicas would go to forbidden nodes whenever they cannot follow.
//
// The inherited rule is replicated, because it takes effect like any other. An operator's request applies it at once
// and confirms it. After a registration or an activation it has only the leading type's confirmations, and waits while
// it would stop the follower.

// ownRules returns the rules of a type without what it inherits.
func (t *Type) ownRules() selector.Rules {
	own := t.parsed
	if t.rules.LeadingRequire != "" {
		own.Require = nil
	}
	return own
}

// inheritance returns the require that a type with some rules of its own gets from the named type, or nil.
func (s *State) inheritance(own selector.Rules, name sharding.TypeName) selector.Selector {
	leading := s.Type(name)
	if s.version < protocol.VersionOfRecovery || leading == nil || len(own.Require) > 0 {
		return nil
	}
	return leading.ownRules().Require
}

// inheritRequire brings a type's inherited rule up to date, and reports whether it has applied one or removed it.
func (t *Type) inheritRequire(confirms bool) bool {
	next := t.ownRules()
	inherited := t.cluster.inheritance(next, t.rules.ColocateWith)
	text := inherited.String()
	if text == t.rules.LeadingRequire && (!confirms || text == "") {
		return false
	}
	next.Require = inherited
	switch {
	case confirms || text == "":
		t.rules.Confirmed = t.unpermitted(next)
	case t.wouldStop(next):
		return false
	default:
		t.rules.Confirmed = slices.Clone(t.cluster.Type(t.rules.ColocateWith).rules.Confirmed)
	}
	t.parsed, t.nodes, t.rules.LeadingRequire = next, nil, text
	t.applyRequire(t.cluster.Slots()...)
	return true
}

// inheritAll updates every follower without an operator's confirmation, and reports whether any has changed.
func (s *State) inheritAll() (changed bool) {
	for _, t := range s.types {
		inherited := t.inheritRequire(false)
		changed = changed || inherited
	}
	return changed
}

// checkInherited refuses a request by which a follower would get a require that stops it.
func (t *Type) checkInherited(inherited selector.Selector) Result {
	if len(inherited) > 0 && t.wouldStop(selector.Rules{Require: inherited}) {
		return refuse(CodeConflict, "%s would inherit require = %q, which too few of its hosts match: give it a "+
			"require of its own first, or add --force", t.name, inherited)
	}
	return Result{}
}

// checkInheritance checks checkInherited for a type that is to get some rules of its own, and for its followers.
func (t *Type) checkInheritance(e *protocol.SetRule, own selector.Rules) Result {
	s := t.cluster
	switch {
	case e.Force || e.Rule == protocol.RulePrefer || s.version < protocol.VersionOfRecovery:
		return Result{}
	case e.Rule == protocol.RuleColocate:
		return t.checkInherited(s.inheritance(own, leadingIn(e)))
	}
	for _, f := range s.FollowersOf(t.name) {
		if r := f.checkInherited(own.Require); r.Code != "" && f.rules.Require == "" {
			return r
		}
	}
	return t.checkInherited(s.inheritance(own, t.rules.ColocateWith))
}
