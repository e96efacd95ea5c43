package metadata

import (
	"fmt"
	"maps"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/sharding"
)

// A reshard is a series of doublings. Each adds one alias for every shard, and ends when all of them are split. The
// log decides each step of a split (protocol.SplitState):
//
//   - An attempt begins by granting the child to the parent's owner, under an epoch above both shards' epochs.
//   - It is aborted by the same entry that changes the owner or epoch of either shard, plans a move of one, or drains
//     their node. So a request to switch that names the child's epoch is still valid if the attempt is.
//   - After the switch both are ordinary shards, but only a drain or a fault moves them until the split is done.
//   - A switch is undone only if an operator gives up the child's last replica before the parent may delete rows.

// resharding is the replicated state of a type that has been doubled. The zero value is that of any other type.
type resharding struct {
	Initial uint32 `cbor:"0,keyasint"`           // the number of shards before the first doubling
	Goal    uint32 `cbor:"1,keyasint"`           // and after the last one that is requested
	Paused  bool   `cbor:"2,keyasint,omitempty"` // no further split may begin
	// Splits has the state of each child of the doubling in progress. It is empty if there is none.
	Splits []protocol.SplitState `cbor:"3,keyasint,omitempty"`
	// From is the number of shards at the start of the last reshard.
	From uint32 `cbor:"4,keyasint,omitempty"`
}

// splitIndex is derived from resharding.Splits.
type splitIndex struct {
	active map[uint32]struct{} // children whose split has begun and is not done
	done   uint32              // how many are done
}

// Initial returns the number of shards with which the type was created.
func (t *Type) Initial() uint32 {
	if t.reshard.Initial == 0 {
		return t.numShards
	}
	return t.reshard.Initial
}

// hasHad reports whether the type has or had a number of shards.
func (t *Type) hasHad(count uint32) bool {
	if t.workers != nil {
		return t.Named() || count == t.numShards || count == t.workers.Goal || slices.Contains(t.workers.Counts, count)
	}
	return layout.Reaches(t.Initial(), count) && count <= t.numShards
}

// IsDoubling reports whether a doubling is in progress.
func (t *Type) IsDoubling() bool { return len(t.reshard.Splits) > 0 }

// Parents returns the number of shards before the doubling in progress, if any.
func (t *Type) Parents() uint32 { return t.numShards - uint32(len(t.reshard.Splits)) }

// SplitOf returns the state of the split of which a shard is the child.
func (t *Type) SplitOf(i uint32) protocol.SplitState {
	switch {
	case i >= t.Parents():
		return t.reshard.Splits[i-t.Parents()]
	case i >= t.Initial():
		return protocol.SplitDone
	}
	return protocol.SplitNone
}

// IsAlias reports whether a shard is a child whose entities its parent still serves.
func (t *Type) IsAlias(i uint32) bool {
	return i >= t.Parents() && t.SplitOf(i) < protocol.SplitSwitched
}

// InSplit reports whether a shard is the parent or the child of a split that has begun and is not done.
func (t *Type) InSplit(i uint32) bool {
	if !t.IsDoubling() {
		return false
	}
	state := t.reshard.Splits[i%t.Parents()]
	return state != protocol.SplitNone && state != protocol.SplitDone
}

func (t *Type) setSplit(child uint32, state protocol.SplitState) {
	t.reshard.Splits[child-t.Parents()] = state
	t.indexSplit(child)
}

func (t *Type) indexSplit(child uint32) {
	delete(t.splits.active, child)
	if t.InSplit(child) {
		t.splits.active[child] = struct{}{}
	} else if t.SplitOf(child) == protocol.SplitDone {
		t.splits.done++
	}
}

// CheckReshard returns why a request cannot be applied. The Code is empty if it can.
func (s *State) CheckReshard(e *protocol.Reshard) Result {
	t, r := s.FindType(e.Type)
	if t == nil {
		return r
	}
	all := uint64(e.Shards)
	for _, other := range s.types {
		if other != t {
			all += uint64(other.counted())
		}
	}
	switch {
	case t.workers != nil:
		return t.checkResize(e.Shards, all)
	case s.version < protocol.VersionOfSplits:
		return refuse(CodeConflict, "resharding needs cluster version %d, and version %d is active: upgrade all "+
			"nodes, then run drover cluster upgrade", protocol.VersionOfSplits, s.version)
	case e.Shards < t.numShards && t.IsDoubling():
		return refuse(CodeRefused, "type %s has begun to double to %d shards, which cannot be undone: with --shards "+
			"%[2]d it stops there", t.name, t.numShards)
	case e.Shards < t.numShards:
		return refuse(CodeRefused, "type %s has %d shards, and shards cannot be merged: for fewer, restore a backup "+
			"into a new cluster", t.name, t.numShards)
	case e.Shards > sharding.MaxShards:
		return refuse(CodeRefused, "type %s cannot have %d shards: the limit is %d", t.name, e.Shards,
			sharding.MaxShards)
	case !layout.Reaches(t.numShards, e.Shards):
		return refuse(CodeRefused, "doubling cannot take type %s from %d to %d shards: choose %s", t.name,
			t.numShards, e.Shards, nearestCounts(t.numShards, e.Shards))
	case all > sharding.MaxAllShards:
		return refuse(CodeRefused, "type %s cannot have %d shards: all types together would have %d, and the limit "+
			"is %d", t.name, e.Shards, all, sharding.MaxAllShards)
	case t.outgrownFollower(e.Shards) != nil:
		return refuse(CodeConflict, "type %s cannot have more shards than %s, which follows it: first run drover "+
			"cluster reshard %[2]s --shards %d, and let that finish", t.name, t.outgrownFollower(e.Shards).name,
			e.Shards)
	case s.restoring.UnderWay() && !t.IsDoubling(): // a reshard in progress can still be paused and resumed
		return refuse(CodeConflict, "the restore of backup %s is not finished: run drover cluster restore with it "+
			"again first", s.restoring.Backup)
	}
	return Result{}
}

// nearestCounts names the counts around a wanted one that doubling reaches.
func nearestCounts(from, wanted uint32) string {
	below := from
	for 2*below < wanted {
		below *= 2
	}
	switch {
	case below == from:
		return fmt.Sprint(2 * below)
	case 2*below > sharding.MaxShards:
		return fmt.Sprint(below)
	}
	return fmt.Sprintf("%d or %d", below, 2*below)
}

// Goal is the number of shards that the type has once its reshard, if any, is complete.
func (t *Type) Goal() uint32 { return max(t.reshard.Goal, t.numShards, t.Resizing()) }

func (s *State) applyReshard(e *protocol.Reshard) Result {
	if t := s.Type(e.Type); t != nil && e.Paused { // the goal may have changed since the pause was proposed
		t.reshard.Paused = t.IsDoubling()
		return Result{}
	}
	if r := s.CheckReshard(e); r.Code != "" {
		return r
	}
	t := s.Type(e.Type)
	if t.workers != nil {
		return t.beginResize(e.Shards)
	}
	if !t.IsDoubling() && e.Shards > t.numShards {
		t.reshard.From = t.numShards
	}
	if t.IsDoubling() || e.Shards > t.numShards {
		t.reshard.Initial, t.reshard.Goal, t.reshard.Paused = t.Initial(), e.Shards, false
		t.doubleIfDue()
	}
	return Result{}
}

// doubleIfDue ends a doubling whose splits are all done, and begins the next one. That cannot be undone, so it waits
// while the reshard is paused.
func (t *Type) doubleIfDue() {
	if int(t.splits.done) < len(t.reshard.Splits) || t.reshard.Paused && t.numShards < t.Goal() {
		return
	}
	t.reshard.Splits, t.splits, t.changed = nil, splitIndex{}, t.cluster.index
	t.cluster.mapChanged()
	if t.numShards == t.reshard.Goal {
		t.reshard.Paused = false
		return
	}
	n := t.numShards
	t.grow(2 * n)
	t.reshard.Splits, t.splits.active = make([]protocol.SplitState, n), map[uint32]struct{}{}
	for _, i := range sortedKeys(t.pins) {
		t.pins[i+n] = t.pins[i]
	}
}

// Grown extends a column with zeros to n shards.
func Grown[T any](column []T, n uint32) []T { return append(column, make([]T, int(n)-len(column))...) }

func (t *Type) grow(n uint32) {
	t.numShards, t.state, t.copies = n, Grown(t.state, n), Grown(t.copies, n)
	t.owner, t.target, t.source = Grown(t.owner, n), Grown(t.target, n), Grown(t.source, n)
	t.epoch, t.chain, t.countedAt = Grown(t.epoch, n), Grown(t.chain, n), Grown(t.countedAt, n)
	t.granted, t.changedAt, t.decided = Grown(t.granted, n), Grown(t.changedAt, n), Grown(t.decided, n)
	t.index.shards = Grown(t.index.shards, n)
	if t.HasReplicas() {
		t.store = Grown(t.store, n)
	}
}

func (t *Type) applyAdvanceSplits(e *protocol.AdvanceSplits) Result {
	for _, step := range e.Steps {
		if t.MayAdvanceSplit(step) {
			t.advanceSplit(step)
		}
	}
	if t.IsDoubling() {
		t.doubleIfDue()
	}
	return Result{}
}

// MayAdvanceSplit reports whether a step follows the present state of its split.
func (t *Type) MayAdvanceSplit(step protocol.SplitStep) bool {
	child := uint32(step.Child)
	if child < t.Parents() || child >= t.numShards {
		return false
	}
	parent, state := child-t.Parents(), t.SplitOf(child)
	switch step.To {
	case protocol.SplitNone:
		return t.IsAlias(child) && state != protocol.SplitNone && t.Owns(child, step.Epoch)
	case protocol.SplitPreparing:
		parentReady := t.Owns(parent, step.Epoch) && !t.Busy(parent) && t.SplitObstacleAt(t.owner[parent]) == ""
		return state == protocol.SplitNone && !t.reshard.Paused && parentReady
	case protocol.SplitSwitched, protocol.SplitLive:
		return state == step.To-1 && (t.Owns(child, step.Epoch) || t.cluster.off.StaleSplits)
	case protocol.SplitCleaned:
		return state == protocol.SplitLive && t.Owns(parent, step.Epoch)
	case protocol.SplitDone:
		return state == protocol.SplitCleaned
	default:
		return false
	}
}

func (t *Type) advanceSplit(step protocol.SplitStep) {
	child := uint32(step.Child)
	parent := child - t.Parents()
	switch {
	case step.To == protocol.SplitNone:
		t.abortSplit(child, step.Why)
	case step.To == protocol.SplitSwitched && !t.isReplicated(child):
		t.abortSplit(child, "the new shard has lost an in-sync replica")
	case step.To == protocol.SplitPreparing:
		t.setSplit(child, step.To)
		t.epoch[child] = max(t.epoch[child], t.epoch[parent])
		t.discardReplicas(child)
		t.grant(child, t.owner[parent])
		t.recordDecision(child, protocol.Decision{Cause: protocol.CauseSplit},
			fmt.Sprintf("split from shard %d", parent))
	default:
		t.setSplit(child, step.To)
		t.touch(child)
	}
}

// discardReplicas makes all replicas of an alias obsolete.
func (t *Type) discardReplicas(child uint32) {
	if t.HasReplicas() {
		index := t.cluster.index
		t.store[child], t.copies[child] = 0, &protocol.Copies{Number: index, Task: index, Life: index}
	}
}

// abortSplit needs no fence, because an alias serves no entities.
func (t *Type) abortSplit(child uint32, why string) {
	t.setSplit(child, protocol.SplitNone)
	t.discardReplicas(child)
	delete(t.handovers, child)
	t.unassign(child, protocol.CauseSplit)
	t.recordDecision(child, protocol.Decision{Cause: protocol.CauseSplit}, why)
	t.source[child] = 0
}

// mayUndoSwitch reports whether a shard is a child whose parent still has its rows as of the switch. A parent that has
// started empty since then does not.
func (t *Type) mayUndoSwitch(child uint32) bool {
	if t.SplitOf(child) != protocol.SplitSwitched {
		return false
	}
	parent := child - t.Parents()
	return t.store[parent] != 0 && t.Replicas(parent).Life < t.Replicas(child).Life
}

// undoSwitch returns a child's entities to its parent, because an operator has given up its last in-sync replica. Any
// other replica of the child may lack rows that were still being copied. The fence makes the parent restart, under an
// epoch above the child's, before it serves them.
func (t *Type) undoSwitch(child uint32) {
	t.abortSplit(child, "the last replica of the new shard was given up, and its writes since the switch are lost")
	if parent := child - t.Parents(); t.owner[parent] != 0 && t.state[parent] != protocol.Fenced {
		t.state[parent], t.fenced[parent] = protocol.Fenced, t.cluster.index
		t.recordDecision(parent, protocol.Decision{Cause: protocol.CauseSplit},
			fmt.Sprintf("it takes back the entities of shard %d", child))
		t.touch(parent)
	}
}

// aliasEpoch returns the epoch of a parent's alias, or 0. The alias may have served entities before undoSwitch.
func (t *Type) aliasEpoch(i uint32) sharding.Epoch {
	if child := i + t.Parents(); child < t.numShards && t.IsAlias(child) {
		return t.epoch[child]
	}
	return 0
}

// SplitObstacleAt says why a member should not split shards now. It is empty if there is no reason.
func (t *Type) SplitObstacleAt(n uint32) string {
	switch reg := t.cluster.slots[n].reg; {
	case reg == nil || !reg.Hosts(t.name):
		return "its owner has stopped"
	case reg.drains(t.name):
		return "its owner is draining"
	case t.Node(n).Forbidden && !t.cluster.off.Split:
		return "its owner does not match the type's require"
	case severityFor(t, reg.Conditions) > Slow:
		return "its owner is unhealthy"
	}
	return ""
}

// isReplicated reports whether a child has as many in-sync replicas as its parent. Those of the parent count only as
// far as the type still wants them and their nodes are there.
func (t *Type) isReplicated(child uint32) bool {
	if !t.HasReplicas() {
		return true
	}
	present := 0
	for _, store := range t.Replicas(child - t.Parents()).Set {
		n := t.cluster.MemberWithStore(store, "")
		if n != 0 && t.SplitObstacleAt(n) == "" && t.cluster.ConditionsAt(n).Prompt() { // connected, and not slow
			present++
		}
	}
	c := t.Replicas(child)
	return !c.BelowMin() && len(c.Set) >= min(present, t.StandbysWanted()+1)
}

// reviewSplits follows each entry. It aborts the attempts that the entry has overtaken, and lets those whose
// child now has its replicas copy the rows from the parent (SplitFilling).
func (s *State) reviewSplits(members bool) {
	for _, t := range s.types {
		if len(t.splits.active) == 0 {
			continue
		}
		var children []uint32
		if members {
			children = slices.Sorted(maps.Keys(t.splits.active))
		}
		for _, ts := range s.touched {
			if ts.Type == t.name && t.InSplit(uint32(ts.Shard)) {
				children = append(children, uint32(ts.Shard)%t.Parents()+t.Parents())
			}
		}
		for _, child := range children {
			t.reviewSplit(child)
		}
	}
}

func (t *Type) reviewSplit(child uint32) {
	if !t.InSplit(child) || !t.IsAlias(child) {
		return
	}
	parent := child - t.Parents()
	why := t.SplitObstacleAt(t.owner[parent])
	undisturbed := t.state[parent] == protocol.Homed && t.state[child] == protocol.Homed &&
		t.target[parent] == 0 && t.target[child] == 0 && t.granted[parent] < t.granted[child] &&
		t.decisions[t.decided[child]].Cause == protocol.CauseSplit
	if why == "" && !undisturbed {
		why = "the shard is changing its owner"
	}
	if why != "" {
		t.abortSplit(child, why)
	} else if t.SplitOf(child) == protocol.SplitPreparing && t.isReplicated(child) {
		t.setSplit(child, protocol.SplitFilling)
		t.touch(child)
	}
}

// accepts reports whether a node's number of shards and key separator fit the type.
func (t *Type) accepts(g *protocol.RegionInfo) bool {
	sameHistory := t.hasHad(g.NumShards) && (g.InitialShards == 0 || g.InitialShards == t.Initial())
	return g.KeySeparator == t.separator && (t.mayAdopt(g) || sameHistory)
}

// mayAdopt reports whether a node is the first to tell that the type's rows in the database have been split. The type
// may have been registered before, by nodes that do not host it.
func (t *Type) mayAdopt(g *protocol.RegionInfo) bool {
	splitFurther := g.InitialShards < g.NumShards && layout.Reaches(g.InitialShards, t.numShards) &&
		layout.Reaches(t.numShards, g.NumShards)
	return t.reshard.Initial == 0 && splitFurther && slices.Max(t.epoch) == 0
}

// adoptSplits continues the last doubling of a lost cluster from its database. Every child is served. One that has
// not committed its marker, the record that it has all its rows (SplitLive), first copies them from its parent.
func (t *Type) adoptSplits(g *protocol.RegionInfo) {
	t.grow(g.NumShards)
	splits := slices.Repeat([]protocol.SplitState{protocol.SplitSwitched}, int(t.numShards/2))
	_ = t.restoreResharding(resharding{Initial: g.InitialShards, Goal: t.numShards, Splits: splits}) // see mayAdopt
	t.reshard.From = t.Parents()
	for child := t.Parents(); child < t.numShards; child++ {
		t.touch(child) // a node takes a child without a record for an alias
	}
}

// restoreResharding takes the state of a snapshot.
func (t *Type) restoreResharding(r resharding) error {
	if r.Initial == 0 {
		return nil
	}
	badSplits := len(r.Splits) > 0 && (2*len(r.Splits) != int(t.numShards) || r.Initial == t.numShards)
	if !layout.Reaches(r.Initial, t.numShards) || !layout.Reaches(t.numShards, r.Goal) || badSplits {
		return fmt.Errorf("%d shards, resharded from %d to %d with %d splits", t.numShards, r.Initial, r.Goal,
			len(r.Splits))
	}
	t.reshard = r
	if t.IsDoubling() {
		t.splits.active = map[uint32]struct{}{}
	}
	for child := t.Parents(); child < t.numShards; child++ {
		t.indexSplit(child)
	}
	return nil
}
