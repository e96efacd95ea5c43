package coordinator

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/cluster/scheduler"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// Placement rules are replicated state, so they also hold for the decisions that cannot wait for a strategy. The first
// file that has a rule puts it into the log. After that only an operator changes it.
//
// A node that require forbids is not eligible: no entry gives it a shard or a new replica (I33). The one exception is
// failover, which gives it a shard whose state it has if no permitted replica can serve (see successors.go).
//
// What a forbidden node has already leaves it only once an operator has confirmed that, by setting the rule or by a
// drain. So a mistake in a file, such as a lost tag, moves no data. Nor may a mistyped rule stop a type that is in use:
// a file's require waits until enough hosts match it.

// rules is the replicated state of a type's placement rules.
type rules struct {
	Require string   `cbor:"0,keyasint,omitempty"`
	Prefer  []string `cbor:"1,keyasint,omitempty"`
	// A rule that has been set, even if it was removed since, is no longer taken from files.
	RequireSet bool `cbor:"2,keyasint,omitempty"`
	PreferSet  bool `cbor:"3,keyasint,omitempty"`
	// Confirmed are the nodes that were forbidden or absent when an operator set require, and have not been permitted
	// since. They are sorted.
	Confirmed []sharding.NodeID `cbor:"4,keyasint,omitempty"`
	// Inherited are the shards that a forbidden node has taken over. They leave it without a confirmation.
	Inherited scheduler.ShardSet `cbor:"5,keyasint,omitempty"`
	// ColocateWith is the leading type (colocate.go). ColocateSet is like RequireSet.
	ColocateWith sharding.TypeName `cbor:"6,keyasint,omitempty"`
	ColocateSet  bool              `cbor:"7,keyasint,omitempty"`
	// LeadingRequire is the require that the type inherits (inherit.go). It is empty unless Require is.
	LeadingRequire string `cbor:"8,keyasint,omitempty" since:"10"`
	// Removals are sorted by node (rules_stale.go). A type without rules has them too, for a later require.
	Removals []removal `cbor:"9,keyasint,omitempty" since:"11"`
}

func (r rules) clone() rules {
	r.Inherited, r.Removals = slices.Clone(r.Inherited), slices.Clone(r.Removals)
	return r
}

// SetRule changes a placement rule of a type.
type SetRule struct{ Body protocol.SetRule }

func (SetRule) request() {}

func (s *State) hasRules() bool { return s.version >= protocol.VersionOfRules }

// labelsOf returns those of a registered member. They are the labels of its node's newest process, because an older one
// stands for the same store.
func (s *State) labelsOf(n uint32) selector.Labels {
	name := s.slots[n].member.Node
	info := &s.slots[s.newest(name)].reg.info
	return selector.Labels{Name: string(name), Zone: info.Zone, Tags: info.Tags}
}

// require returns the rule that is in force, whether it is the type's own or inherited.
func (r *rules) require() string { return cmp.Or(r.Require, r.LeadingRequire) }

// setRules replaces a type's own rules. An inherited require stays unless they have one.
func (t *typeState) setRules(own selector.Rules) {
	t.rules.Require, t.rules.Prefer = own.Texts()
	if len(own.Require) > 0 {
		t.rules.LeadingRequire = ""
	} else if t.rules.LeadingRequire != "" {
		own.Require = t.parsed.Require
	}
	t.parsed, t.nodes = own, nil
}

// checkKeys refuses rules that servers of the active version cannot parse, and would therefore apply differently.
func (s *State) checkKeys(r selector.Rules) error {
	// A node that is refused for its file blocks the activation, so the rule has to be removed first.
	const hint = "leave the rule out, also from node.toml, until you have run drover cluster upgrade --activate"
	if least, _ := r.Require.Count(); least > 0 && s.version < protocol.VersionOfRecovery {
		return fmt.Errorf("atleast needs cluster version %d, and version %d is active: %s",
			protocol.VersionOfRecovery, s.version, hint)
	}
	if key := r.PrefixedKey(); key != "" && s.version < protocol.VersionOfRecovery {
		return fmt.Errorf("a key with a slash, such as %q, needs cluster version %d, and version %d is active: %s",
			key, protocol.VersionOfRecovery, s.version, hint)
	}
	return nil
}

// filedRules parses the rules of a node's file.
func (s *State) filedRules(g *protocol.RegionInfo) (selector.Rules, error) {
	filed, err := selector.ParseRules(g.Require, g.Prefer)
	return filed, cmp.Or(err, s.checkKeys(filed))
}

// takeRules follows the registration of a member. It takes the rules of its file, and applies those of each type to it.
func (s *State) takeRules(n uint32) {
	if !s.hasRules() {
		return
	}
	for _, g := range s.slots[n].reg.regions {
		t := s.typeAt(g.Type)
		s.takeColocation(t, &g)
		filed, err := s.filedRules(&g)
		takesRequire := len(filed.Require) > 0 && !t.rules.RequireSet && !s.wouldStop(t, filed)
		takesPrefer := len(filed.Prefer) > 0 && !t.rules.PreferSet
		if err != nil || !takesRequire && !takesPrefer { // a leader refuses a node with a bad rule
			continue
		}
		next := t.ownRules()
		if takesRequire {
			next.Require, t.rules.RequireSet = filed.Require, true
			t.rules.Confirmed = nil // they were confirmed for an inherited rule
		}
		if takesPrefer {
			next.Prefer, t.rules.PreferSet = filed.Prefer, true
		}
		t.setRules(next)
		s.applyRequire(t, s.members()...)
	}
	s.inheritAll()
	for _, t := range s.types {
		s.followLabels(t, n)
	}
}

// wouldStop reports whether a type is in use, and some rules would leave it too few hosts to take writes.
func (s *State) wouldStop(t *typeState, under selector.Rules) bool {
	return len(s.permittedHosts(t, under)) < int(t.minimum.ofNewShard()) &&
		slices.ContainsFunc(t.epoch, func(e sharding.Epoch) bool { return e != 0 })
}

// waitingRules returns a warning for each require in a registration that wouldStop has kept from the log, for each
// colocate_with that is not in force, and for each require that a follower has not inherited.
func (s *State) waitingRules(r *protocol.RegisterNode) (notes []Note) {
	for _, g := range r.Regions {
		if t := s.typeAt(g.Type); t != nil && s.hasRules() && g.Require != "" && !t.rules.RequireSet {
			notes = append(notes, Note{Kind: NoteRuleSet, Level: Warn, Type: t.name, Text: fmt.Sprintf(
				"require = %q of %s in the file of node %s is not in force, because too few hosts match it: check "+
					"the rule and the labels with drover cluster members", g.Require, t.name, r.Member.Node)})
		}
		if t := s.typeAt(g.Type); t != nil && t.rules.ColocateWith != "" && s.leadingType(t) == nil {
			notes = append(notes, Note{Kind: NoteRuleSet, Level: Warn, Type: t.name, Text: fmt.Sprintf(
				"colocate_with of %s is not in force: %s", t.name, s.whyNotFollow(t, t.rules.ColocateWith))})
		}
		if t := s.typeAt(g.Type); t != nil && s.waitingInheritance(t) != "" {
			notes = append(notes, Note{Kind: NoteRuleSet, Level: Warn, Type: t.name, Text: s.waitingInheritance(t)})
		}
	}
	return notes
}

// followLabels applies a type's require to a member whose labels may have changed.
func (s *State) followLabels(t *typeState, n uint32) {
	if len(t.parsed.Require) == 0 {
		return
	}
	name := s.slots[n].member.Node
	for _, process := range s.members() {
		if s.slots[process].member.Node == name {
			s.applyRequire(t, process)
		}
	}
	if k, is := slices.BinarySearch(t.rules.Confirmed, name); is && !s.node(t, n).Forbidden {
		t.rules.Confirmed = slices.Concat(t.rules.Confirmed[:k], t.rules.Confirmed[k+1:])
	}
}

// applyRequire publishes whether some members are forbidden, and ends the copies in progress to those that are.
func (s *State) applyRequire(t *typeState, members ...uint32) {
	for _, n := range members {
		reg := *s.slots[n].reg
		reg.changed = s.index
		s.setRegistration(n, &reg)
		if s.node(t, n).Forbidden && !s.off.Rules.StopCopies {
			s.stopCopying(t, n, "is forbidden by require")
		}
	}
}

// badRules says what is wrong with the rules in a registration, or returns "".
func (s *State) badRules(msg *protocol.Register) string {
	for i := range msg.Regions {
		if g := &msg.Regions[i]; g.KeySeparator != "" && !s.hasRules() { // the log would drop it
			return fmt.Sprintf("type %s: key_separator needs cluster version %d", g.Type, protocol.VersionOfRules)
		}
		if _, err := s.filedRules(&msg.Regions[i]); err != nil {
			return fmt.Sprintf("type %s: %v", msg.Regions[i].Type, err)
		}
	}
	return ""
}

// maySetRule returns a type and the rules of its own that it would have, or nil and the refusal.
func (s *State) maySetRule(e *protocol.SetRule) (t *typeState, next selector.Rules, r Result) {
	if !s.hasRules() {
		return nil, next, refuse(CodeConflict, "placement rules need cluster version %d, and version %d is active: "+
			"run drover cluster upgrade", protocol.VersionOfRules, s.version)
	}
	if t, r = s.entryType(e.Type); t == nil {
		return nil, next, r
	}
	var err error
	next = t.ownRules()
	switch e.Rule {
	case protocol.RuleRequire:
		next.Require, err = selector.ParseRequire(strings.Join(e.Selectors, ","))
	case protocol.RulePrefer:
		next.Prefer, err = selector.ParsePrefer(e.Selectors)
	case protocol.RuleColocate:
		if r := s.mayColocate(t, leadingIn(e)); r.Code != "" {
			return nil, next, r
		}
	default:
		err = errors.New("there is no such rule")
	}
	if err := cmp.Or(err, s.checkKeys(next)); err != nil {
		return nil, next, refuse(CodeRefused, "%.20s: %v", e.Rule, err)
	}
	if e.Rule == protocol.RuleRequire && len(next.Require) > 0 && !e.Force {
		if r := s.mayCount(t, next); r.Code != "" {
			return nil, next, r
		}
		if hosts, needed := len(s.permittedHosts(t, next)), s.standbysWanted(t)+1; hosts < needed {
			return nil, next, refuse(CodeConflict, "require = %q would leave %s with %s, and it needs %d "+
				"(standby + 1): check the labels with drover cluster members, or add --force", next.Require, t.name,
				count(hosts, "host"), needed)
		}
	}
	if r := s.mayPassOn(t, e, next); r.Code != "" {
		return nil, next, r
	}
	return t, next, Result{}
}

// permittedHosts returns the slots of the nodes that could get replicas of a type under some rules.
func (s *State) permittedHosts(t *typeState, under selector.Rules) []uint32 {
	return slices.DeleteFunc(slices.Clone(s.members()), func(n uint32) bool {
		reg := s.slots[n].reg
		return s.newest(s.slots[n].member.Node) != n || !reg.hosts(t.name) || reg.drains(t.name) && !reg.ends ||
			!under.Permits(s.labelsOf(n))
	})
}

func (s *State) applySetRule(e *protocol.SetRule) Result {
	t, next, r := s.maySetRule(e)
	if t == nil {
		return r
	}
	if e.Rule == protocol.RuleColocate {
		t.rules.ColocateWith, t.rules.ColocateSet = leadingIn(e), true
		s.inheritRequire(t, true)
		return Result{Members: true}
	}
	if e.Rule == protocol.RulePrefer {
		t.rules.PreferSet = true
	} else {
		t.rules.RequireSet, t.rules.Confirmed = true, s.unpermitted(t, next)
	}
	t.setRules(next)
	s.applyRequire(t, s.members()...)
	if e.Rule == protocol.RuleRequire {
		for _, f := range append(s.followersOf(t.name), t) {
			s.inheritRequire(f, true)
		}
	}
	return Result{Members: true}
}

// unpermitted returns the nodes that some rules forbid, and the absent ones with replicas, whose labels are not known.
func (s *State) unpermitted(t *typeState, under selector.Rules) []sharding.NodeID {
	if len(under.Require) == 0 {
		return nil
	}
	nodes := slices.DeleteFunc(s.StoreNodes(t.name), func(node sharding.NodeID) bool { return s.newest(node) != 0 })
	for _, n := range s.members() {
		if !under.Permits(s.labelsOf(n)) {
			nodes = append(nodes, s.slots[n].member.Node)
		}
	}
	return sortedNodes(nodes)
}

// pin returns the node to which a shard is pinned, or "". A pin to a forbidden node is ignored.
func (s *State) pin(t *typeState, i uint32) sharding.NodeID {
	pin := t.pins[i]
	if pin != "" && len(t.parsed.Require) > 0 && s.node(t, s.newest(pin)).Forbidden {
		return ""
	}
	return pin
}

// mayPlaceOn refuses an operator's request to put a shard on a forbidden node.
func (s *State) mayPlaceOn(t *typeState, node sharding.NodeID) Result {
	if s.node(t, s.newest(node)).Forbidden {
		return refuse(CodeRefused, "node %s may not have shards of %s, because it does not match require = %q: choose "+
			"another node, or change the rule with drover cluster set", node, t.name, t.rules.require())
	}
	return Result{}
}
