package faultsim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// With Options.rules, both types have placement rules. Nodes restart with other tags, and
// an operator changes the rules, between all other faults. Every entry is judged by I33, from the registered labels and
// the rule's text alone. In the end the operator forbids one node, which must then give up all that it has.

// worldRules is what the world knows of the rules.
type worldRules struct {
	finalRule string                       // forbids one node, once the faults have ended
	final     map[sharding.TypeName]bool   // its last rule is in the log
	confirmed map[sharding.TypeName]bool   // an operator has set its require, or the one that it inherits
	drained   map[sharding.NodeID]bool     // at any time
	owners    map[ShardKey]sharding.NodeID // the latest
	inherited map[ShardKey]bool            // its owner was forbidden when it got the shard
	reunionBy int64                        // see awaitsReunion
}

// labelNode puts a node's tags into its registration.
func (w *world) labelNode(n *node, info *protocol.NodeInfo) {
	if (w.opts.rules || w.opts.policy) && !n.untagged {
		info.Tags = map[string]string{"region": "eu"}
	}
}

// fileRules puts the rules of a node's file into its registration.
func (w *world) fileRules(g *protocol.RegionInfo) {
	if !w.opts.rules {
		return
	}
	if w.opts.Seed%3 != 0 {
		g.Require = "region=eu" + w.countTerm()
	}
	if w.opts.Seed%5 < 3 {
		g.Prefer = []string{"name=n1", "zone=a"}
	}
}

// countTerm returns what some seeds with standbys add to require.
func (w *world) countTerm() string {
	if standby, _ := w.replication(); standby > 0 && w.opts.failover && !w.opts.colocated && w.opts.Seed%4 == 1 {
		return ",atleast 1 (name=n0)"
	}
	return ""
}

func (w *world) planRules() {
	w.rules = worldRules{
		final: map[sharding.TypeName]bool{}, confirmed: map[sharding.TypeName]bool{},
		drained: map[sharding.NodeID]bool{}, inherited: map[ShardKey]bool{}, owners: map[ShardKey]sharding.NodeID{},
	}
	w.anyNode().untagged = w.rng.IntN(2) == 0
	at := func(times int, what string, do func()) {
		for range times {
			w.schedule(int64(faultsFrom+w.upTo(faultsTill-faultsFrom)), nil, func() {
				w.logf("FAULT", nil, "%s", what)
				do()
			})
		}
	}
	at(1+w.rng.IntN(4), "restart with other tags", func() {
		n := w.anyNode()
		n.untagged = !n.untagged
		w.crashFor(n, w.upTo(time.Second))
	})
	at(w.rng.IntN(3)*4, "change of require", func() {
		w.setRule(w.anyType(), protocol.RuleRequire, w.anySelector())
	})
	at(w.rng.IntN(4), "change of prefer", func() {
		w.setRule(w.anyType(), protocol.RulePrefer, "name="+string(w.anyNode().name), "zone=b")
	})
	w.schedule(int64(faultsTill), nil, w.chooseFinalRule)
}

func (w *world) anySelector() string {
	return []string{"region=eu", "zone=a", "", "name!=" + string(w.anyNode().name)}[w.rng.IntN(4)]
}

func (w *world) setRule(t sharding.TypeName, rule string, selectors ...string) {
	w.ask(coordinator.SetRule{Body: protocol.SetRule{Type: t, Rule: rule, Selectors: selectors, Force: true}}, nil)
}

// chooseFinalRule forbids one node.
func (w *world) chooseFinalRule() {
	forbidden := w.nodes[1+w.rng.IntN(len(w.nodes)-1)] // only n0 is sure to host both types
	w.rules.finalRule = fmt.Sprintf("name notin (none,%s)", forbidden.name) + w.countTerm()
	w.setFinalRules()
}

func (w *world) setFinalRules() {
	for _, t := range w.types {
		if !w.rules.final[t.name] {
			w.setRule(t.name, protocol.RuleRequire, w.rules.finalRule)
			w.schedule(w.now+int64(300*time.Millisecond), nil, w.setFinalRules)
			return
		}
	}
}

// ruledNode is a node as the rules of a type see it.
type ruledNode struct {
	name      sharding.NodeID
	store     sharding.Incarnation
	forbidden bool
	rank      int
	hosts     bool
	sound     bool // it has one process, which is healthy and does not drain
	unclear   bool // it has processes with different tags
}

type ruledNodes []ruledNode

func nodesUnder(s *metadata.State, t sharding.TypeName) (nodes ruledNodes) {
	status := s.Rules(t)
	rules, err := selector.ParseRules(cmp.Or(status.Require, status.InheritedRequire), status.Prefer)
	if err != nil {
		panic(err) // the world sets only valid rules
	}
	for _, m := range s.Members() {
		labels := selector.Labels{Name: string(m.Member.Node), Zone: m.Info.Zone, Tags: m.Info.Tags}
		n := ruledNode{
			name: m.Member.Node, store: m.Info.Store, forbidden: !rules.Permits(labels), rank: rules.Rank(labels),
			hosts: slices.Contains(m.Hosts, t),
			sound: len(m.Conditions) == 0 && !m.Drains(t) && slices.Contains(m.Hosts, t),
		}
		if last := len(nodes) - 1; last >= 0 && nodes[last].name == n.name {
			unclear := nodes[last].unclear || nodes[last].forbidden != n.forbidden || nodes[last].store != n.store
			n.sound, n.unclear, n.forbidden, nodes = false, unclear, n.forbidden && !unclear, nodes[:last]
		}
		nodes = append(nodes, n)
	}
	return nodes
}

func (nodes ruledNodes) named(name sharding.NodeID) ruledNode {
	if k := slices.IndexFunc(nodes, func(n ruledNode) bool { return n.name == name }); k >= 0 {
		return nodes[k]
	}
	return ruledNode{}
}

// liftsPin reports whether require keeps a pin from holding: it is to a forbidden node, or the shard has to leave one.
func liftsPin(s *metadata.State, p protocol.PinShard) bool {
	nodes := nodesUnder(s, p.Type)
	r, _ := s.Shard(p.Type, p.Shard)
	return nodes.named(p.Node).forbidden || nodes.named(r.Owner.Node).forbidden
}

// judgeRules checks the state after an entry (I33).
func (w *world) judgeRules(s *metadata.State, a Applied) {
	if e := a.Entry.SetRule; e != nil && e.Rule == protocol.RuleRequire {
		w.rules.confirmed[e.Type] = true
		w.rules.final[e.Type] = w.rules.finalRule != "" &&
			s.Rules(e.Type).Require == w.rules.finalRule
	}
	// An inherited require is confirmed with the leading type's, or by setting colocate_with.
	if carts, users := w.types[0].name, w.types[1].name; s.Rules(users).InheritedRequire != "" {
		e := a.Entry.SetRule
		w.rules.confirmed[users] = w.rules.confirmed[users] || w.rules.confirmed[carts] ||
			e != nil && e.Rule == protocol.RuleColocate
	}
	if e := a.Entry.PlanMoves; e != nil && e.Decision.Cause == protocol.CauseColocate {
		w.result.followed += len(a.Changes)
	}
	for _, m := range s.Members() {
		w.rules.drained[m.Member.Node] = w.rules.drained[m.Member.Node] || m.Draining || len(m.DrainingTypes) > 0
	}
	for _, t := range w.types {
		nodes := nodesUnder(s, t.name)
		for _, r := range s.Shards(t.name) {
			for _, n := range nodes {
				c := r.Copies
				if n.forbidden && c != nil && !c.Has(n.store) && (c.IsStandby(n.store) || c.Target == n.store) {
					w.fail("I33", "after entry %d, %s/%d is being copied to the forbidden node %s", a.Index, t.name,
						r.Shard, n.name)
				}
			}
		}
		for _, ch := range a.Changes {
			if ch.Key.Type != t.name {
				continue
			}
			x, _ := s.Explain(t.name, ch.Key.Shard)
			w.followOwner(nodes, ch)
			why := cmp.Or(w.badGrant(nodes, a.Entry, ch, x.Decision.Cause), w.badMove(nodes, a.Entry, ch))
			if why != "" {
				w.fail("I33", "entry %d (%s): %v %s", a.Index, a.Entry.Kind, ch.Key, why)
			}
		}
	}
}

func (w *world) followOwner(nodes ruledNodes, ch Change) {
	owner := nodes.named(ch.After.Owner.Node)
	if owner.name != "" && owner.name != w.rules.owners[ch.Key] {
		w.rules.owners[ch.Key], w.rules.inherited[ch.Key] = owner.name, owner.forbidden || owner.unclear
	}
}

// badGrant says why a new owner breaks a rule, or returns "".
func (w *world) badGrant(nodes ruledNodes, e *protocol.Entry, ch Change, cause protocol.Cause) string {
	owner := nodes.named(ch.After.Owner.Node)
	if ch.After.Owner.IsZero() || ch.After.Epoch == ch.Before.Epoch || owner.unclear {
		return ""
	}
	was := ch.Before
	isHeir := e.GiveUpStore != nil && slices.ContainsFunc(e.GiveUpStore.Heirs, func(h protocol.Heir) bool {
		return h.Copy.Shard == ch.Key.Shard && h.Copy.Store == owner.store // an older replica, which was there already
	})
	hadState := ch.Key.Type == w.keeps() &&
		(isHeir || was.Copies.Has(owner.store) || was.Awaits == owner.store || was.Owner.Node == owner.name)
	if owner.forbidden && (!hadState || cause == protocol.CauseSplit) {
		return fmt.Sprintf("goes to the forbidden node %s (cause %q)", owner.name, cause)
	}
	for _, n := range nodes {
		switch {
		case !n.sound || n.forbidden || !ch.After.Copies.Has(n.store):
		case owner.forbidden:
			return fmt.Sprintf("goes to the forbidden node %s, and node %s is in sync", owner.name, n.name)
		case cause == protocol.CauseStandby && n.rank < owner.rank:
			return fmt.Sprintf("fails over to node %s, and the more preferred node %s is in sync", owner.name, n.name)
		}
	}
	return ""
}

// badMove says why a planned move of an owner or a standby breaks a rule, or returns "".
func (w *world) badMove(nodes ruledNodes, e *protocol.Entry, ch Change) string {
	if target := nodes.named(ch.After.Target.Node); target.forbidden && ch.After.Target != ch.Before.Target {
		return fmt.Sprintf("moves to the forbidden node %s", target.name)
	}
	owner := nodes.named(ch.Before.Owner.Node)
	if p := e.PlanMoves; p != nil && p.Decision.Cause == protocol.CauseDrain && owner.forbidden &&
		!w.rules.confirmed[p.Type] && !w.rules.drained[owner.name] &&
		!w.rules.inherited[ch.Key] {
		return fmt.Sprintf("is taken from node %s, and no operator has confirmed that", owner.name)
	}
	was, is := ch.Before.Copies, ch.After.Copies
	if e.PlanStandbys == nil || was == nil || len(is.Standbys()) >= len(was.Standbys()) {
		return ""
	}
	for _, n := range nodes {
		if n.forbidden && n.hosts && !w.rules.drained[n.name] && was.Has(n.store) && was.IsStandby(n.store) &&
			!slices.ContainsFunc(is.Standbys(), func(s sharding.Incarnation) bool { return !was.IsStandby(s) }) &&
			!is.IsStandby(n.store) {
			return fmt.Sprintf("loses its standby on node %s without a replacement", n.name)
		}
	}
	return ""
}

// drainBound is a little more than the backoff of a shard that its owner has just yielded.
const drainBound = 35 * time.Second

// awaitsDrain reports whether the run has to go on, because the final rule may still be moving a shard.
func (w *world) awaitsDrain() bool {
	p := w.leaderProc()
	return w.opts.rules && p != nil && w.now < int64(faultsTill+drainBound) &&
		isViolated(p.machine.State().Rules(w.keeps()))
}

func isViolated(status metadata.RulesStatus) bool {
	return len(status.Violations)+status.BelowCount > 0
}

// rulesSettled checks that the node which the final rule forbids has nothing left, and that its count is met.
func (w *world) rulesSettled() {
	p := w.leaderProc()
	if !w.opts.rules || p == nil {
		return
	}
	for _, t := range w.types {
		if v := p.machine.State().Rules(t.name); isViolated(v) || !w.rules.final[t.name] {
			w.fail("I33", "%s has not settled under %s: %+v", t.name, w.rules.finalRule, v)
		}
	}
}
