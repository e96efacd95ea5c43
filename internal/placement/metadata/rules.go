package metadata

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Placement rules are replicated state, so they also hold for the decisions that cannot wait for a strategy. The first
// file that has a rule puts it into the log. After that only SetRule changes it, for an operator or a changed file.
//
// A node that require forbids is not eligible: no entry gives it a shard or a new replica (I33). The one exception is
// failover, which gives it a shard whose state it has if no permitted replica can serve (see successors.go).
//
// What a forbidden node has already leaves it only once that is confirmed, by SetRule or by a drain. So a
// mistake in a file, such as a lost tag, moves no data. Nor may a mistyped rule stop a type that is in use:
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
	Inherited ShardSet `cbor:"5,keyasint,omitempty"`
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

// HasRules reports whether the cluster version has placement rules.
func (s *State) HasRules() bool { return s.version >= protocol.VersionOfRules }

// labelsOf returns those of a registered member. A node has the labels of its newest process, because an older one
// stands for the same store.
func (s *State) labelsOf(n uint32) selector.Labels {
	name := s.slots[n].member.Node
	if !s.slots[n].reg.isWorker() {
		n = s.Newest(name)
	}
	info := &s.slots[n].reg.Info
	return selector.Labels{Name: string(name), Zone: info.Zone, Tags: info.Tags}
}

// require returns the rule that is in force, whether it is the type's own or inherited.
func (r *rules) require() string { return cmp.Or(r.Require, r.LeadingRequire) }

// setRules replaces a type's own rules. An inherited require stays unless they have one.
func (t *Type) setRules(own selector.Rules) {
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

// parseFileRules parses the rules of a node's file.
func (s *State) parseFileRules(g *protocol.RegionInfo) (selector.Rules, error) {
	fromFile, err := selector.ParseRules(g.Require, g.Prefer)
	return fromFile, cmp.Or(err, s.checkKeys(fromFile))
}

// adoptRules takes the rules in the file of a member that has registered.
func (s *State) adoptRules(n uint32) {
	if !s.HasRules() {
		return
	}
	for _, g := range s.slots[n].reg.regions {
		t := s.Type(g.Type)
		t.adoptColocation(&g)
		fromFile, err := s.parseFileRules(&g)
		takesRequire := len(fromFile.Require) > 0 && !t.rules.RequireSet && !t.wouldStop(fromFile)
		takesPrefer := len(fromFile.Prefer) > 0 && !t.rules.PreferSet
		if err != nil || !takesRequire && !takesPrefer { // a leader refuses a node with a bad rule
			continue
		}
		next := t.ownRules()
		if takesRequire {
			next.Require, t.rules.RequireSet = fromFile.Require, true
			t.rules.Confirmed = nil // they were confirmed for an inherited rule
		}
		if takesPrefer {
			next.Prefer, t.rules.PreferSet = fromFile.Prefer, true
		}
		t.setRules(next)
		t.applyRequire(s.Slots()...)
	}
}

// followRegistration applies the rules of each type to a member that has registered.
func (s *State) followRegistration(n uint32) {
	if !s.HasRules() {
		return
	}
	s.inheritAll()
	for _, t := range s.types {
		t.followLabels(n)
	}
}

// wouldStop reports whether a type is in use, and some rules would leave it too few hosts to take writes.
func (t *Type) wouldStop(under selector.Rules) bool {
	return len(t.permittedHosts(under)) < int(t.minimum.ofNewShard()) &&
		slices.ContainsFunc(t.epoch, func(e sharding.Epoch) bool { return e != 0 })
}

// followLabels applies a type's require to a member whose labels may have changed.
func (t *Type) followLabels(n uint32) {
	if len(t.parsed.Require) == 0 || t.workers != nil {
		return
	}
	name := t.cluster.slots[n].member.Node
	for _, process := range t.cluster.Slots() {
		if t.cluster.slots[process].member.Node == name {
			t.applyRequire(process)
		}
	}
	if k, is := slices.BinarySearch(t.rules.Confirmed, name); is && !t.Node(n).Forbidden {
		t.rules.Confirmed = slices.Concat(t.rules.Confirmed[:k], t.rules.Confirmed[k+1:])
	}
}

// applyRequire publishes whether some members are forbidden, and ends the copies in progress to those that are.
func (t *Type) applyRequire(members ...uint32) {
	s := t.cluster
	for _, n := range members {
		reg := *s.slots[n].reg
		reg.changed = s.index
		s.setRegistration(n, &reg)
		if t.Node(n).Forbidden && !s.off.StopCopies {
			t.stopCopying(n, "is forbidden by require")
		}
	}
	t.adoptDefaults()
}

// CheckRule returns a type and the rules of its own that it would have, or nil and the refusal.
func (s *State) CheckRule(e *protocol.SetRule) (t *Type, next selector.Rules, r Result) {
	if !s.HasRules() {
		return nil, next, refuse(CodeConflict, "placement rules need cluster version %d, and version %d is active: "+
			"run drover cluster upgrade", protocol.VersionOfRules, s.version)
	}
	t, r = s.FindType(e.Type)
	if t == nil {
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
		if r := t.checkColocation(leadingIn(e)); r.Code != "" {
			return nil, next, r
		}
	default:
		err = errors.New("there is no such rule")
	}
	if err := cmp.Or(err, s.checkKeys(next)); err != nil {
		return nil, next, refuse(CodeRefused, "%.20s: %v", e.Rule, err)
	}
	if e.Rule == protocol.RuleRequire && len(next.Require) > 0 && !e.Force {
		if r := t.checkCount(next); r.Code != "" {
			return nil, next, r
		}
		if hosts, needed := len(t.permittedHosts(next)), t.StandbysWanted()+1; hosts == 0 && t.HasWorkers() {
			return nil, next, refuse(CodeConflict, "no worker matches require = %q: check the labels with drover "+
				"cluster workers %s, or add --force", next.Require, t.name)
		} else if hosts < needed {
			return nil, next, refuse(CodeConflict, "require = %q would leave %s with %s, and it needs %d "+
				"(standby + 1): check the labels with drover cluster members, or add --force", next.Require, t.name,
				Count(hosts, "host"), needed)
		}
	}
	if r := t.checkInheritance(e, next); r.Code != "" {
		return nil, next, r
	}
	return t, next, Result{}
}

// permittedHosts returns the slots of the nodes that could get replicas of a type under some rules.
func (t *Type) permittedHosts(under selector.Rules) []uint32 {
	s := t.cluster
	return slices.DeleteFunc(slices.Clone(t.Slots()), func(n uint32) bool {
		return !t.isHost(n) || !under.Permits(s.labelsOf(n))
	})
}

func (s *State) applySetRule(e *protocol.SetRule) Result {
	t, next, r := s.CheckRule(e)
	if t == nil {
		return r
	}
	if e.Rule == protocol.RuleColocate {
		t.rules.ColocateWith, t.rules.ColocateSet = leadingIn(e), true
		t.inheritRequire(true)
		return Result{Members: true}
	}
	if e.Rule == protocol.RulePrefer {
		t.rules.PreferSet = true
	} else {
		t.rules.RequireSet, t.rules.Confirmed = true, t.unpermitted(next)
	}
	t.setRules(next)
	t.applyRequire(s.Slots()...)
	if e.Rule == protocol.RuleRequire {
		for _, f := range append(s.FollowersOf(t.name), t) {
			f.inheritRequire(true)
		}
	}
	return Result{Members: true}
}

// unpermitted returns the nodes that some rules forbid, and the absent ones with replicas, whose labels are not known.
func (t *Type) unpermitted(under selector.Rules) []sharding.NodeID {
	s := t.cluster
	if len(under.Require) == 0 {
		return nil
	}
	nodes := slices.DeleteFunc(s.StoreNodes(t.name), func(node sharding.NodeID) bool { return s.Newest(node) != 0 })
	for _, n := range t.Slots() {
		if !under.Permits(s.labelsOf(n)) {
			nodes = append(nodes, s.slots[n].member.Node)
		}
	}
	return sortedNodes(nodes)
}

// Pin returns the node to which a shard is pinned, or "". A pin to a forbidden node is ignored.
func (t *Type) Pin(i uint32) sharding.NodeID {
	pin := t.pins[i]
	if pin != "" && len(t.parsed.Require) > 0 && t.Node(t.Newest(pin)).Forbidden {
		return ""
	}
	if pin != "" && t.ClassOf(i) != 0 && t.Newest(pin) != 0 && !t.Permits(i, t.Newest(pin)) {
		return ""
	}
	return pin
}

// CheckPlacement refuses an operator's request to put a shard on a forbidden node.
func (t *Type) CheckPlacement(node sharding.NodeID) Result {
	if t.Node(t.Newest(node)).Forbidden {
		return refuse(CodeRefused, "%s %s may not have shards of %s, because it does not match require = %q: choose "+
			"another %[1]s, or change the rule with drover cluster set",
			t.OwnerNoun(), node, t.name, t.rules.require())
	}
	return Result{}
}

// The term atleast of require forbids no node, so no entry is checked against it: only the scheduler acts on it.

// checkCount refuses a count that a type's standbys or hosts cannot meet.
func (t *Type) checkCount(under selector.Rules) Result {
	least, of := under.Require.Count()
	if least == 0 {
		return Result{}
	}
	if !t.HasReplicas() || least > t.mostStandbys() {
		return refuse(CodeConflict, "atleast %d needs standby = %[1]d or more, and %s has %d: to restrict all "+
			"replicas, write %q without atleast", least, t.name, t.mostStandbys(), of)
	}
	hosts := 0
	for _, n := range t.permittedHosts(under) {
		if of.Matches(t.cluster.labelsOf(n)) {
			hosts++
		}
	}
	if hosts < least {
		return refuse(CodeConflict, "%q matches %s of %s, and atleast needs %d: check the labels with drover cluster "+
			"members, or add --force", of, Count(hosts, "host"), t.name, least)
	}
	return Result{}
}
