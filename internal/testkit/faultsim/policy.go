package faultsim

import (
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

// limitedTo is how many shards of a type that policy allows on a node other than n0.
const limitedTo = 2

// requirement says whether a policy permits a shard on a node.
type requirement func(shard uint32, name, region string) bool

// requirements are those of the policies, by name. That of "strict" implies that of "regional".
var requirements = map[string]requirement{
	"regional": func(shard uint32, _, region string) bool { return shard%3 == 2 || region == "eu" },
	"strict": func(shard uint32, name, region string) bool {
		return (shard%3 == 2 || region == "eu") && (shard%2 == 1 || name != "n1")
	},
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

func (w *world) anyPolicy() string { return []string{"regional", "strict", "limited"}[w.rng.IntN(3)] }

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
	at(4, "swap to a module that fails for a while", func() {
		s := w.anySpec()
		w.change(s, true, coordinator.SwapStrategy{Type: w.anyType(), Spec: s, Cause: protocol.CauseSwap})
		w.strategy.failing = true
		w.soon(w.upTo(3*time.Second), func() { w.strategy.failing = false })
	})
	at(8, "pin", func() { w.pinFor(w.anyShard(), w.anyNode(), w.upTo(5*time.Second)) })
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
		name := policyNamed(s.Type(ch.Key.Type).StrategySpec().Digest)
		if name == "limited" {
			w.judgeLimit(s, a, ch)
		}
		permits := requirements[name]
		if permits == nil {
			continue
		}
		to := chosenOwner(s, a.Entry, ch)
		_, reg := s.Registered(to)
		if reg != nil && !permits(uint32(ch.Key.Shard), string(to.Node), reg.Info.Tags["region"]) {
			w.fail("I41", "entry %d (%s) gives %v to %v, which its policy forbids", a.Index, a.Entry.Kind, ch.Key, to)
		}
	}
}

// judgeLimit counts the shards that a chosen owner has, or is getting.
func (w *world) judgeLimit(s *metadata.State, a Applied, ch Change) {
	t, to, held := s.Type(ch.Key.Type), chosenOwner(s, a.Entry, ch), 0
	if to.IsZero() || to.Node == "n0" {
		return
	}
	for i := range t.NumShards() {
		if s.MemberAt(t.Owner(i)) == to || s.MemberAt(t.Target(i)) == to {
			held++
		}
	}
	if held > limitedTo {
		w.fail("I42", "entry %d (%s) gives %v to %v, which then has %d shards", a.Index, a.Entry.Kind, ch.Key, to, held)
	}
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
