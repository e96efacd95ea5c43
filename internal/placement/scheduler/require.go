package scheduler

import (
	"cmp"
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// The Require of a policy is code, so the log cannot check it. The leader keeps the policy's rules as they were last
// evaluated, and proposes an owner only if they permit it (I41). Two places check that: allocator.assign for a shard
// without an owner, and Scheduler.check for a move.
//
// Rules come with each decision of the policy, and on request (Rules.Outdated). They say nothing of a node that has
// joined or changed its labels since, nor of another strategy or number of shards. So a node is permitted, forbidden or
// not evaluated. A source chooses among those that are not forbidden, and its choice waits until it is permitted.

// Terms is what the leader needs of a strategy's terms, for the nodes of one input.
type Terms struct {
	Status protocol.RequireStatus
	// Require is empty for a module that exports no terms, whatever its Status.
	Require []pluginapi.Term
	// Limits is empty unless one of them is hard (limits.go).
	Limits []pluginapi.Term
	// Failed says for which nodes the Require cannot be evaluated, and why. Every rule forbids those.
	Failed map[int]string
	// Partial says that Status is unknown because a probe has made progress but not ended.
	Partial bool
}

// TermsOf returns what the leader needs of all the terms of a policy.
func TermsOf(list []pluginapi.Term) *Terms {
	t := &Terms{Status: protocol.RequireAbsent}
	limited := slices.ContainsFunc(list, func(term pluginapi.Term) bool { return term.Hard && term.Binds() })
	for _, term := range list {
		if term.Kind == pluginapi.TermRequire {
			t.Require = append(t.Require, term)
		} else if term.Kind == pluginapi.TermLimit && limited {
			t.Limits = append(t.Limits, term)
		}
	}
	if t.Require != nil {
		t.Status = protocol.RequirePresent
	} else if limited {
		t.Status = protocol.RequireLimited
	}
	return t
}

// Bind reports whether there is anything to enforce.
func (t *Terms) Bind() bool { return len(t.Require)+len(t.Limits) > 0 }

// ruleSet has a bit for each rule, of which there are at most pluginapi.MaxTerms.
type ruleSet uint64

func (t *Terms) selecting(shard uint32) (set ruleSet) {
	for k := range t.Require {
		if t.Require[k].Selects(shard) {
			set |= 1 << k
		}
	}
	return set
}

func (t *Terms) failedBy(node int) (set ruleSet) {
	for k := range t.Require {
		if t.Require[k].Nodes[node] == 0 {
			set |= 1 << k
		}
	}
	return set
}

// Broken names a rule that forbids a shard on a node of the input, or returns "".
func (t *Terms) Broken(shard uint32, node int) string {
	if set := t.selecting(shard) & t.failedBy(node); set != 0 {
		return t.describe(set & -set)
	}
	return ""
}

// describe names rules by their names, or else by their numbers, from 1.
func (t *Terms) describe(set ruleSet) string {
	var names []string
	for ; set != 0; set &= set - 1 {
		k := bits.TrailingZeros64(uint64(set))
		if name := t.Require[k].Name; name != "" {
			names = append(names, strconv.Quote(name))
		} else {
			names = append(names, strconv.Itoa(k+1))
		}
	}
	return "Require " + strings.Join(names, " and ")
}

// Implies reports whether these terms forbid all that others for the same input do. Each shard of a rule must also have
// a rule here, because one that every node meets at present matters as soon as another joins.
func (t *Terms) Implies(other *Terms, in *pluginapi.Snapshot) bool {
	if !t.impliesLimits(other, in) {
		return false
	}
	if len(other.Require) == 0 {
		return !other.Status.Possible()
	}
	checked := map[[2]ruleSet]bool{}
	for i := range uint32(len(in.Owners)) {
		own, others := t.selecting(i), other.selecting(i)
		if others == 0 || checked[[2]ruleSet{own, others}] {
			continue
		}
		checked[[2]ruleSet{own, others}] = true
		if own == 0 {
			return false
		}
		for n := range in.Nodes {
			if other.failedBy(n)&others != 0 && t.failedBy(n)&own == 0 {
				return false
			}
		}
	}
	return true
}

// Rules is what the leader knows of the Require of a type's active strategy.
type Rules struct {
	view *View

	seq    uint64 // of the strategy that the next fields describe
	call   uint64 // the ID of the call that brought them; 0: there was none
	terms  Terms
	shards uint32
	nodes  map[sharding.Member]*evaluatedNode // nil if the terms hold for any node
	usage  usage

	dirty    bool // the members have changed since Outdated compared them
	deferred bool // a move has had to wait for an evaluation
	turn     int  // see Scheduler.widen
}

type evaluatedNode struct {
	fails  ruleSet
	trap   string // see Terms.Failed
	labels *pluginapi.Node
	reg    *metadata.Registration // the last one that was found to have those labels
}

// Status returns whether the active strategy has a Require, as far as this leader knows.
func (r *Rules) Status() protocol.RequireStatus {
	if r.isRead() {
		return r.terms.Status
	}
	return r.view.PolicyRequire()
}

func (r *Rules) isRead() bool { return r.call != 0 && r.seq == r.view.StrategySeq() }

// hasAny reports whether there are rules to follow. The other methods return early if not.
func (r *Rules) hasAny() bool {
	return r.terms.Bind() && r.isRead() && r.shards == r.view.NumShards()
}

// PermitsAll reports whether the strategy is known to export no Require and no hard limit.
func (r *Rules) PermitsAll() bool {
	if r.isRead() {
		return !r.terms.Bind()
	}
	return !r.view.config.ReadsTerms || r.view.config.OffRules.Unread || !r.view.PolicyRequire().MayBind()
}

// evaluated returns nil unless the terms were evaluated for a member's present labels.
func (r *Rules) evaluated(who sharding.Member) *evaluatedNode {
	n := r.nodes[who]
	_, reg := r.view.Cluster().Registered(who)
	if n == nil || reg == nil {
		return nil
	}
	if n.reg != reg && !hasLabels(&reg.Info, n.labels) {
		return nil
	}
	n.reg = reg
	return n
}

func hasLabels(info *protocol.NodeInfo, n *pluginapi.Node) bool {
	tags := make(map[string]string, len(n.Tags))
	for _, tag := range n.Tags {
		tags[tag.Key] = tag.Value
	}
	return info.Zone == n.Zone && slices.Equal(info.Roles, n.Roles) && maps.Equal(info.Tags, tags) &&
		(info.Capacity == n.Weight || info.Capacity == 0 || n.Weight == 0) // only a simulation shows a weight of 0
}

// broken returns the rules that are known to forbid a shard on a member.
func (r *Rules) broken(i uint32, who sharding.Member) ruleSet {
	if !r.hasAny() {
		return 0
	}
	if n := r.evaluated(who); n != nil {
		return n.fails & r.terms.selecting(i)
	}
	return 0
}

// forbids reports whether the policy, or the rule of its name, forbids a shard on a member.
func (r *Rules) forbids(i uint32, who sharding.Member) bool {
	return r.broken(i, who) != 0 || r.view.ClassOf(i) != 0 && !r.view.Permits(i, r.view.Cluster().SlotOf(who))
}

// Broken names the rules that are known to forbid a shard on a member, or returns "".
func (r *Rules) Broken(i uint32, who sharding.Member) string {
	if set := r.broken(i, who); set != 0 {
		return r.terms.describe(set) + r.trapOf(who, ",")
	}
	return ""
}

// trapOf returns a clause about rules that cannot be evaluated for a member, or "".
func (r *Rules) trapOf(who sharding.Member, end string) string {
	if n := r.evaluated(who); n != nil && n.trap != "" {
		return fmt.Sprintf(", which fails for %s %s (%s)%s", r.view.ownerNoun(), who.Node, n.trap, end)
	}
	return ""
}

// traps reports whether the rules cannot be evaluated for a member.
func (r *Rules) traps(who sharding.Member) bool {
	if len(r.terms.Failed) == 0 || !r.hasAny() {
		return false
	}
	n := r.evaluated(who)
	return n != nil && n.trap != ""
}

// Trap returns trapOf the first member that has one, or "".
func (r *Rules) Trap() string {
	for k := 0; len(r.terms.Failed) > 0 && k < len(r.view.Slots()); k++ {
		if who := r.view.Node(r.view.Slots()[k]).Member; r.traps(who) {
			return r.trapOf(who, "")
		}
	}
	return ""
}

// Misplaced returns the shards whose owners the rules forbid, in ascending order.
func (r *Rules) Misplaced() (shards []uint32) {
	if !r.hasAny() {
		return nil
	}
	var fails []ruleSet // by slot
	for _, slot := range r.view.Slots() {
		if n := r.evaluated(r.view.Node(slot).Member); n != nil && n.fails != 0 {
			fails = append(fails, make([]ruleSet, max(int(slot)+1-len(fails), 0))...)
			fails[slot] = n.fails
		}
	}
	for i, slot := range r.view.Owners() {
		if int(slot) < len(fails) && fails[slot] != 0 && fails[slot]&r.terms.selecting(uint32(i)) != 0 {
			shards = append(shards, uint32(i))
		}
	}
	return shards
}

// of names the rules that apply to a shard, or returns "".
func (r *Rules) of(i uint32) string {
	if !r.hasAny() || r.terms.selecting(i) == 0 {
		return ""
	}
	return r.terms.describe(r.terms.selecting(i))
}

// Knows reports whether it is known if a shard is permitted on a member.
func (r *Rules) Knows(i uint32, who sharding.Member) bool {
	return r.PermitsAll() || r.hasAny() && !r.awaitsFigures(who) &&
		(r.terms.selecting(i) == 0 && !r.hasLimits() || r.evaluated(who) != nil)
}

const reasonUnread = "the leader has yet to read from the strategy's module whether it permits the node"

// refusal returns why a shard may not be given to a member now, or "".
func (r *Rules) refusal(i uint32, who sharding.Member) string {
	switch {
	case r.awaitsFigures(who):
		return "the leader is new, and waits for the figures of the policy's hard limit"
	case !r.Knows(i, who):
		r.deferred, r.dirty = true, true
		return reasonUnread
	case r.broken(i, who) != 0:
		return "the policy's " + r.Broken(i, who) + " forbids that node"
	case r.Exceeded(i, who) != "":
		return fmt.Sprintf("it would take %s %s over the policy's hard %s", r.view.ownerNoun(), who.Node,
			r.Exceeded(i, who))
	}
	return ""
}

// Outdated reports whether the terms have to be read, or read again.
func (r *Rules) Outdated() bool {
	v := r.view
	switch {
	case !v.hasModule():
		return false
	case !r.isRead():
		return v.PolicyRequire() != protocol.RequireAbsent
	case r.terms.Status == protocol.RequireUnknown, r.nodes != nil && r.shards != v.NumShards():
		return true
	case r.nodes == nil:
		return false
	}
	r.dirty = r.dirty && slices.ContainsFunc(v.Slots(), func(slot uint32) bool {
		who := v.Node(slot).Member
		return v.Newest(who.Node) == slot && r.evaluated(who) == nil
	})
	return r.dirty
}

// Strands reports whether every candidate of a call is forbidden for a shard, or has no room for it.
func (r *Rules) Strands(c *Call, i uint32) bool {
	return r.hasAny() && !slices.ContainsFunc(c.Input.Candidates, func(n int) bool { return r.fits(c, i, n) })
}

// permitted returns those of some members on which a shard is not forbidden, and has room.
func (r *Rules) permitted(i uint32, members []sharding.Member) []sharding.Member {
	return slices.DeleteFunc(slices.Clone(members), func(who sharding.Member) bool {
		return r.forbids(i, who) || r.Exceeded(i, who) != ""
	})
}

// waitsFor says for which rules a shard waits if none of some members can take it, or else returns "".
func (r *Rules) waitsFor(i uint32, members []sharding.Member) string {
	if why := r.waitsForRoom(i, members); why != "" {
		return why
	}
	if !r.hasAny() || r.terms.selecting(i) == 0 || slices.ContainsFunc(r.permitted(i, members), r.view.hasCapacity) {
		return ""
	}
	var set ruleSet
	var trap string
	for _, who := range members {
		set, trap = set|r.broken(i, who), cmp.Or(trap, r.trapOf(who, ","))
	}
	if set == 0 {
		set = r.terms.selecting(i)
	}
	return "it waits for a " + r.view.ownerNoun() + " that the policy's " + r.terms.describe(set) + trap + " permits"
}

// Rules returns what is known of the strategy's Require.
func (s *Scheduler) Rules() *Rules { return s.rules }

// TermsCall returns a call that has only an input, for which the terms are to be evaluated.
func (s *Scheduler) TermsCall() *Call { return s.newCall(pluginapi.OpRebalance, Rebalance) }

// TakeTerms takes the terms for the input of a call, unless that is outdated.
func (s *Scheduler) TakeTerms(c *Call, terms *Terms) {
	r := s.rules
	if c.Seq != s.view.StrategySeq() || c.ID < r.call {
		return
	}
	found := r.Status() == protocol.RequirePresent
	r.seq, r.call, r.terms, r.shards, r.nodes, r.dirty = c.Seq, c.ID, *terms, uint32(len(c.Input.Owners)), nil, true
	r.usage.input, r.usage.load, r.usage.loadAt, r.usage.counted = c.Input, c.load, c.began, nil
	if found { // this probe may lack the node that showed it
		r.terms.Status = protocol.RequirePresent
	}
	if terms.Bind() || r.terms.Status == protocol.RequireNotFound {
		r.nodes = make(map[sharding.Member]*evaluatedNode, len(c.members))
		for n, who := range c.members {
			r.nodes[who] = &evaluatedNode{fails: terms.failedBy(n), trap: terms.Failed[n], labels: &c.Input.Nodes[n]}
		}
	}
	if r.deferred {
		r.deferred = false
		s.Rescan()
		s.allocator.retryNow()
		s.rebalancer.due = cmp.Or(s.rebalancer.due, protocol.CauseInterval)
	}
}

// widen returns a call in the place of an allocation that offers some of its shards only forbidden or full nodes,
// because the others are less preferred, less healthy or have failed. An optional move gets no wider choice.
//
// A call has one list of candidates. So it keeps either the other shards, or those that have the same rules, and the
// sources ask again for the rest. The groups take turns, so that one which the strategy declines holds up no other.
func (s *Scheduler) widen(c *Call) *Call {
	r := s.rules
	if !r.hasAny() || c.cause == PreferredNode || c.cause == Displacement {
		return c
	}
	type group struct {
		shards     []uint32
		candidates []sharding.Member // nil: those of c
	}
	groups, byRules, hidden := []group{{}}, map[ruleSet]int{}, r.hidden(c)
	for _, i := range c.Shards {
		set, optional := r.terms.selecting(i), c.cause == Reallocation && !r.forbids(i, s.view.ownerOf(i).Member)
		// Room differs from shard to shard, so the group of its rules need not be that of a shard.
		if optional || r.hasLimits() && (len(r.permitted(i, hidden)) == 0 || !r.Strands(c, i)) {
			groups[0].shards = append(groups[0].shards, i)
			continue
		}
		k, known := byRules[set]
		if r.hasLimits() && k == 0 || !known && set != 0 && r.Strands(c, i) {
			if candidates := s.permittedCandidates(c.cause, i); len(candidates) > 0 {
				k, groups = len(groups), append(groups, group{candidates: candidates})
			}
		}
		byRules[set], groups[k].shards = k, append(groups[k].shards, i)
	}
	if len(groups) == 1 {
		return c
	}
	if groups[0].shards == nil {
		groups = groups[1:]
	}
	r.turn++
	g := groups[r.turn%len(groups)]
	if g.candidates == nil {
		g.candidates = s.hosts.ofClass(c.cause, s.view.ClassOf(g.shards[0]))
	}
	return s.allocationCall(c.cause, g.shards, g.candidates)
}

// permittedCandidates returns the candidates that are not forbidden for a shard. For one without an owner they are the
// healthiest of the permitted nodes, since any owner is better than none. One that leaves a forbidden node is in
// service meanwhile, so it accepts a slow node, but none with a worse condition.
func (s *Scheduler) permittedCandidates(cause Cause, i uint32) []sharding.Member {
	nodes := s.hosts.candidates
	if cause == Allocation {
		nodes = s.view.Living()
	} else if cause == Reallocation {
		nodes = slices.DeleteFunc(slices.Clone(s.view.Living()), func(who sharding.Member) bool {
			return !s.hosts.isCandidate(who) && s.view.grade(who) > metadata.Slow
		})
	}
	full := func(who sharding.Member) bool { return !s.view.hasCapacity(who) }
	return s.hosts.findCandidates(slices.DeleteFunc(s.rules.permitted(i, nodes), full))
}

// admitStranded adds to a plan the shards on forbidden nodes for which its call had no permitted candidate, or on nodes
// that the policy cannot evaluate. They get their targets from an allocation, which widen can give other candidates.
func (r *rebalancer) admitStranded(b *batch, c *Call, plan *pluginapi.Plan) {
	type kind struct {
		rules ruleSet
		traps bool
	}
	rules, stranded := r.view.rules, map[kind]bool{}
	var planned metadata.ShardSet
	for _, mv := range plan.Moves {
		planned.Add(mv.Shard)
	}
	for _, i := range rules.Misplaced() {
		if r.view.ClassOf(i) != r.class {
			continue
		}
		k := kind{rules.terms.selecting(i), rules.traps(r.view.ownerOf(i).Member)}
		if _, known := stranded[k]; !known {
			stranded[k] = (k.traps || rules.Strands(c, i)) && len(r.permittedCandidates(Reallocation, i)) > 0
		}
		if stranded[k] && !planned.Has(i) && !b.full() {
			r.admit(b, r.view.openIntent(Rebalance, i))
		}
	}
}

// leavesForbidden reports whether an intent takes a shard off a node that the rules forbid. That outranks prefer.
func (r *Rules) leavesForbidden(in *Intent) bool {
	return in.Role == Owner && r.forbids(in.Shard, in.from)
}

// reason says why a shard leaves a forbidden node, or else returns the strategy's own reason.
func (r *Rules) reason(i uint32, own string) string {
	from := r.view.ownerOf(i).Member
	if rule := r.Broken(i, from); rule != "" {
		own = fmt.Sprintf("the policy's %s forbids %s %s", rule, r.view.ownerNoun(), from.Node)
	}
	return metadata.Clip(own)
}

// fallback is Fallback among the candidates that the rules do not forbid, and if possible are known to permit.
func (r *Rules) fallback(c *Call) pluginapi.Homes {
	if !r.hasAny() {
		return Fallback(c.Input, c.Shards)
	}
	byRules := map[ruleSet][]int{} // positions in c.Shards
	for k, i := range c.Shards {
		set := r.terms.selecting(i)
		byRules[set] = append(byRules[set], k)
	}
	homes := pluginapi.Homes{Nodes: make([]int, len(c.Shards))}
	for _, positions := range byRules { // unordered: each has shards of its own
		in, shards := *c.Input, make([]uint32, len(positions))
		for j, k := range positions {
			shards[j] = c.Shards[k]
		}
		in.Candidates = slices.DeleteFunc(slices.Clone(in.Candidates), func(n int) bool {
			return r.forbids(shards[0], c.members[n])
		})
		in.Candidates = unlessAll(in.Candidates, func(n int) bool { return !r.Knows(shards[0], c.members[n]) })
		chosen := Fallback(&in, shards)
		for j, k := range positions {
			homes.Nodes[k] = chosen.Nodes[j]
		}
	}
	r.makeFit(c, homes.Nodes)
	return homes
}
