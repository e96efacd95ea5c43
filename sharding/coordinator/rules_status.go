package coordinator

import (
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// This file has what an operator sees of the rules and of the scheduler's decisions.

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
	t := s.typeAt(name)
	if t == nil {
		return status
	}
	if !t.parsed.IsZero() {
		status = s.rulesStatus(t, t.parsed, false)
		status.Require, status.InheritedRequire = t.rules.Require, t.rules.LeadingRequire
	}
	status.Colocation = s.colocation(t, t.rules.ColocateWith)
	return status
}

// IsRuleSet reports whether the log has ever had a rule of a type, or an operator has removed it.
func (s *State) IsRuleSet(name sharding.TypeName, rule string) bool {
	switch t := s.typeAt(name); {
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
func (s *State) PlanRule(q SetRule) (RulesStatus, Result) {
	t, next, r := s.maySetRule(&q.Body)
	if t == nil {
		return RulesStatus{}, r
	}
	leading := t.rules.ColocateWith
	if q.Body.Rule == protocol.RuleColocate {
		leading = leadingIn(&q.Body)
	}
	own, inherited := next.Require, s.inheritance(next, leading)
	if q.Body.Rule == protocol.RulePrefer && t.rules.LeadingRequire == "" {
		inherited = nil // it still waits
	}
	if len(inherited) > 0 {
		next.Require = inherited
	}
	confirms := q.Body.Rule == protocol.RuleRequire || q.Body.Rule == protocol.RuleColocate && len(inherited) > 0
	status := s.rulesStatus(t, next, confirms)
	status.Require, status.InheritedRequire = own.String(), inherited.String()
	status.Colocation = s.colocation(t, leading)
	return status, Result{}
}

// FiledRules calls a function with the region of each node that has a type, which has the rules in its file. The
// function must not change it.
func (s *State) FiledRules(name sharding.TypeName, visit func(sharding.NodeID, *protocol.RegionInfo)) {
	for _, n := range s.members() {
		node := s.slots[n].member.Node
		if g := s.slots[n].reg.region(name); g != nil && s.newest(node) == n {
			visit(node, g)
		}
	}
}

// rulesStatus leaves the texts of require to its caller, which knows whether the rule is inherited.
func (s *State) rulesStatus(t *typeState, under selector.Rules, confirms bool) (status RulesStatus) {
	_, status.Prefer = under.Texts()
	status.BelowCount = s.belowCount(t, under, 0, t.numShards)
	rank := func(n uint32) int { return under.Rank(s.labelsOf(n)) }
	hosts, best := s.permittedHosts(t, under), len(under.Prefer)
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
	x := s.indexOf(t)
	for _, n := range s.members() {
		node, permitted := s.slots[n].member.Node, under.Permits(s.labelsOf(n))
		if s.newest(node) != n || permitted && rank(n) <= best {
			continue
		}
		v := RuleViolation{Node: node, Pins: pins[node], Draining: confirms || s.node(t, n).Drains}
		for i := range x.bySlot[n] { // unordered: only counts
			if t.owner[i] == n && (!permitted || t.pins[i] == "" && s.leadingType(t) == nil) {
				v.Shards++
			}
		}
		if permitted {
			status.Unpreferred += v.Shards
			continue
		}
		for i := range x.byStore[s.storeAt(n)] { // unordered: only counts
			if t.owner[i] != n && t.copies[i].Has(s.storeAt(n)) {
				v.Standbys++
			}
		}
		if v.Shards+v.Standbys+v.Pins > 0 {
			status.Violations = append(status.Violations, v)
		}
	}
	status.Violations = append(status.Violations, s.absentViolations(t, under, confirms)...)
	status.Stale = s.staleReplicas(t, under)
	return status
}

// Obstacles says why a shard is not where it should be. Each field is empty if it does not apply.
type Obstacles struct {
	// Blocked says why the shard has no owner, cannot leave a draining node, or was last refused a move.
	Blocked string
	// Violation says which of its replicas and pins break the type's require.
	Violation string
	// MissingRole is the role that the node with its state lacks.
	MissingRole string
	// Follows is its leading shard, and Apart says why that is on another node.
	Follows TypeShard
	Apart   string
}

// Obstacles returns those of a shard. Only the leader knows Blocked, Follows and Apart.
func (m *Machine) Obstacles(name sharding.TypeName, shard sharding.ShardID) (o Obstacles) {
	s, t, i := m.state, m.state.typeAt(name), uint32(shard)
	if t == nil || i >= t.numShards {
		return o
	}
	if r := m.runs[name]; r != nil && !t.isAlias(i) {
		o.Blocked, o.Apart = r.scheduler.Explain(i), r.scheduler.Apart(i)
		if leading, follows := r.scheduler.LeadingShard(i); follows {
			o.Follows = TypeShard{t.rules.ColocateWith, sharding.ShardID(leading)}
		}
	}
	if t.owner[i] == 0 && t.storeOf(i) != 0 {
		if reg := s.slots[s.newest(s.stores[t.store[i]-1].node)].reg; reg != nil {
			if g := reg.region(name); g != nil && !slices.Contains(reg.info.Roles, g.Role) {
				o.MissingRole = g.Role
			}
		}
	}
	o.Violation = s.violation(t, i)
	return o
}

func (s *State) violation(t *typeState, i uint32) string {
	holders := []uint32{t.owner[i]}
	if c := t.copies[i]; c != nil {
		for _, store := range without(c.Set, s.storeAt(t.owner[i])) {
			holders = append(holders, s.bringer(store, ""))
		}
	}
	var texts []string
	for _, slot := range holders {
		n := s.node(t, slot)
		if !n.Forbidden {
			continue
		}
		next, ruled := "it is being moved away", t.name
		if t.rules.LeadingRequire != "" {
			ruled = t.rules.ColocateWith
		}
		if !n.Drains && (slot != t.owner[i] || !t.inherited(i)) {
			next = fmt.Sprintf("it stays until you correct the node's labels, drain it, or confirm the rule with "+
				"drover cluster set type.%s.require", ruled)
		}
		texts = append(texts, fmt.Sprintf("node %s has it and does not match require = %q: %s", n.Member.Node,
			t.rules.require(), next))
	}
	if s.belowCount(t, t.parsed, i, i+1) > 0 {
		least, of := t.parsed.Require.Count()
		texts = append(texts, fmt.Sprintf("it needs %s in sync on nodes that match %q: if that lasts, add such a node",
			count(least, "replica"), of))
	}
	if pin := t.pins[i]; pin != s.pin(t, i) {
		texts = append(texts, fmt.Sprintf("its pin is ignored, because node %s does not match require = %q", pin,
			t.rules.require()))
	}
	return strings.Join(texts, "; ")
}

// requirements says what a node needs in order to get shards of a type.
func (s *State) requirements(t *typeState) string {
	text := "host the type"
	for _, n := range s.members() {
		if g := s.slots[n].reg.region(t.name); g != nil && g.Role != "" {
			text = fmt.Sprintf("host the type, have the role %s", g.Role)
			break
		}
	}
	if t.rules.require() != "" {
		text += fmt.Sprintf(", match require = %q", t.rules.require())
	}
	return text + ", have finished joining and not be draining"
}
