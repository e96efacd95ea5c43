package constraint

import (
	"maps"
	"slices"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// The terms of a policy are code, so the log cannot check them. The leader keeps them as they were last evaluated, and
// proposes an owner only if they permit it (I41, I42).
//
// Terms come with each decision of the policy, and on request (Policy.Outdated). They say nothing of a node that has
// joined or changed its labels since, nor of another strategy or number of shards. The verdict is then UnknownTerms.

// Policy is what the leader knows of the terms of a type's active strategy.
type Policy struct {
	t      *metadata.Type
	leader Leader

	seq     uint64 // of the strategy that the next fields describe
	call    uint64 // the ID of the call that brought them; 0: there was none
	terms   Terms
	input   *pluginapi.Snapshot // for which they were evaluated
	members []sharding.Member   // of its nodes; nil if the terms hold for any node

	nodes  []nodeTerms        // by slot; caches at
	labels map[RuleSet]string // caches Describe
	dirty  bool               // the members have changed since Outdated compared them
}

// nodeTerms is what the terms say of one member.
type nodeTerms struct {
	of        *metadata.Node // which is replaced when the member's registration changes
	index     int            // of its name in the terms, or NoTarget
	evaluated bool           // the terms are for this process and its present labels; otherwise the rest is zero
	fails     RuleSet
	trap      string // see Terms.Failed
}

// Evaluation is the terms that one call of a strategy has brought.
type Evaluation struct {
	Seq, Call uint64 // the number of the strategy, and the ID of the call
	Terms     *Terms
	Input     *pluginapi.Snapshot
	Members   []sharding.Member     // the process of each node of Input
	Load      pluginapi.ShardLoads  // of all shards, whatever Input shows of them
	At        sharding.Instant      // when Load was read
	Declared  metadata.Declarations // of the names, at that time
}

// Update takes an evaluation, and reports false if that is outdated.
func (s *Set) Update(e Evaluation) bool {
	p := &s.Policy
	if e.Seq != s.t.StrategySeq() || e.Call < p.call {
		return false
	}
	found := p.Status() == protocol.RequirePresent
	*p = Policy{t: p.t, leader: p.leader, seq: e.Seq, call: e.Call, terms: *e.Terms, input: e.Input, dirty: true}
	if found { // this probe may lack the node that showed it
		p.terms.Status = protocol.RequirePresent
	}
	if p.terms.Bind() || p.terms.Status == protocol.RequireNotFound {
		p.members = append([]sharding.Member{}, e.Members...)
	}
	s.usage.setLoad(e.Load, e.At, e.Declared)
	return true
}

// MembersChanged follows a change of the nodes or their labels.
func (p *Policy) MembersChanged() { p.dirty = true }

// Outdated reports whether the terms have to be read, or read again.
func (p *Policy) Outdated() bool {
	t := p.t
	switch {
	case !t.HasStrategy():
		return false
	case !p.isRead():
		return t.PolicyRequire() != protocol.RequireAbsent
	case p.terms.Status == protocol.RequireUnknown, p.members != nil && !p.coversAllShards():
		return true
	case p.members == nil:
		return false
	}
	p.dirty = p.dirty && slices.ContainsFunc(t.Slots(), func(slot uint32) bool {
		n := t.Node(slot)
		return !p.at(n).evaluated && t.Newest(n.Member.Node) == slot
	})
	return p.dirty
}

// Status returns whether the active strategy has a Require, as far as this leader knows.
func (p *Policy) Status() protocol.RequireStatus {
	if p.isRead() {
		return p.terms.Status
	}
	return p.t.PolicyRequire()
}

func (p *Policy) isRead() bool { return p.call != 0 && p.seq == p.t.StrategySeq() }

func (p *Policy) coversAllShards() bool { return len(p.input.Owners) == int(p.t.NumShards()) }

// Binds reports whether the strategy is known to have a Require or a hard limit, and those are up to date.
func (p *Policy) Binds() bool { return p.terms.Bind() && p.isRead() && p.coversAllShards() }

// PermitsAll reports whether the strategy is known to export no Require and no hard limit.
func (p *Policy) PermitsAll() bool {
	if p.isRead() {
		return !p.terms.Bind()
	}
	return !p.leader.ReadsTerms() || !p.t.PolicyRequire().MayBind()
}

// at returns what the terms say of a node. It needs terms that have been read.
func (p *Policy) at(n *metadata.Node) *nodeTerms {
	if int(n.Slot) >= len(p.nodes) {
		p.nodes = metadata.Grown(p.nodes, uint32(p.t.Cluster().NumSlots()))
	}
	x := &p.nodes[n.Slot]
	if x.of == n {
		return x
	}
	index := p.input.NodeIndex(string(n.Member.Node))
	*x = nodeTerms{of: n, index: index}
	isListed := n.Registered && index != pluginapi.NoTarget && p.members[index] == n.Member
	if isListed && hasLabels(&p.t.Cluster().Registration(n.Slot).Info, &p.input.Nodes[index]) {
		x.evaluated, x.fails, x.trap = true, p.terms.failedBy(index), p.terms.Failed[index]
	}
	return x
}

func hasLabels(info *protocol.NodeInfo, n *pluginapi.Node) bool {
	tags := make(map[string]string, len(n.Tags))
	for _, tag := range n.Tags {
		tags[tag.Key] = tag.Value
	}
	hasWeight := info.Capacity == n.Weight || info.Capacity == 0 || n.Weight == 0 // only a simulation shows 0
	return hasWeight && info.Zone == n.Zone && slices.Equal(info.Roles, n.Roles) && maps.Equal(info.Tags, tags)
}

// RulesOf returns the rules that apply to a shard. Shards with the same rules are forbidden on the same nodes.
func (p *Policy) RulesOf(shard uint32) RuleSet {
	if !p.Binds() {
		return 0
	}
	return p.terms.selecting(shard)
}

// broken returns the rules that are known to forbid a shard on a node.
func (p *Policy) broken(shard uint32, n *metadata.Node) RuleSet {
	rules := p.RulesOf(shard)
	if rules == 0 {
		return 0
	}
	return p.at(n).fails & rules
}

// Describe names some rules, such as `Require "eu"`. It returns "" for none.
func (p *Policy) Describe(rules RuleSet) string {
	if rules == 0 {
		return ""
	}
	if p.labels == nil {
		p.labels = map[RuleSet]string{}
	}
	if p.labels[rules] == "" {
		p.labels[rules] = p.terms.describe(rules)
	}
	return p.labels[rules]
}

// HasTraps reports whether the terms could not be evaluated for some node of their input.
func (p *Policy) HasTraps() bool { return len(p.terms.Failed) > 0 && p.Binds() }

// Trap says why the terms cannot be evaluated for a node, or returns "".
func (p *Policy) Trap(n *metadata.Node) string {
	if !p.HasTraps() {
		return ""
	}
	return p.at(n).trap
}

// Misplaced returns the shards whose owners the rules forbid, in ascending order.
func (p *Policy) Misplaced() (shards []uint32) {
	if !p.Binds() {
		return nil
	}
	fails := make([]RuleSet, p.t.Cluster().NumSlots())
	for _, slot := range p.t.Slots() {
		fails[slot] = p.at(p.t.Node(slot)).fails
	}
	for i, slot := range p.t.Owners() {
		if fails[slot] != 0 && fails[slot]&p.terms.selecting(uint32(i)) != 0 {
			shards = append(shards, uint32(i))
		}
	}
	return shards
}
