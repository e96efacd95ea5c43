package scheduler

import (
	"slices"

	"github.com/droverhq/drover/internal/base/selector"
	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol/decision"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// Every call of a strategy is built here, once, in four steps:
//
//  1. The shards are divided by the rules of their names, since a strategy knows nothing of those.
//  2. The candidates are the healthiest nodes that such a rule permits. A policy applies its own terms.
//  3. The filters remove the nodes that are a worse choice, but never the last one.
//  4. A call has one list of candidates. If a shard may go to none of them, but to a node that steps 2 and 3 have
//     removed, it gets a call of its own. So a preference never leaves a shard without an owner.

// choice is the nodes that one call offers.
type choice struct {
	cause  Cause
	shards []uint32 // to be allocated; nil for a rebalance

	candidates []sharding.Member
	permitted  []sharding.Member // the candidates before the filters that yield to a pin
}

// unwanted reports whether a filter removes a node.
type unwanted func(sharding.Member) bool

// filters is the table of step 3, in order. A row returns nil if it does not apply to a call.
var filters = [...]struct {
	find func(*Scheduler, *choice) unwanted
	// yieldsToPin says that a shard goes to the node of its pin all the same. Those rows come last.
	yieldsToPin bool
}{
	{find: (*Scheduler).fullWorkers},
	{find: (*Scheduler).unprovenWorkers},
	{find: (*Scheduler).nodesCutOff},
	{find: (*Scheduler).abortedTargets},
	{find: (*Scheduler).triedTargets},
	{find: (*Scheduler).failingStores},
	{find: (*Scheduler).misjudgedNodes, yieldsToPin: true},
	{find: (*Scheduler).newWorkers, yieldsToPin: true},
	{find: (*Scheduler).workersOfLastFailure, yieldsToPin: true},
	{find: (*Scheduler).workersOfRecentFailures, yieldsToPin: true},
	{find: (*Scheduler).workersOfOtherSuspects, yieldsToPin: true},
	{find: (*Scheduler).trappingNodes, yieldsToPin: true},
	{find: (*Scheduler).lessPreferredNodes, yieldsToPin: true},
	{find: (*Scheduler).measuringWorkers, yieldsToPin: true}, // last, since a short wait outweighs no preference
}

// choose applies the filters to some nodes.
func (s *Scheduler) choose(cause Cause, shards []uint32, nodes []sharding.Member) choice {
	ch := choice{cause: cause, shards: shards, candidates: nodes, permitted: nodes}
	for _, f := range filters {
		if len(ch.candidates) == 0 {
			break
		}
		if isUnwanted := f.find(s, &ch); isUnwanted != nil {
			ch.candidates = unlessAll(ch.candidates, isUnwanted)
		}
		if !f.yieldsToPin {
			ch.permitted = ch.candidates
		}
	}
	return ch
}

// allocationCall returns the next call for some shards of one class. It may be about only some of them, and the sources
// then ask again for the rest.
func (s *Scheduler) allocationCall(cause Cause, shards []uint32) *Call {
	v, class := s.view, s.view.ClassOf(shards[0])
	nodes := s.hosts.ofClass(cause, class)
	if cause == Displacement {
		nodes = s.displacer.outside(nodes)
	}
	ch := s.choose(cause, shards, nodes)
	if groups := s.regroup(&ch, nodes); groups != nil {
		s.groupTurn++ // so that a group which the strategy declines holds up no other
		g := groups[s.groupTurn%len(groups)]
		ch = s.choose(cause, g.shards, g.nodes)
	}
	c := s.newCall(pluginapi.OpAllocate, &ch)
	c.Input.Seed = Mix(v.Cluster().Index() ^ uint64(c.Shards[0])<<32 ^ uint64(len(c.Shards)))
	for _, i := range c.Shards {
		c.epochs = append(c.epochs, v.Shard(i).Epoch)
		if cause == Reallocation && !v.Busy(i) { // it is asked as for any shard that it has set free
			c.Input.Owners[i] = pluginapi.NoOwner
		}
	}
	if cause == Reallocation {
		c.pass, _, _ = v.LastPass()
	}
	v.showClass(c, class)
	return c
}

// group is some shards of an allocation, and the nodes to which the filters are applied for them.
type group struct {
	shards []uint32
	nodes  []sharding.Member
}

// regroup is step 4. It returns nil if the choice suits all of its shards. Otherwise the shards that it suits form one
// group with the same nodes, and the others a group for each set of the policy's rules. An optional move gets no wider
// choice.
func (s *Scheduler) regroup(ch *choice, nodes []sharding.Member) []group {
	v, policy := s.view, &s.view.constraints.Policy
	if !policy.Binds() || ch.cause == PreferredNode || ch.cause == Displacement {
		return nil
	}
	limited := v.constraints.HasLimits()
	var removed []sharding.Member
	if limited {
		removed = s.removedNodes(ch)
	}
	groups, byRules := []group{{nodes: nodes}}, map[constraint.RuleSet]int{}
	for _, i := range ch.shards {
		isOptional := ch.cause == Reallocation && !v.verdict(i, v.ownerOf(i).Member).Forbids()
		// Room differs from shard to shard, so the group of its rules need not be that of a shard.
		isSuited := limited && (!v.anyMayTake(i, removed) || v.anyMayTake(i, ch.candidates))
		if isOptional || isSuited {
			groups[0].shards = append(groups[0].shards, i)
			continue
		}
		rules := policy.RulesOf(i)
		k, known := byRules[rules]
		needsGroup := limited && k == 0
		if !limited && !known && rules != 0 {
			needsGroup = !v.anyMayTake(i, ch.candidates)
		}
		if needsGroup {
			if wider := s.widerNodes(ch.cause, i); len(wider) > 0 {
				k, groups = len(groups), append(groups, group{nodes: wider})
			}
		}
		byRules[rules], groups[k].shards = k, append(groups[k].shards, i)
	}
	switch {
	case len(groups) == 1:
		return nil
	case groups[0].shards == nil:
		return groups[1:]
	}
	return groups
}

// removedNodes returns the living nodes that could take some shard, and that a choice does not offer.
func (s *Scheduler) removedNodes(ch *choice) []sharding.Member {
	v := s.view
	return slices.DeleteFunc(slices.Clone(v.Living()), func(who sharding.Member) bool {
		return containsMember(ch.candidates, who) || !v.NodeOf(who).Eligible() || !v.hasCapacity(who)
	})
}

// widerNodes returns the healthiest of the nodes that may take a shard, and that a cause can use. For a shard without
// an owner, any is better than none. One that leaves a forbidden node is in service meanwhile, so it accepts a slow
// node, but none with a worse condition.
func (s *Scheduler) widerNodes(cause Cause, i uint32) []sharding.Member {
	v, nodes := s.view, s.hosts.candidates
	switch cause {
	case Allocation:
		nodes = v.Living()
	case Reallocation:
		nodes = slices.DeleteFunc(slices.Clone(v.Living()), func(who sharding.Member) bool {
			return !s.hosts.isCandidate(who) && v.grade(who) > metadata.Slow
		})
	}
	selected, _ := v.constraints.Select(i, nodes)
	return s.hosts.findCandidates(selected)
}

// rebalanceCall returns a call for one class.
func (s *Scheduler) rebalanceCall(class int) *Call {
	ch := s.choose(Rebalance, nil, s.hosts.ofClass(Rebalance, class))
	c := s.newCall(pluginapi.OpRebalance, &ch)
	s.view.showClass(c, class)
	return c
}

// passCall is rebalanceCall for the rebalance that the log has just begun.
func (s *Scheduler) passCall(class int) *Call {
	c := s.rebalanceCall(class)
	s.colocation.holdFollowing(c.Input)
	index, seed, now := s.view.LastPass()
	c.pass, c.Input.Seed, c.Input.Now = index, seed, uint64(max(now, 0))
	return c
}

// WholeCall returns a call that is not made, but whose input has the whole type: for its terms, or its sizes.
func (s *Scheduler) WholeCall() *Call {
	ch := s.choose(Rebalance, nil, s.hosts.ofClass(Rebalance, 0))
	ch.candidates = ch.permitted
	return s.newCall(pluginapi.OpRebalance, &ch)
}

// Input returns what the strategy would be shown now about the shards without a rule of their own, and the process of
// each of its nodes.
func (s *Scheduler) Input() (*pluginapi.Snapshot, []sharding.Member) { return s.ClassInput(0) }

// ClassInput is Input for any class.
func (s *Scheduler) ClassInput(class int) (*pluginapi.Snapshot, []sharding.Member) {
	c := s.rebalanceCall(class)
	return c.Input, c.members
}

// newCall describes the cluster to the strategy, with the candidates of a choice.
func (s *Scheduler) newCall(op pluginapi.Op, ch *choice) *Call {
	v := s.view
	seq, spec := v.Strategy()
	c := &Call{Op: op, Seq: seq, Spec: *spec, Shards: ch.shards, cause: ch.cause, choice: *ch, began: v.Now()}
	c.Input, c.members = v.Input(ch.candidates, func(i uint32) bool {
		return s.failures.backoffs.active(shardKey(ownerMoves, i), c.began)
	})
	c.load, c.declared = c.Input.Load, metadata.DeclarationsOf(v.Type)
	s.waits.show(c.Input)
	if op == pluginapi.OpRebalance && v.Fleet != nil {
		s.refusals.showRefused(c.Input)
		c.Input.Stoppable = v.mayStopShards(c.Input)
	}
	c.Input.MaxMoves = uint64(s.MaxMoves(spec))
	return c
}

// mayStopShards reports whether a rebalance of workers may leave shards without an owner.
func (v *View) mayStopShards(in *pluginapi.Snapshot) bool {
	if v.constraints.Policy.IsUnread() && in.Load.HasFractions() { // their unit may be too coarse for its limits
		return false
	}
	// Workers that prepare want no downtime, but a hard limit comes first.
	return in.Stoppable || slices.ContainsFunc(v.Slots(), v.constraints.IsOverLimit)
}

// showClass limits the input of a call to a class, without the shards that fit no worker (oversized.go).
func (v *View) showClass(c *Call, class int) {
	var hidden metadata.ShardSet
	for _, i := range v.constraints.BeyondLimits() {
		hidden.Add(i)
	}
	if v.Named() {
		c.Class = v.Classes()[class].Require
	} else if hidden == nil {
		return
	}
	isShown := func(i uint32) bool { return v.Wanted(i) && v.ClassOf(i) == class && !hidden.Has(i) }
	c.Input = decision.ClassView(c.Input, isShown)
}

// narrowed reports whether the strategy does not see all nodes that could have standbys. Then it cannot place those.
func (c *Call) narrowed() bool { return len(c.choice.candidates) < len(c.choice.permitted) }

// fullWorkers are left out of an allocation, because only a policy knows of worker.max_shards.
func (s *Scheduler) fullWorkers(ch *choice) unwanted {
	if s.view.Fleet == nil || ch.shards == nil {
		return nil
	}
	return func(who sharding.Member) bool { return !s.view.hasCapacity(who) }
}

// unprovenWorkers would be refused the moves of a rebalance. Those that have shards stay, because a strategy may empty
// a node that is no candidate.
func (s *Scheduler) unprovenWorkers(ch *choice) unwanted {
	v := s.view
	if v.Fleet == nil || ch.shards != nil {
		return nil
	}
	return func(who sharding.Member) bool {
		return !v.Fleet.Proven(who) && v.Cluster().ShardCount(v.Cluster().SlotOf(who)) == 0
	}
}

// nodesCutOff cannot reach the owner of an evacuation, which is the same for all its shards.
func (s *Scheduler) nodesCutOff(ch *choice) unwanted {
	if ch.cause != Evacuation {
		return nil
	}
	owner := s.view.ownerOf(ch.shards[0]).Member
	return func(who sharding.Member) bool { return s.view.Health().Cut(owner, who) }
}

// abortedTargets are those of a copy that has been aborted lately, for a shard of a drain.
func (s *Scheduler) abortedTargets(ch *choice) unwanted {
	if ch.cause != Drain {
		return nil
	}
	return func(who sharding.Member) bool {
		return slices.ContainsFunc(ch.shards, func(i uint32) bool { return s.failures.backsOffFrom(i, who) })
	}
}

// triedTargets have failed for a shard that has to leave its owner (failed_targets.go).
func (s *Scheduler) triedTargets(ch *choice) unwanted {
	if ch.cause != Evacuation && ch.cause != Drain {
		return nil
	}
	tried := s.failures.targets.among(ch.shards, ch.candidates)
	return func(who sharding.Member) bool { return tried[who] }
}

// failingStores are those to which any copy has failed lately.
func (s *Scheduler) failingStores(ch *choice) unwanted {
	if ch.cause != Evacuation && ch.cause != Drain {
		return nil
	}
	return func(who sharding.Member) bool {
		return s.failures.backoffs.active(storeKey(copiesTo, s.view.NodeOf(who).Store), s.view.Now())
	}
}

// misjudgedNodes have no room for a shard that the strategy has lately sent to a full node. It may count differently,
// as a module does that sees no fractions, and would then choose the same node for ever.
func (s *Scheduler) misjudgedNodes(ch *choice) unwanted {
	k := slices.IndexFunc(ch.shards, s.refusals.wasOverLimit)
	if k < 0 {
		return nil
	}
	return func(who sharding.Member) bool { return s.view.verdict(ch.shards[k], who).Kind == constraint.HardLimit }
}

// measuringWorkers would be refused every shard of the call, until their newest ones have been measured.
func (s *Scheduler) measuringWorkers(ch *choice) unwanted {
	constraints := s.view.constraints
	isMeasured := func(i uint32) bool { return !constraints.IsUnmeasured(i) }
	if ch.shards == nil || slices.ContainsFunc(ch.shards, isMeasured) {
		return nil
	}
	return func(who sharding.Member) bool { return constraints.UnmeasuredStarts(s.view.NodeOf(who).Slot) == 0 }
}

// avoidsFailures reports whether a call keeps its shards from workers on which they are likely to be lost again. A
// less preferred worker is better than one on which a shard fails, so a move for prefer does not.
func (s *Scheduler) avoidsFailures(ch *choice) bool {
	return s.view.Fleet != nil && ch.shards != nil && ch.cause != PreferredNode
}

// separatesSuspects reports whether a call is about shards that may have killed their worker (quarantine.go).
func (s *Scheduler) separatesSuspects(ch *choice) bool {
	return s.avoidsFailures(ch) && ch.cause == Allocation && s.view.isSuspect(ch.shards[0]) &&
		!s.allocator.pending[ch.shards[0]].declined
}

// newWorkers may be in a crash loop, after one has ended young.
func (s *Scheduler) newWorkers(ch *choice) unwanted {
	fleet := s.view.Fleet
	if !s.avoidsFailures(ch) || !fleet.NewWorkersFail() || s.separatesSuspects(ch) {
		return nil
	}
	return func(who sharding.Member) bool { return !fleet.Established(who) }
}

func (s *Scheduler) workersOfLastFailure(ch *choice) unwanted {
	return s.failedWorkers(ch, func(i uint32) []sharding.NodeID { return []sharding.NodeID{s.view.Fleet.FailedOn(i)} })
}

func (s *Scheduler) workersOfRecentFailures(ch *choice) unwanted {
	return s.failedWorkers(ch, func(i uint32) []sharding.NodeID { return s.view.Fleet.FailedLatelyOn(s.view.Now(), i) })
}

// failedWorkers are those on which a shard of the call has failed, unless the strategy has declined it without them.
func (s *Scheduler) failedWorkers(ch *choice, of func(shard uint32) []sharding.NodeID) unwanted {
	if !s.avoidsFailures(ch) {
		return nil
	}
	failed := map[sharding.NodeID]bool{}
	for _, i := range ch.shards {
		if s.allocator.pending[i].declined {
			continue
		}
		for _, name := range of(i) {
			failed[name] = true
		}
	}
	return func(who sharding.Member) bool { return failed[who.Node] }
}

// workersOfOtherSuspects are all but the one that is to get a part of the suspects of a death.
func (s *Scheduler) workersOfOtherSuspects(ch *choice) unwanted {
	if !s.separatesSuspects(ch) {
		return nil
	}
	chosen := s.view.Fleet.Apart(ch.shards[0], ch.candidates)
	return func(who sharding.Member) bool { return who != chosen }
}

// trappingNodes are those for which the policy cannot be evaluated. One would fail the whole call.
func (s *Scheduler) trappingNodes(*choice) unwanted {
	policy := &s.view.constraints.Policy
	if !policy.HasTraps() {
		return nil
	}
	return func(who sharding.Member) bool { return policy.Trap(s.view.NodeOf(who)) != "" }
}

// lessPreferredNodes have a worse rank than another candidate (prefer.go).
func (s *Scheduler) lessPreferredNodes(ch *choice) unwanted {
	v := s.view
	if !v.HasPreference() {
		return nil
	}
	best := v.rankOf(selector.MostPreferred(ch.candidates, v.rankOf)[0])
	return func(who sharding.Member) bool { return v.rankOf(who) > best }
}
