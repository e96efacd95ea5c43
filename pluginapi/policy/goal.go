package policy

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/droverhq/drover/pluginapi"
)

// The goal restates the terms without the search, so that tests can find the search's mistakes.

// detailed is the most shards that a goal has the fuel to examine one by one.
const detailed = 16_384

func (t *state) goal() pluginapi.Goal {
	g := pluginapi.Goal{Measure: pluginapi.MeasureNone} // for hosts that know no loads
	selective := t.special != nil || len(t.spreads) > 0 // some terms apply to only some shards
	for _, l := range t.Limit {
		selective = selective || l.Shards != nil
		if isNamed(l.Of) {
			g.Metrics = append(g.Metrics, l.Of)
		}
	}
	for r, l := range t.Balance {
		if !selective || len(t.at) <= detailed {
			g.Loads = append(g.Loads, goalLoad(l.Of, t.loads[r].share))
		} else if isNamed(l.Of) {
			g.Metrics = append(g.Metrics, l.Of)
		}
	}
	if t.measured {
		g.Tolerance = t.Tolerance
	}
	ruled := selective || len(t.limits) > 0 || t.lacked != 0
	if ruled || slices.ContainsFunc(t.fails, func(rules uint32) bool { return rules != 0 }) {
		g.Groups = t.groups()
		t.addViolations(&g)
		g.Unplaceable = t.addWaiting(&g, t.unplaceable())
	}
	t.addForbidden(&g)
	t.addExceeded(&g)
	t.addCrowded(&g)
	t.addUneven(&g)
	return g
}

// isNamed reports whether the host must be told that the policy reads a load. It may otherwise leave it out.
func isNamed(of string) bool { return of != Shards && of != Bytes }

func goalLoad(of string, shares []float64) pluginapi.GoalLoad {
	l := pluginapi.GoalLoad{Metric: of, Capacities: make([]uint64, len(shares))}
	if !isMetric(of) {
		l.Measure, l.Metric = pluginapi.Measure(of[1:]), ""
	}
	for n, share := range shares {
		if share > 0 {
			l.Capacities[n] = max(uint64(min(share, 1e6)*1e12), 1)
		}
	}
	return l
}

// groups puts the nodes together that the rules treat alike. A node that cannot take every shard is by itself.
func (t *state) groups() []uint64 {
	groups := make([]uint64, len(t.fails))
	for n := range groups {
		groups[n] = uint64(t.fails[n]&t.common) | uint64(t.lacks[n])<<32
	}
	for r := range t.limits {
		c := &t.limits[r]
		if c.only != nil {
			continue
		}
		largest := c.mean
		for shard := range c.values {
			largest = max(largest, c.of(uint32(shard)))
		}
		for _, n := range t.s.Candidates {
			if t.free(c, n) < largest {
				groups[n] = uint64(closed) | uint64(n)
			}
		}
	}
	return groups
}

// addViolations reports the shards that have terms of their own, and those whose breach another node would lessen.
func (t *state) addViolations(g *pluginapi.Goal) {
	steps := baseSteps
	if len(g.Loads) == 0 { // its terms have cost much fuel already
		steps /= 4
	}
	for shard := range uint32(min(len(t.at), detailed)) {
		n := t.at[shard]
		if n == none || t.loads[0].share[n] == 0 {
			continue
		}
		rules := t.rulesOf(shard)
		hasOwnTerms := rules != t.common || rules&t.fails[n] >= required
		if len(g.Loads) > 0 && (hasOwnTerms || t.isSpread(shard) || t.hasOwnLimit(shard)) {
			g.Fixed = append(g.Fixed, shard) // no move is for balance
		}
		if steps <= 0 || len(g.Violations) == pluginapi.MaxViolations {
			continue
		}
		breach := t.breach(shard, int(n))
		if breach == 0 || t.unknown[n] && breach != required {
			continue
		}
		steps -= (3 + len(t.s.Candidates)) * max(len(t.limits)+2*len(t.spreads), 1)
		kept, mends := t.canMend(shard, breach)
		if mends {
			g.Misplaced(t.p, shard, t.explain(shard, breach, kept))
		}
	}
}

// canMend reports whether some node would lessen a shard's breach, and returns the rules that it would break there.
func (t *state) canMend(shard, breach uint32) (kept uint32, mends bool) {
	if breach == required && t.hard == 0 {
		return 0, t.isPlaceable(t.rulesOf(shard))
	}
	worst, peers, below := t.ceiling(breach, int(t.at[shard]))
	for _, n := range t.s.Candidates {
		over, lower := uint32(0), true
		for r := range t.limits {
			c := &t.limits[r]
			if amount := c.needed(shard); amount > t.free(c, n) {
				over |= c.bit
				lower = lower && (c.bit != worst || c.fill(n)+float64(amount)/c.divisor(n) < below)
			}
		}
		then := withLimits(t.brokenRules(shard, n), over)
		if (!t.unknown[n] || breach == required) && lower && over&(peers|t.hard) == 0 &&
			(then < breach || then == breach && worst != 0) {
			return t.brokenRules(shard, n), true
		}
	}
	return 0, false
}

// unplaceable returns the shards whose requirements no candidate meets, unless something holds them on one.
// Those on a candidate are only a warning, so a long list leaves them out to save fuel.
func (t *state) unplaceable() (shards []uint32) {
	if len(t.Require) == 0 || t.isPlaceable(^uint32(0)) {
		return nil
	}
	share := t.loads[0].share
	for i, n := range t.at {
		shard := uint32(i)
		listed := n == none && t.needsOwner(shard) ||
			n != none && (share[n] == 0 || len(shards) < detailed && t.p.Movable(shard))
		if listed && !t.isPlaceable(t.rulesOf(shard)) {
			shards = append(shards, shard)
		}
	}
	return shards
}

// needsOwner reports whether a shard without an owner is not waiting.
func (t *state) needsOwner(shard uint32) bool {
	node, kept := t.p.Kept(shard)
	return !kept || node != pluginapi.NoTarget
}

// addWaiting adds the shards that wait for room under a hard limit to the unplaceable ones, and counts them. Once the
// steps are used up, it assumes that the others without an owner wait too.
func (t *state) addWaiting(g *pluginapi.Goal, shards []uint32) []uint32 {
	if !slices.ContainsFunc(t.Limit, func(l Limit) bool { return l.Hard }) {
		return shards
	}
	t.closeUnknown()
	steps, before := baseSteps, len(shards)
	for i, n := range t.at {
		shard := uint32(i)
		needsRoom := n != none && t.loads[0].share[n] == 0 || n == none && t.needsOwner(shard)
		if !needsRoom || len(t.Require) > 0 && !t.isPlaceable(t.rulesOf(shard)) {
			continue
		}
		hasRoom := func(n int) bool {
			steps -= len(t.limits)
			return (t.rulesOf(shard)|closed)&t.fails[n] < required && t.exceeds(shard, n)&t.hard == 0
		}
		if steps <= 0 || !slices.ContainsFunc(t.s.Candidates, hasRoom) {
			shards = append(shards, shard)
		}
	}
	if len(shards) > before {
		g.Unmet = append(g.Unmet, "shards that wait for room under "+cmp.Or(t.hardLabels(), "a hard limit")+": "+
			strconv.Itoa(len(shards)-before))
	}
	return shards
}

// addForbidden counts the owners and the standbys that break Require. The host may have chosen either, also among nodes
// that are no candidates.
func (t *state) addForbidden(g *pluginapi.Goal) {
	if len(t.Require) == 0 {
		return
	}
	fails := slices.Clone(t.fails)
	for n, share := range t.loads[0].share {
		for i := 0; share == 0 && i < len(t.Require); i++ {
			if !t.Require[i].Nodes(&t.s.Nodes[n]) {
				fails[n] |= required << i
			}
		}
	}
	forbids := func(nodes []uint32, shard uint32) bool {
		return nodes != nil && nodes[shard] != none && t.rulesOf(shard)&fails[nodes[shard]] >= required
	}
	owners, standbys, bound := 0, 0, ""
	for shard := range uint32(min(len(t.at), detailed)) {
		if forbids(t.s.Owners, shard) {
			owners++
		}
		if forbids(t.s.Standby, shard) || forbids(t.s.Standby2, shard) {
			standbys++
		}
	}
	if len(t.at) > detailed {
		bound = "at least "
	}
	if owners+standbys > 0 {
		g.Unmet = append(g.Unmet, "shards on nodes that Require forbids: "+bound+strconv.Itoa(owners)+" run there, "+
			strconv.Itoa(standbys)+" have a standby there")
	}
}

// addExceeded counts the candidates over each limit that has figures.
func (t *state) addExceeded(g *pluginapi.Goal) {
	for r := range t.limits {
		c, over := &t.limits[r], 0
		for _, n := range t.s.Candidates {
			if !c.guessed && c.used[n] > c.most[n] {
				over++
			}
		}
		if over > 0 {
			g.Unmet = append(g.Unmet, "nodes over the limit of "+c.title()+": "+strconv.Itoa(over))
		}
	}
}

func (c *column) title() string { return strings.TrimPrefix(c.name, "#") }

// addCrowded counts the groups of which some domain has more than its part.
func (t *state) addCrowded(g *pluginapi.Goal) {
	for k := range t.spreads {
		if groups := t.spreads[k].unevenGroups; groups > 0 {
			label := pluginapi.TermSpread.Label(t.Spread[k].Name, k)
			g.Unmet = append(g.Unmet, "groups that are uneven under "+label+": "+strconv.Itoa(groups))
		}
	}
}

// unevenLevel is the multiple of its share from which a node is far from even, as for the finding overloaded-node.
const unevenLevel = 1.3

// addUneven counts the nodes that are far above their share while another of their tier is full. The groups hide them,
// because a full node is by itself. A node does not count if one shard alone explains its load. This is no violation,
// because there may be no repair.
func (t *state) addUneven(g *pluginapi.Goal) {
	full := make([]bool, len(t.tiers))
	for n, group := range g.Groups {
		if group&uint64(closed) != 0 {
			full[t.tier[n]] = true
		}
	}
	if len(g.Loads) == 0 || !slices.Contains(full, true) {
		return
	}
	means := t.meanLevels()
	for r := range t.loads {
		c, count, most := &t.loads[r], 0, 0.0
		if !c.measured {
			continue
		}
		largest := largestByNode(c.values, t.at, len(t.fails))
		for _, n := range t.s.Candidates {
			level, mean, alone := t.level(c, n), means[t.tier[n]][r], float64(largest[n])/c.whole/c.share[n]
			if full[t.tier[n]] && t.lacks[n] == 0 && !t.unknown[n] && level > unevenLevel*max(mean, alone) {
				count, most = count+1, max(most, level/mean)
			}
		}
		if count > 0 {
			g.Unmet = append(g.Unmet, "nodes far above their share of "+c.title()+" while others are at a limit: "+
				strconv.Itoa(count)+", with up to "+strconv.Itoa(int(100*most))+" %")
		}
	}
}

// largestByNode returns the largest known value on each node.
//
//go:noinline
func largestByNode(values, at []uint32, nodes int) []uint32 {
	largest := make([]uint32, nodes)
	for shard, n := range at[:len(values)] {
		if v := values[shard]; uint(n) < uint(len(largest)) && v > largest[n] && v != pluginapi.UnknownLoad {
			largest[n] = v
		}
	}
	return largest
}
