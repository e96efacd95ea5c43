package metadata

import (
	"errors"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/decision"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// FindType finds the type of an entry.
func (s *State) FindType(name sharding.TypeName) (*Type, Result) {
	t := s.Type(name)
	if t == nil {
		return nil, refuse(CodeUnknownType, "type %q is not registered", name)
	}
	return t, Result{}
}

// requireChange refuses an entry of which nothing took effect.
func (t *Type) requireChange(what string) Result {
	if len(t.cluster.touched) == 0 {
		return refuse(CodeConflict, "%s of %s: the shards have changed since this was planned", what, t.name)
	}
	return Result{}
}

func (t *Type) applyBeginPass(b *protocol.BeginPass) Result {
	t.pass = pass{Index: t.cluster.index, Seed: b.Seed, Now: t.cluster.now, Cause: b.Cause}
	return Result{}
}

// checkDecision returns why a decision is outdated: another strategy is in force since, or the pass is not the open
// one.
func (t *Type) checkDecision(d *protocol.Decision) Result {
	if d.Cause == protocol.CauseOperator {
		return Result{}
	}
	otherModule := d.Digest != [32]byte{} && d.Digest != t.strategy.Spec.Digest && !t.cluster.off.Shadow
	if d.Seq != t.strategy.Seq || otherModule {
		return refuse(CodeConflict, "decided by strategy %d of %s, in force is %d", d.Seq, t.name, t.strategy.Seq)
	}
	if d.Pass != 0 && d.Pass != t.pass.Index {
		return refuse(CodeConflict, "decided in pass %d of %s, the last one is %d", d.Pass, t.name, t.pass.Index)
	}
	return Result{}
}

func (t *Type) applyPlanMoves(p *protocol.PlanMoves) Result {
	if r := t.checkDecision(&p.Decision); r.Code != "" && !t.cluster.off.RecheckApply {
		return r
	}
	for _, m := range p.Moves {
		i := uint32(m.Shard)
		if i >= t.numShards || !t.cluster.off.RecheckApply && t.CheckMove(m) != nil {
			continue
		}
		if p.Decision.Cause == protocol.CauseStore && !t.mayFailBack(i, m.Target) { // a return to its former store
			continue
		}
		t.state[i], t.target[i] = protocol.Moving, 0
		if !m.Target.IsZero() {
			t.target[i] = t.cluster.slotFor(m.Target)
		}
		t.beginMove(i)
		t.recordDecision(i, p.Decision, m.Reason)
		t.touch(i)
	}
	return t.requireChange("plan")
}

// CheckMove checks one planned move against the state (I6): the owner is still
// the one planned on, and the rule for moves holds.
func (t *Type) CheckMove(m protocol.Move) error {
	i, target := uint32(m.Shard), pluginapi.NoTarget
	if !m.Target.IsZero() {
		target = int(t.cluster.lookup[m.Target]) // slot 0 is nobody, and no candidate
	}
	if t.cluster.slots[t.owner[i]].member != m.From || t.epoch[i] != m.Epoch {
		return errOwnerChanged
	}
	if target != pluginapi.NoTarget && !t.Permits(i, uint32(target)) {
		return errNameRule
	}
	return decision.CheckMove(placementView{t.cluster, t, m.Target.Node}, i, target)
}

var (
	errOwnerChanged = errors.New("its owner has changed since the move was planned")
	errNameRule     = errors.New("that worker does not match the rule of its name")
)

// placementView is the state as the rule for moves and homes sees it: nodes are slots. A pin
// does not hold against a move to the pinned node. Neither it nor a split holds if the owner is draining or unhealthy.
type placementView struct {
	s  *State
	t  *Type
	to sharding.NodeID // the target of the move that is checked; empty: none
}

func (b placementView) NumShards() uint32        { return b.t.numShards }
func (b placementView) NumNodes() int            { return len(b.s.slots) }
func (b placementView) NodeName(node int) string { return string(b.s.slots[node].member.Node) }
func (b placementView) Busy(shard uint32) bool   { return b.t.Busy(shard) }

// Waiting reports whether a shard's state holds it where it is. It needs a target, and time to be copied there. A
// member that has no such time may give it to a copy of the set, or to nobody.
func (b placementView) Waiting(shard uint32) bool {
	if b.t.StoreOf(shard) == 0 || b.s.off.Stores {
		return false
	}
	departing := b.s.Departing(b.t.owner[shard])
	if b.to == "" {
		return !departing
	}
	store := b.s.StoreAt(b.s.Newest(b.to))
	noTimeToCopy := departing && !b.t.copies[shard].Has(store)
	return !b.s.CanCopyState() || store.IsZero() || store == b.s.StoreAt(b.t.owner[shard]) || noTimeToCopy
}

func (b placementView) Owner(shard uint32) int {
	if n := b.t.owner[shard]; b.s.slots[n].reg != nil {
		return int(n)
	}
	return pluginapi.NoTarget
}

func (b placementView) Pinned(shard uint32) bool {
	pin, owner := b.t.Pin(shard), b.t.Node(b.t.owner[shard])
	if owner.Forbidden && b.t.Inherited(shard) { // it has the shard only to copy it away
		pin = ""
	}
	held := pin != "" && pin != b.to || b.t.InSplit(shard)
	return held && !owner.Drains && !owner.Severity.Sheds()
}

func (b placementView) Candidate(node int) bool {
	return b.t.Node(uint32(node)).Eligible() && b.t.Capacity(uint32(node)) > 0
}

func (t *Type) applyAssignHomes(a *protocol.AssignHomes) Result {
	s := t.cluster
	if r := t.checkDecision(&a.Decision); r.Code != "" && !s.off.RecheckApply {
		return r
	}
	for _, h := range a.Homes {
		i := uint32(h.Shard)
		if i >= t.numShards || t.IsAlias(i) {
			continue
		}
		slot, unchanged := s.lookup[h.Owner], t.state[i] == protocol.Unassigned && t.epoch[i] == h.Epoch
		valid := unchanged && decision.CheckHome(placementView{s: s, t: t}, i, int(slot)) == nil &&
			!t.PinnedElsewhere(i, h.Owner)
		if !valid && !s.off.RecheckApply {
			continue
		}
		if !t.MayHold(i, slot) {
			continue
		}
		t.grant(i, s.slotFor(h.Owner))
		t.recordDecision(i, a.Decision, h.Reason)
	}
	return t.requireChange("homes")
}

// PinnedElsewhere reports whether the shard is pinned to another node than m's, and that node could have it.
func (t *Type) PinnedElsewhere(i uint32, m sharding.Member) bool {
	pin, ok := t.pins[i]
	if !ok || pin == m.Node {
		return false
	}
	n := t.Newest(pin)
	return n != 0 && t.Eligible(t.cluster.slots[n].member) && t.severityAt(n) == Healthy && t.Capacity(n) > 0 &&
		t.Permits(i, n)
}

// grant gives a shard an owner under a new epoch, above every one before (I2).
// Source stays only where something was handed over.
func (t *Type) grant(i uint32, owner uint32) {
	_, handed := t.handovers[i]
	if !handed {
		t.source[i] = 0
	}
	t.state[i], t.owner[i], t.target[i] = protocol.Homed, owner, 0
	if t.HasReplicas() {
		former := t.store[i]
		t.adoptStore(i, owner)
		t.trackInherited(i, owner, t.store[i] != former)
	}
	previous := max(t.epoch[i], t.aliasEpoch(i))
	t.epoch[i] = max(previous, t.baseEpoch()) + 1
	t.granted[i] = t.cluster.index
	if t.workers != nil && t.cluster.version >= protocol.VersionOfSafeDefaults {
		t.starting[i] = struct{}{}
	}
	if !handed {
		t.chain[i] = chainStart(t, previous, t.epoch[i])
	}
	delete(t.fenced, i)
	t.touch(i)
}

// chainStart returns ShardRecord.Chain for a grant without a handoff. The epochs that the grant skips, as after a
// restore, had no owner. So the chain includes them, and what was sent to the previous owner is still delivered.
//
// A first grant has no previous owner, and lower epochs may be those of a dropped type. Workers get no messages.
func chainStart(t *Type, previous, granted sharding.Epoch) sharding.Epoch {
	if previous == 0 || t.workers != nil || t.cluster.version < protocol.VersionOfSkippedEpochs {
		return granted
	}
	return previous + 1
}

// baseEpoch returns the epoch above which all new grants of the type lie.
func (t *Type) baseEpoch() sharding.Epoch {
	base := max(t.cluster.baseEpoch, t.cluster.Dropped(t.name).Fence)
	// With the time, epochs also rise in a cluster that is rebuilt or restored. It is the entry's, so that a clock that
	// was once ahead affects only the shards that were granted then.
	if t.workers != nil {
		return max(base, t.workers.BaseEpoch, sharding.Epoch(max(t.cluster.entryTime, 0)))
	}
	return base
}

// Owns reports whether (shard, epoch) is the current grant, and still has its owner.
func (t *Type) Owns(i uint32, e sharding.Epoch) bool {
	return i < t.numShards && t.owner[i] != 0 && t.epoch[i] == e
}

// applyCompleteHandOff: the owner has stopped all entities of the shard. A fenced shard's
// late completion counts too: the owner has stopped for good.
func (t *Type) applyCompleteHandOff(c *protocol.CompleteHandOff) Result {
	i := uint32(c.Shard)
	outdated := !t.Owns(i, c.Epoch) || t.cluster.slots[t.owner[i]].member != c.From
	if outdated || t.state[i] != protocol.Moving && t.state[i] != protocol.Fenced {
		return refuse(CodeConflict, "handoff of shard %d of %s by %s at epoch %d is not "+
			"under way", c.Shard, c.Type, c.From, c.Epoch)
	}
	t.handovers[i] = slices.Clone(c.Senders)
	if t.cluster.ConditionsAt(t.owner[i]).Has(protocol.FaultPartition) {
		delete(t.handovers, i) // or the next owner would wait for messages that never reached this one
	}
	if c.Unreleased && t.LastCause(i) == protocol.CauseDrain {
		t.reasons[i] = reasonUnreleased
	}
	t.handOver(i)
	return Result{}
}

// handOver gives a shard that its owner has stopped to its target, or else to nobody.
func (t *Type) handOver(i uint32) {
	target := t.target[i]
	t.source[i] = t.owner[i]
	if target != 0 && t.Eligible(t.cluster.slots[target].member) && t.MayHold(i, target) {
		t.grant(i, target)
		return
	}
	t.state[i], t.owner[i], t.target[i] = protocol.Unassigned, 0, 0
	delete(t.fenced, i)
	t.touch(i)
}

// Released reports whether a shard has no owner because a rebalance has moved it.
func (t *Type) Released(i uint32) bool {
	return t.state[i] == protocol.Unassigned && t.LastCause(i) == protocol.CauseRebalance
}

func (t *Type) applyFence(f *protocol.FenceShards) Result {
	for _, se := range f.Shards {
		i := uint32(se.Shard)
		if !t.Owns(i, se.Epoch) || t.state[i] == protocol.Fenced {
			continue
		}
		t.state[i] = protocol.Fenced
		t.fenced[i] = t.cluster.index
		t.recordDecision(i, protocol.Decision{Cause: f.Cause}, "")
		t.touch(i)
	}
	return t.requireChange("fence")
}

func (t *Type) applyRelease(f *protocol.ReleaseShards) Result {
	for _, se := range f.Shards {
		if i := uint32(se.Shard); t.Owns(i, se.Epoch) && t.state[i] == protocol.Fenced {
			delete(t.handovers, i)
			t.unassign(i, f.Cause)
		}
	}
	return t.requireChange("release")
}

func (t *Type) applyPin(p *protocol.PinShard) Result {
	if uint32(p.Shard) >= t.numShards {
		return refuse(CodeUnknownShard, "%s has no shard %d, its shards are 0 to %d", p.Type, p.Shard, t.numShards-1)
	}
	if r := t.CheckPlacement(p.Node); r.Code != "" {
		return r
	}
	if it := t.Item(uint32(p.Shard)); t.Named() && (!it.listed() || it.Name != p.Name) {
		return refuse(CodeUnknownShard, "shard %q of %s has been deleted", p.Name, p.Type)
	}
	if r := t.CheckName(uint32(p.Shard), t.Newest(p.Node)); r.Code != "" {
		return r
	}
	shards := []uint32{uint32(p.Shard)}
	if child := shards[0] + t.Parents(); child < t.numShards && t.IsAlias(child) && t.pins[child] == t.pins[shards[0]] {
		shards = append(shards, child) // it inherits the pin that its parent has at the switch
	}
	for _, i := range shards {
		if p.Node == "" {
			delete(t.pins, i)
		} else {
			t.pins[i] = p.Node
		}
	}
	return Result{}
}

func (t *Type) applyReleaseHandovers(h *protocol.ReleaseHandovers) Result {
	n := len(t.handovers)
	for _, se := range h.Shards {
		if i := uint32(se.Shard); t.Owns(i, se.Epoch) && t.state[i] == protocol.Homed {
			delete(t.handovers, i)
		}
	}
	if n == len(t.handovers) {
		return refuse(CodeConflict, "handovers of %s: the shards have changed since this was planned", h.Type)
	}
	return Result{}
}
