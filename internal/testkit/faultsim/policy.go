package faultsim

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/coordinator"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// With Options.policy, strategies are mostly policies with a Require. Their calls fail more often, terms fail too, and
// nodes restart with other tags. Every entry is judged by I41, from the registered labels alone. Node n0, which hosts
// both types, is always permitted, so that every shard can have an owner in the end. The policy "limited" has a
// hard limit instead, which I42 judges.

// policyTerms are the true terms of a policy. Both its module and the checks derive from them.
type policyTerms struct {
	rules  []policyRule
	shards int    // the hard limit on the number of a member's shards, or 0
	size   int    // the hard limit on the sum of their sizes, or 0
	exempt string // the name of a node without limits
}

// policyRule is one entry of a Require.
type policyRule struct {
	selects func(shard uint32) bool
	permits func(name, region string) bool
}

// policyRules are the rules of all policies. A stricter policy has more of them, from the first on.
var policyRules = []policyRule{
	{func(shard uint32) bool { return shard%3 != 2 }, func(_, region string) bool { return region == "eu" }},
	{func(shard uint32) bool { return shard%2 == 0 }, func(name, _ string) bool { return name != "n1" }},
}

// termsByName has all policies.
var termsByName = func() map[string]policyTerms {
	all := mixedPolicies()
	all["regional"] = policyTerms{rules: policyRules[:1]}
	all["strict"] = policyTerms{rules: policyRules}
	all["limited"] = policyTerms{shards: 2, exempt: "n0"}
	return all
}()

// termsInForce returns the terms of a type's active strategy. They are zero unless it is a policy.
func termsInForce(t *metadata.Type) policyTerms {
	return termsByName[policyNamed(t.StrategySpec().Digest)]
}

// permits reports whether the Require permits a shard on a member.
func (p policyTerms) permits(shard uint32, name sharding.NodeID, info *protocol.NodeInfo) bool {
	return !slices.ContainsFunc(p.rules, func(r policyRule) bool {
		return r.selects(shard) && !r.permits(string(name), info.Tags["region"])
	})
}

// allowsCount reports whether a member may have so many shards.
func (p policyTerms) allowsCount(name sharding.NodeID, shards int) bool {
	return p.shards == 0 || string(name) == p.exempt || shards <= p.shards
}

// allowsSize reports whether a member may have shards of that total size.
func (p policyTerms) allowsSize(name sharding.NodeID, size int) bool {
	return p.size == 0 || string(name) == p.exempt || size <= p.size
}

// policyNamed returns the name of the policy in a module, or "".
func policyNamed(digest [32]byte) string { return policyNames[digest] }

// policyNames is filled by addPolicy.
var policyNames = map[[32]byte]string{}

// addPolicy makes the modules of a policy. The tests call it, because the core does not import the search.
func addPolicy(name string, strategy pluginapi.Strategy) {
	for v := range variants {
		digest := digestOf(moduleName(name, v))
		policies[digest], policyNames[digest] = strategy, name
	}
}

func (w *world) anyPolicy(t sharding.TypeName) string {
	if w.opts.mixed != 0 {
		return w.anyMixedPolicy(t)
	}
	return []string{"regional", "strict", "limited"}[w.rng.IntN(3)]
}

func (w *world) planPolicies() {
	other := func() *node { return w.nodes[1+w.rng.IntN(len(w.nodes)-1)] }
	other().untagged = true
	at := func(times int, what string, do func()) {
		for range times {
			w.schedule(int64(faultsFrom+w.upTo(faultsTill-faultsFrom)), nil, func() {
				w.logf("FAULT", nil, "%s", what)
				do()
			})
		}
	}
	at(1+w.rng.IntN(3), "restart with other tags", func() {
		n := other()
		n.untagged = !n.untagged
		w.crashFor(n, w.upTo(time.Second))
	})
	at(w.onlyWith(featureSwaps, 4), "swap to a module that fails for a while", func() {
		w.swapAny(protocol.CauseSwap)
		w.strategy.failing = true
		w.soon(w.upTo(3*time.Second), func() { w.strategy.failing = false })
	})
	at(w.onlyWith(featurePins, 8), "pin", func() { w.pinFor(w.anyShard(), w.anyNode(), w.upTo(5*time.Second)) })
}

// termsOf evaluates the terms of a module that is ready. Now and then that fails.
func (w *world) termsOf(spec *protocol.StrategySpec, in *pluginapi.Snapshot) *constraint.Terms {
	stater, isPolicy := policies[spec.Digest].(pluginapi.TermStater)
	if w.now < int64(faultsTill) && w.rng.IntN(8) == 0 {
		return nil
	}
	if !isPolicy {
		return &constraint.Terms{Status: protocol.RequireAbsent}
	}
	all, err := stater.Terms(in)
	if err != nil {
		panic(err) // the policies have no configuration
	}
	return constraint.TermsOf(all.List)
}

func (w *world) askTerms(p *process, ask coordinator.AskTerms) {
	w.whenReady(p, ask.Spec.Digest, readyPatience, func(ready bool) {
		answer := coordinator.TermsAnswered{Ask: ask.Ask}
		if ready {
			answer.Terms = w.termsOf(&ask.Spec, ask.Input)
		}
		if ask.Previous != nil {
			answer.Previous = w.termsOf(ask.Previous, ask.Input)
		}
		p.after(w.compileTime(), func() { p.stepMachine(answer) })
	})
}

// judgePolicies checks an entry (I41, I42).
func (w *world) judgePolicies(s *metadata.State, a Applied) {
	if o := a.Entry.StrategyOutcome; o != nil {
		v, _ := s.Strategy(o.Type)
		was, is := policyNamed(v.Failed.Digest), policyNamed(v.Spec.Digest)
		if v.Seq == o.Seq+1 && was != "" && is == "" {
			w.fail("I41", "entry %d rolls the policy %s of %s back to %s", a.Index, was, o.Type, v.Spec.Source)
		}
	}
	for _, ch := range a.Changes {
		w.judgeTerms(s, a, ch)
	}
}

// judgeTerms checks the owner that an entry has chosen for a shard against the policy's Require and limit on shards.
func (w *world) judgeTerms(s *metadata.State, a Applied, ch Change) {
	t, to := s.Type(ch.Key.Type), chosenOwner(s, a.Entry, ch)
	_, reg := s.Registered(to)
	if reg == nil {
		return
	}
	terms, held := termsInForce(t), len(shardsFor(s, t, to))
	if !terms.permits(uint32(ch.Key.Shard), to.Node, &reg.Info) {
		w.fail("I41", "entry %d (%s) gives %v to %v, which its policy forbids", a.Index, a.Entry.Kind, ch.Key, to)
	}
	if !terms.allowsCount(to.Node, held) {
		w.fail("I42", "entry %d (%s) gives %v to %v, which then has %d", a.Index, a.Entry.Kind, ch.Key, to, held)
	}
	w.noteGrant(s, t, uint32(ch.Key.Shard), to)
}

// shardsFor returns the shards that a member has, or is getting.
func shardsFor(s *metadata.State, t *metadata.Type, who sharding.Member) (shards []uint32) {
	for i := range t.NumShards() {
		if s.MemberAt(t.Owner(i)) == who || s.MemberAt(t.Target(i)) == who {
			shards = append(shards, i)
		}
	}
	return shards
}

// chosenOwner returns the member for which an entry has decided, or zero if the shard only follows its state or
// completes an earlier move.
func chosenOwner(s *metadata.State, e *protocol.Entry, ch Change) sharding.Member {
	was, is := ch.Before, ch.After
	switch {
	case e.PlanMoves != nil && is.Target != was.Target:
		cause, inSync := e.PlanMoves.Decision.Cause, was.Copies.Has(s.StoreAt(s.SlotOf(is.Target)))
		if (cause == protocol.CauseDrain || cause == protocol.CauseHealth) && inSync {
			return sharding.Member{}
		}
		return is.Target
	case is.Epoch == was.Epoch, is.Owner == was.Target, e.AdvanceSplits != nil:
		return sharding.Member{}
	case e.AssignHomes == nil && s.Type(ch.Key.Type).HasReplicas(): // a failover, or a restart
		return sharding.Member{}
	}
	return is.Owner
}
