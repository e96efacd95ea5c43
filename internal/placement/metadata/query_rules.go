package metadata

import (
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// RulesStatus describes the placement rules of a type, and how far its shards follow them.
type RulesStatus struct {
	Require string
	Prefer  []string
	// InheritedRequire is that of the leading type. It applies instead of Require, which is then empty.
	InheritedRequire string
	// Hosts are the nodes that may get replicas, and Preferred those of them that have the best rank.
	Hosts, Preferred []sharding.NodeID
	Violations       []RuleViolation
	// Unpreferred counts the shards that are not pinned, and whose owners are permitted but not among Preferred.
	// It is 0 for a follower.
	Unpreferred int
	// Unmatched are the entries of Prefer that none of Hosts matches.
	Unmatched  []string
	Colocation Colocation
	// BelowCount counts the shards with fewer in-sync replicas on matching nodes than atleast asks for.
	BelowCount int
	// Stale replicas violate require too, but no move can remove them.
	Stale []StaleReplicas
}

// RuleViolation is what a forbidden node still has of a type.
type RuleViolation struct {
	Node                   sharding.NodeID
	Shards, Standbys, Pins int
	// Draining reports whether it is giving its replicas up. Otherwise that waits for an operator.
	Draining bool
}

// Rules returns the status of a type's rules. It is zero if the type has none.
func (s *State) Rules(name sharding.TypeName) (status RulesStatus) {
	t := s.Type(name)
	if t == nil {
		return status
	}
	if !t.parsed.IsZero() {
		status = t.rulesStatus(t.parsed, false)
		status.Require, status.InheritedRequire = t.rules.Require, t.rules.LeadingRequire
	}
	status.Colocation = t.colocation(t.rules.ColocateWith)
	return status
}

// IsRuleSet reports whether the log has ever had a rule of a type, or an operator has removed it.
func (s *State) IsRuleSet(name sharding.TypeName, rule string) bool {
	switch t := s.Type(name); {
	case t == nil:
		return false
	case rule == protocol.RuleRequire:
		return t.rules.RequireSet
	case rule == protocol.RulePrefer:
		return t.rules.PreferSet
	default:
		return rule == protocol.RuleColocate && t.rules.ColocateSet
	}
}

// PlanRule checks a request, and returns the status that the rules would have just after it.
func (s *State) PlanRule(e *protocol.SetRule) (RulesStatus, Result) {
	t, next, r := s.CheckRule(e)
	if t == nil {
		return RulesStatus{}, r
	}
	leading := t.rules.ColocateWith
	if e.Rule == protocol.RuleColocate {
		leading = leadingIn(e)
	}
	own, inherited := next.Require, s.inheritance(next, leading)
	if e.Rule == protocol.RulePrefer && t.rules.LeadingRequire == "" {
		inherited = nil // it still waits
	}
	if len(inherited) > 0 {
		next.Require = inherited
	}
	confirms := e.Rule == protocol.RuleRequire || e.Rule == protocol.RuleColocate && len(inherited) > 0
	status := t.rulesStatus(next, confirms)
	status.Require, status.InheritedRequire = own.String(), inherited.String()
	status.Colocation = t.colocation(leading)
	return status, Result{}
}

// FiledRules calls a function with the region of each node that has a type, which has the rules in its file. The
// function must not change it.
func (s *State) FiledRules(name sharding.TypeName, visit func(sharding.NodeID, *protocol.RegionInfo)) {
	for _, n := range s.Slots() {
		node := s.slots[n].member.Node
		if g := s.slots[n].reg.Region(name); g != nil && s.Newest(node) == n {
			visit(node, g)
		}
	}
}

// rulesStatus leaves the texts of require to its caller, which knows whether the rule is inherited.
func (t *Type) rulesStatus(under selector.Rules, confirms bool) (status RulesStatus) {
	s := t.cluster
	_, status.Prefer = under.Texts()
	status.BelowCount = t.belowCount(under, 0, t.numShards)
	rank := func(n uint32) int { return under.Rank(s.labelsOf(n)) }
	hosts, best := t.permittedHosts(under), len(under.Prefer)
	for _, n := range hosts {
		status.Hosts = append(status.Hosts, s.slots[n].member.Node)
	}
	for _, n := range selector.MostPreferred(hosts, rank) {
		status.Preferred, best = append(status.Preferred, s.slots[n].member.Node), rank(n)
	}
	for k, entry := range under.Prefer {
		if !slices.ContainsFunc(hosts, func(n uint32) bool { return entry.Matches(s.labelsOf(n)) }) {
			status.Unmatched = append(status.Unmatched, status.Prefer[k])
		}
	}
	pins := map[sharding.NodeID]int{}
	for _, node := range t.pins { // unordered: only counts
		pins[node]++
	}
	x := t.currentIndex()
	for _, n := range t.Slots() {
		node, permitted := s.slots[n].member.Node, under.Permits(s.labelsOf(n))
		if t.Newest(node) != n || permitted && rank(n) <= best {
			continue
		}
		v := RuleViolation{Node: node, Pins: pins[node], Draining: confirms || t.Node(n).Drains}
		for i := range x.bySlot[n] { // unordered: only counts
			movable := t.pins[i] == "" && t.LeadingType() == nil
			if t.owner[i] == n && (!permitted || movable) {
				v.Shards++
			}
		}
		if permitted {
			status.Unpreferred += v.Shards
			continue
		}
		for i := range x.byStore[s.StoreAt(n)] { // unordered: only counts
			if t.owner[i] != n && t.copies[i].Has(s.StoreAt(n)) {
				v.Standbys++
			}
		}
		if v.Shards+v.Standbys+v.Pins > 0 {
			status.Violations = append(status.Violations, v)
		}
	}
	status.Violations = append(status.Violations, t.absentViolations(under, confirms)...)
	status.Stale = t.staleReplicas(under)
	return status
}

// Violation says which replicas and pins of a shard break require, or returns "". blocked says that the
// scheduler has found no target for it, which the log does not show.
func (t *Type) Violation(i uint32, blocked bool) string {
	holders := []uint32{t.owner[i]}
	if c := t.copies[i]; c != nil {
		for _, store := range without(c.Set, t.cluster.StoreAt(t.owner[i])) {
			holders = append(holders, t.cluster.MemberWithStore(store, ""))
		}
	}
	var texts []string
	noun := t.OwnerNoun()
	for _, slot := range holders {
		n := t.Node(slot)
		if !n.Forbidden {
			continue
		}
		next, ruled := ": it is being moved away", t.name
		if blocked {
			next = ""
		}
		if t.rules.LeadingRequire != "" {
			ruled = t.rules.ColocateWith
		}
		if !n.Drains && (slot != t.owner[i] || !t.Inherited(i)) {
			next = fmt.Sprintf(": it stays until you correct the %s's labels, drain it, or confirm the rule with "+
				"drover cluster set type.%s.require", noun, ruled)
		}
		texts = append(texts, fmt.Sprintf("%s %s has it and does not match require = %q%s", noun, n.Member.Node,
			t.rules.require(), next))
	}
	if t.belowCount(t.parsed, i, i+1) > 0 {
		least, of := t.parsed.Require.Count()
		texts = append(texts, fmt.Sprintf("it needs %s in sync on nodes that match %q: if that lasts, add such a node",
			Count(least, "replica"), of))
	}
	if pin := t.pins[i]; pin != t.Pin(i) {
		rule := t.rules.require()
		if !t.Permits(i, t.Newest(pin)) {
			rule = t.items[i].Require
		}
		texts = append(texts, fmt.Sprintf("its pin is ignored, because node %s does not match require = %q", pin, rule))
	}
	if c := t.copies[i]; c != nil && !c.Standby.IsZero() && t.PolicyWarning() != "" {
		texts = append(texts, t.PolicyWarning())
	}
	return strings.Join(texts, "; ")
}

// Requirements says what a node needs in order to get shards of a type.
func (t *Type) Requirements() string {
	text := "host the type"
	if t.workers != nil {
		text = fmt.Sprintf("be running, have fewer than %d shards (worker.max_shards)", t.workers.Settings.MaxShards)
	}
	for _, n := range t.cluster.Slots() {
		if g := t.cluster.slots[n].reg.Region(t.name); g != nil && g.Role != "" {
			text = fmt.Sprintf("host the type, have the role %s", g.Role)
			break
		}
	}
	if t.rules.require() != "" {
		text += fmt.Sprintf(", match require = %q", t.rules.require())
	}
	return text + ", have finished joining and not be draining"
}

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

// LeadingType returns the type that another follows, or nil if it has no rule in force.
func (t *Type) LeadingType() *Type {
	if t.rules.ColocateWith == "" {
		return nil
	}
	if leading := t.cluster.Type(t.rules.ColocateWith); leading != nil && t.CanFollow(leading) {
		return leading
	}
	return nil
}

// LeadingShard returns the shard of this type that a follower's shard follows. An alias stands for its parent.
func (t *Type) LeadingShard(follower uint32) uint32 {
	if i := follower % t.numShards; !t.IsAlias(i) {
		return i
	}
	return follower % t.Parents()
}

// colocation returns the status that a type has, or would have, if it follows the named one.
func (t *Type) colocation(name sharding.TypeName) Colocation {
	c := Colocation{Leading: name}
	if name == "" {
		return c
	}
	c.Inactive = t.whyNotFollow(name)
	if c.Inactive != "" {
		return c
	}
	leading := t.cluster.Type(name)
	for i, owner := range t.owner {
		with := leading.owner[leading.LeadingShard(uint32(i))]
		apart := owner != 0 && with != 0 && with != owner
		if !apart || t.IsAlias(uint32(i)) {
			continue
		}
		c.Apart++
		if c.Apart <= maxApartListed {
			c.ApartShards = append(c.ApartShards, sharding.ShardID(i))
		}
	}
	return c
}

// waitingInheritance says why a follower does not have the require of its leading type yet, or returns "".
func (t *Type) waitingInheritance() string {
	leading := t.cluster.Type(t.rules.ColocateWith)
	if leading == nil || leading.rules.Require == "" || len(t.parsed.Require) > 0 {
		return ""
	}
	return fmt.Sprintf("%s does not inherit require = %q from %s, because too few of its hosts match it: add hosts, "+
		"or give it a require of its own", t.name, leading.rules.Require, leading.name)
}

// RuleWarning says why a rule of a type is not in force.
type RuleWarning struct {
	Type sharding.TypeName
	Text string
}

// RuleWarnings returns a warning for each require in a registration that wouldStop has kept from the log, for each
// colocate_with that is not in force, and for each require that a follower has not inherited.
func (s *State) RuleWarnings(r *protocol.RegisterNode) (notes []RuleWarning) {
	for _, g := range r.Regions {
		if t := s.Type(g.Type); t != nil && g.Require != "" && !t.rules.RequireSet {
			notes = append(notes, RuleWarning{Type: t.name, Text: fmt.Sprintf(
				"require = %q of %s in the file of node %s is not in force, because too few hosts match it: check "+
					"the rule and the labels with drover cluster members", g.Require, t.name, r.Member.Node)})
		}
		if t := s.Type(g.Type); t != nil && t.rules.ColocateWith != "" && t.LeadingType() == nil {
			notes = append(notes, RuleWarning{Type: t.name, Text: fmt.Sprintf(
				"colocate_with of %s is not in force: %s", t.name, t.whyNotFollow(t.rules.ColocateWith))})
		}
		if t := s.Type(g.Type); t != nil && t.waitingInheritance() != "" {
			notes = append(notes, RuleWarning{Type: t.name, Text: t.waitingInheritance()})
		}
	}
	return notes
}

// isForbidden reports whether the remembered labels of a store break some rules.
func (at *Store) isForbidden(under selector.Rules) bool {
	return at.labels != nil && !at.lost &&
		!under.Permits(selector.Labels{Name: string(at.Node), Zone: at.labels.Zone, Tags: at.labels.Tags})
}

// absentViolations returns the replicas on the absent nodes that were forbidden when they left, or are to give their
// replicas up.
func (t *Type) absentViolations(under selector.Rules, confirms bool) (violations []RuleViolation) {
	s := t.cluster
	var nodes []sharding.NodeID
	byNode, byStore := map[sharding.NodeID]*RuleViolation{}, map[sharding.Incarnation]*RuleViolation{}
	for i := range s.stores {
		at := &s.stores[i]
		_, confirmed := slices.BinarySearch(t.rules.Confirmed, at.Node)
		if !confirmed && !at.isForbidden(under) || s.Newest(at.Node) != 0 {
			continue
		}
		if byNode[at.Node] == nil {
			byNode[at.Node] = &RuleViolation{Node: at.Node, Draining: confirmed || confirms}
			nodes = append(nodes, at.Node)
		}
		byStore[at.ID] = byNode[at.Node]
	}
	for i := 0; i < len(t.store) && len(nodes) > 0; i++ {
		if t.store[i] == 0 {
			continue
		}
		owner := &s.stores[t.store[i]-1]
		if v := byStore[owner.ID]; v != nil {
			v.Shards++
		}
		for k := 0; t.copies[i] != nil && k < len(t.copies[i].Set); k++ {
			if v := byStore[t.copies[i].Set[k]]; v != nil && v.Node != owner.Node {
				v.Standbys++
			}
		}
	}
	for _, node := range sortedNodes(nodes) {
		if v := byNode[node]; v.Shards+v.Standbys > 0 {
			violations = append(violations, *v)
		}
	}
	return violations
}

// belowCount returns how many of the shards in [from, to) have too few in-sync replicas on running nodes that count.
func (t *Type) belowCount(under selector.Rules, from, to uint32) (shards int) {
	least, of := under.Require.Count()
	if least == 0 {
		return 0
	}
	counted := map[sharding.Incarnation]int{}
	for _, n := range t.cluster.Slots() {
		if of.Matches(t.cluster.labelsOf(n)) {
			counted[t.cluster.StoreAt(n)] = 1
		}
	}
	for i := from; i < to; i++ {
		if t.StoreOf(i) == 0 {
			continue
		}
		replicas := 0
		for _, store := range t.Replicas(i).Set {
			replicas += counted[store]
		}
		if replicas < least {
			shards++
		}
	}
	return shards
}

// StaleReplicas is an upper bound of the replicas that a forbidden node has on its disk, but not in sync.
type StaleReplicas struct {
	Node     sharding.NodeID
	Replicas int
}

// staleReplicas returns those of the nodes that some rules forbid, by node.
func (t *Type) staleReplicas(under selector.Rules) (stale []StaleReplicas) {
	s := t.cluster
	former := map[sharding.Incarnation]int{}
	for _, c := range t.copies {
		if c == nil {
			continue
		}
		for _, store := range c.Former {
			former[store]++
		}
	}
	latest := map[sharding.NodeID]Store{}
	for _, at := range s.stores {
		at.lost = false // a disk that was given up still has its data
		latest[at.Node] = at
	}
	for _, node := range sortedNodes(slices.Clone(t.usage.Nodes)) {
		n, at, replicas := s.Newest(node), latest[node], 0
		switch {
		case n != 0 && !under.Permits(s.labelsOf(n)):
			replicas = former[s.StoreAt(n)]
		case n == 0 && at.isForbidden(under):
			replicas = former[at.ID]
			if k, found := t.rules.findRemoval(node); found {
				replicas += int(t.rules.Removals[k].Replicas)
			}
		}
		if replicas > 0 {
			stale = append(stale, StaleReplicas{node, min(replicas, int(t.numShards))})
		}
	}
	return stale
}
