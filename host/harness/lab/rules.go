package lab

import (
	"cmp"
	"slices"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/pluginapi"
)

// A cluster's placement rules act as they do in a node after an operator has set them. A forbidden node counts as
// draining. The strategy is shown only the most preferred candidates, and then has no say about standbys. Pins and
// standbys use all permitted nodes.

// Require sets the placement rule require: a selector that every owner and standby must match. "" removes it.
func (c *Cluster) Require(text string) *Cluster {
	var err error
	c.rules.Require, err = selector.ParseRequire(text)
	if err != nil {
		c.fail("require: %w", err)
	}
	c.ranks = nil
	return c
}

// Prefer sets the placement rule prefer: selectors for the owner, the best first.
func (c *Cluster) Prefer(selectors ...string) *Cluster {
	var err error
	if c.rules.Prefer, err = selector.ParsePrefer(selectors); err != nil {
		c.fail("prefer: %w", err)
	}
	c.ranks = nil
	return c
}

// forbiddenRank is that of a node which does not match require. It is worse than all others.
const forbiddenRank = selector.MaxPrefer + 1

func (c *Cluster) rank(node int) int {
	if c.rules.IsZero() {
		return 0
	}
	for i := len(c.ranks); i < len(c.s.Nodes); i++ {
		n := &c.s.Nodes[i]
		labels := selector.Labels{Name: n.Name, Zone: n.Zone, Tags: map[string]string{}}
		for _, tag := range n.Tags {
			labels.Tags[tag.Key] = tag.Value
		}
		if c.ranks = append(c.ranks, c.rules.Rank(labels)); !c.rules.Permits(labels) {
			c.ranks[i] = forbiddenRank
		}
	}
	return c.ranks[node]
}

func (c *Cluster) forbids(node int) bool { return c.rank(node) == forbiddenRank }

// eligible reports whether a node may get standbys and pinned shards.
func (c *Cluster) eligible(node int) bool { return c.candidate[node] && !c.forbids(node) }

func (c *Cluster) eligibleNodes() (nodes []int) {
	for i := range c.candidate {
		if c.eligible(i) {
			nodes = append(nodes, i)
		}
	}
	return nodes
}

// candidates returns the nodes that the strategy is shown as such.
func (c *Cluster) candidates() []int { return selector.MostPreferred(c.eligibleNodes(), c.rank) }

// shown says for each node whether it is one of candidates.
func (c *Cluster) shown() []bool {
	is := make([]bool, len(c.candidate))
	for _, n := range c.candidates() {
		is[n] = true
	}
	return is
}

// showRules changes a snapshot for the nodes that are forbidden.
func (c *Cluster) showRules(s *pluginapi.Snapshot) {
	for i := range s.Nodes {
		if c.forbids(i) && s.Nodes[i].State == pluginapi.StateUp {
			s.Nodes[i].State = pluginapi.StateDraining
		}
	}
	s.Pinned = slices.DeleteFunc(s.Pinned, func(p pluginapi.Pin) bool { return c.forbids(p.Node) })
}

// narrowed reports whether prefer hides candidates from the strategy.
func (c *Cluster) narrowed() bool {
	return len(c.rules.Prefer) > 0 && len(c.candidates()) < len(c.eligibleNodes())
}

// visit is the first round in which a node has owned a shard, and has had any replica. 0 is never.
type visit struct{ owned, held int }

// noteVisits records which nodes have replicas now.
func (w *world) noteVisits(round int) {
	if w.run.visits == nil {
		w.run.visits = map[string]visit{}
	}
	for _, n := range w.c.shares() {
		v := w.run.visits[n.Node]
		if n.Shards > 0 {
			v.owned = cmp.Or(v.owned, round)
		}
		if n.Shards+n.Standbys > 0 {
			v.held = cmp.Or(v.held, round)
		}
		w.run.visits[n.Node] = v
	}
}

// FirstOn returns the first round of a simulation in which a node has owned a shard, and the first in which it has had
// an owner or a standby. 0 is never. It looks after each round's failovers and allocations, and after its rebalance.
func (r *Run) FirstOn(node string) (owned, held int) {
	return r.visits[node].owned, r.visits[node].held
}
