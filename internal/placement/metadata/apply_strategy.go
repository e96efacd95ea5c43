package metadata

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// SameSpec compares strategies by all that a decision depends on; Source is for people.
func SameSpec(a, b protocol.StrategySpec) bool {
	return a.Digest == b.Digest && bytes.Equal(a.Config, b.Config) && a.Fuel == b.Fuel && a.Budget == b.Budget &&
		a.Memory == b.Memory &&
		a.MaxFailures == b.MaxFailures && a.MovesPass == b.MovesPass
}

func (t *Type) applySetStrategy(c *protocol.SetStrategy) Result {
	g := &t.strategy
	if r := t.expectStrategy(c.Expect); r.Code != "" {
		return r
	}
	out := Result{Strategy: t.name}
	if g.Shadow.on() && SameSpec(c.Spec, g.Shadow.Spec) { // it has nothing to be compared with any more
		g.Shadow.change(protocol.StrategySpec{}, t.cluster.now)
		out.Shadow = t.name
	}
	g.replace(c.Spec)
	return out
}

// expectStrategy refuses what was decided about another strategy than the one in force.
func (t *Type) expectStrategy(seq uint64) Result {
	if seq != t.strategy.Seq {
		return refuse(CodeConflict, "the strategy of %s was changed meanwhile: it is number %d now, "+
			"expected was %d", t.name, t.strategy.Seq, seq)
	}
	return Result{}
}

// expectShadow refuses what was decided about another strategy or shadow than the present ones.
func (t *Type) expectShadow(strategy, seq uint64) Result {
	if r := t.expectStrategy(strategy); r.Code != "" {
		return r
	}
	if seq != t.strategy.Shadow.Seq {
		return refuse(CodeConflict, "the shadow of %s was changed meanwhile: it is number %d now, "+
			"expected was %d", t.name, t.strategy.Shadow.Seq, seq)
	}
	return Result{}
}

// applySetShadow sets or ends a shadow.
func (t *Type) applySetShadow(c *protocol.SetShadow) Result {
	r := t.expectShadow(c.Expect, c.Shadow)
	if r.Code != "" {
		return r
	}
	g := &t.strategy
	switch begins := c.Spec.Digest != [32]byte{}; {
	case begins && !t.HasStrategy():
		return refuse(CodeConflict, "%s has no strategy that a shadow could run beside", c.Type)
	case begins && SameSpec(c.Spec, g.Spec):
		return refuse(CodeConflict, "%s runs this very strategy: a shadow of it would have nothing to be "+
			"compared with", c.Type)
	case !begins:
		c = &protocol.SetShadow{} // a spec without a module is none
	}
	g.Shadow.change(c.Spec, t.cluster.now)
	return Result{Shadow: t.name}
}

// applyPromote activates a shadow.
func (t *Type) applyPromote(c *protocol.Promote) Result {
	r := t.expectShadow(c.Expect, c.Shadow)
	g := &t.strategy
	if r.Code == "" && !g.Shadow.on() {
		r = NoShadow(t)
	}
	if r.Code != "" {
		return r
	}
	spec := g.Shadow.Spec
	g.Shadow.change(protocol.StrategySpec{}, t.cluster.now)
	g.replace(spec)
	return Result{Strategy: t.name, Shadow: t.name}
}

// NoShadow refuses to promote a shadow that does not exist.
func NoShadow(t *Type) Result {
	return refuse(CodeConflict, "%s has no shadow to promote", t.name)
}

// applyRollback activates what worked before. What it goes back from is not
// kept, so that the next one goes further back.
func (t *Type) applyRollback(c *protocol.Rollback) Result {
	r := t.expectStrategy(c.Expect)
	if r.Code != "" {
		return r
	}
	g := &t.strategy
	i := g.previous()
	if i < 0 {
		return NoPrevious(t)
	}
	out := Result{Strategy: t.name}
	back := g.Good[i]
	if t.cluster.version >= protocol.VersionOfLimits { // it still counts as one that has worked
		i++
	}
	g.Good = slices.Clone(g.Good[:i])
	if g.Shadow.on() && SameSpec(back, g.Shadow.Spec) {
		g.Shadow.change(protocol.StrategySpec{}, t.cluster.now)
		out.Shadow = t.name
	}
	g.Reverted, g.Why = protocol.StrategySpec{}, ""
	g.activate(back)
	return out
}

// NoPrevious refuses a rollback that has nothing to return to.
func NoPrevious(t *Type) Result {
	return refuse(CodeConflict, "%s has nothing to go back to: no other strategy has given a decision before", t.name)
}

// previous is the newest of good that is not in force; -1: there is none. After
// a revert the substitute is still among them.
func (g *strategyState) previous() int {
	for i, spec := range slices.Backward(g.Good) {
		if !SameSpec(spec, g.Spec) {
			return i
		}
	}
	return -1
}

// replace activates a strategy that somebody has chosen, and keeps the one before if it worked.
func (g *strategyState) replace(spec protocol.StrategySpec) {
	if g.Worked {
		g.forget(g.Spec)
		g.Good = append(g.Good, g.Spec)
		if len(g.Good) > maxGood {
			g.Good = slices.Delete(g.Good, 0, 1)
		}
	}
	g.Reverted, g.Why = protocol.StrategySpec{}, "" // what is in force now is nobody's substitute
	g.activate(spec)
}

// applyStrategyOutcome counts failures in a row; the last one that is taken brings back the strategy
// that worked before. The count is in the log, and so outlives the leader: a strategy that fails every
// time is taken off even where leaders change faster than one of them sees it fail often enough.
func (t *Type) applyStrategyOutcome(o *protocol.StrategyOutcome) Result {
	g := &t.strategy
	if o.Seq != g.Seq || g.Seq == 0 {
		return refuse(CodeConflict, "strategy %d of %s is not in force any more", o.Seq, o.Type)
	}
	if o.Require != protocol.RequireUnknown && t.cluster.version >= protocol.VersionOfSafeDefaults {
		if g.Require != protocol.RequirePresent { // a later probe may lack the node that showed it
			g.Require = o.Require
		}
		t.adoptDefaults()
		return Result{}
	}
	if f := o.Finding; f != nil {
		if !f.Revert {
			return Result{}
		}
		return t.revert(fmt.Sprintf("the finding %s: %s", f.Name, f.Detail))
	}
	if o.Failure == "" {
		g.Worked, g.Failed = true, 0
		return Result{}
	}
	g.Failed++
	limit := g.Spec.MaxFailures
	if limit == 0 {
		limit = DefaultMaxFailures
	}
	if g.Failed < limit {
		return Result{}
	}
	return t.revert(fmt.Sprintf("%d failures in a row, the last one %s", g.Failed, o.Failure))
}

// revert replaces the active strategy by the last one that worked.
func (t *Type) revert(why string) Result {
	g := &t.strategy
	g.Reverted, g.Why = g.Spec, Clip(why)
	g.forget(g.Spec)
	back := fallbackSpec
	if n := len(g.Good); n > 0 {
		back = g.Good[n-1]
	}
	g.activate(back)
	return Result{Strategy: t.name}
}

// DefaultMaxFailures applies to a strategy whose MaxFailures is 0.
const DefaultMaxFailures = 3

// fallbackSpec is what remains where no other strategy has ever worked: without
// a module, hash gives homes and nothing moves.
var fallbackSpec = protocol.StrategySpec{Source: "builtin:hash"}

func (g *strategyState) activate(spec protocol.StrategySpec) {
	g.Seq++
	sameRules := spec.Digest == g.Spec.Digest && bytes.Equal(spec.Config, g.Spec.Config)
	if !sameRules || g.Require != protocol.RequirePresent {
		g.Require = protocol.RequireUnknown
	}
	g.Spec, g.Worked, g.Failed = spec, false, 0
}

// forget takes a strategy from those that can be gone back to.
func (g *strategyState) forget(spec protocol.StrategySpec) {
	g.Good = slices.DeleteFunc(slices.Clone(g.Good), func(o protocol.StrategySpec) bool { return SameSpec(o, spec) })
}

// Filed is the strategy that a node's file names for a type.
type Filed struct {
	Node sharding.NodeID
	Spec protocol.StrategySpec
}

// Filed lists what the registered nodes' files name for a type, by node: of
// each its newest process. A node whose file names none is left out.
func (s *State) Filed(t sharding.TypeName) (out []Filed) {
	for _, n := range s.Slots() {
		who := s.slots[n].member
		if g := s.slots[n].reg.Region(t); g != nil && g.Strategy.Digest != [32]byte{} && s.Newest(who.Node) == n {
			out = append(out, Filed{who.Node, g.Strategy})
		}
	}
	return out
}

// HasStrategy reports whether there is a strategy to be asked: one with a module.
func (t *Type) HasStrategy() bool {
	return t.strategy.Seq != 0 && t.strategy.Spec.Digest != [32]byte{}
}
