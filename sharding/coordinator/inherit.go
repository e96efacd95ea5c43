package coordinator

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// A follower without a require of its own has that of its leading type, also while colocate_with is not in force.
// Otherwise its replicas would go to forbidden nodes whenever they cannot follow.
//
// The inherited rule is replicated, because it takes effect like any other. An operator's request applies it at once
// and confirms it. After a registration or an activation it has only the leading type's confirmations, and waits while
// it would stop the follower.

// ownRules returns the rules of a type without what it inherits.
func (t *typeState) ownRules() selector.Rules {
	own := t.parsed
	if t.rules.LeadingRequire != "" {
		own.Require = nil
	}
	return own
}

// inheritance returns the require that a type with some rules of its own gets from the named type, or nil.
func (s *State) inheritance(own selector.Rules, name sharding.TypeName) selector.Selector {
	leading := s.typeAt(name)
	if s.version < protocol.VersionOfRecovery || leading == nil || len(own.Require) > 0 {
		return nil
	}
	return leading.ownRules().Require
}

// inheritRequire brings a type's inherited rule up to date, and reports whether it has applied one or removed it.
func (s *State) inheritRequire(t *typeState, confirms bool) bool {
	next := t.ownRules()
	inherited := s.inheritance(next, t.rules.ColocateWith)
	text := inherited.String()
	if text == t.rules.LeadingRequire && (!confirms || text == "") {
		return false
	}
	next.Require = inherited
	switch {
	case confirms || text == "":
		t.rules.Confirmed = s.unpermitted(t, next)
	case s.wouldStop(t, next):
		return false
	default:
		t.rules.Confirmed = slices.Clone(s.typeAt(t.rules.ColocateWith).rules.Confirmed)
	}
	t.parsed, t.nodes, t.rules.LeadingRequire = next, nil, text
	s.applyRequire(t, s.members()...)
	return true
}

// inheritAll updates every follower without an operator's confirmation, and reports whether any has changed.
func (s *State) inheritAll() (changed bool) {
	for _, t := range s.types {
		if s.inheritRequire(t, false) {
			changed = true
		}
	}
	return changed
}

// mayInherit refuses a request by which a follower would get a require that stops it.
func (s *State) mayInherit(t *typeState, inherited selector.Selector) Result {
	if len(inherited) > 0 && s.wouldStop(t, selector.Rules{Require: inherited}) {
		return refuse(CodeConflict, "%s would inherit require = %q, which too few of its hosts match: give it a "+
			"require of its own first, or add --force", t.name, inherited)
	}
	return Result{}
}

// mayPassOn checks mayInherit for a type that is to get some rules of its own, and for its followers.
func (s *State) mayPassOn(t *typeState, e *protocol.SetRule, own selector.Rules) Result {
	switch {
	case e.Force || e.Rule == protocol.RulePrefer || s.version < protocol.VersionOfRecovery:
		return Result{}
	case e.Rule == protocol.RuleColocate:
		return s.mayInherit(t, s.inheritance(own, leadingIn(e)))
	}
	for _, f := range s.followersOf(t.name) {
		if r := s.mayInherit(f, own.Require); r.Code != "" && f.rules.Require == "" {
			return r
		}
	}
	return s.mayInherit(t, s.inheritance(own, t.rules.ColocateWith))
}

// waitingInheritance says why a follower does not have the require of its leading type yet, or returns "".
func (s *State) waitingInheritance(t *typeState) string {
	leading := s.typeAt(t.rules.ColocateWith)
	if leading == nil || leading.rules.Require == "" || len(t.parsed.Require) > 0 {
		return ""
	}
	why := "too few of its hosts match it: add hosts, or give it a require of its own"
	if s.version < protocol.VersionOfRecovery {
		why = fmt.Sprintf("that needs cluster version %d: set type.%s.require too", protocol.VersionOfRecovery, t.name)
	}
	return fmt.Sprintf("%s does not inherit require = %q from %s, because %s", t.name, leading.rules.Require,
		leading.name, why)
}
