package coordinator

import (
	"fmt"
	"maps"
	"slices"

	"github.com/droverhq/drover/internal/cluster/scheduler"
	"github.com/droverhq/drover/internal/data/split"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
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
	Initial uint32 `cbor:"0,keyasint"`
	Goal    uint32 `cbor:"1,keyasint"`
	Paused  bool   `cbor:"2,keyasint,omitempty"`
	// Splits has the state of each child of the doubling in progress. It is empty if there is none.
	Splits []protocol.SplitState `cbor:"3,keyasint,omitempty"`
	// From is the number of shards at the start of the last reshard.
	From uint32 `cbor:"4,keyasint,omitempty"`
}

// splitIndex is derived from resharding.Splits.
type splitIndex struct {
	active map[uint32]struct{} // children whose split has begun and is not done
	done   uint32
}

func (t *typeState) initial() uint32 {
	if t.reshard.Initial == 0 {
		return t.numShards
	}
	return t.reshard.Initial
}

// hasHad reports whether the type has or had a number of shards.
func (t *typeState) hasHad(count uint32) bool {
	return split.Reaches(t.initial(), count) && count <= t.numShards
}

func (t *typeState) isDoubling() bool { return len(t.reshard.Splits) > 0 }

// whole is the number of shards before the doubling in progress, if any.
func (t *typeState) whole() uint32 { return t.numShards - uint32(len(t.reshard.Splits)) }

func (t *typeState) splitOf(i uint32) protocol.SplitState {
	switch {
	case i >= t.whole():
		return t.reshard.Splits[i-t.whole()]
	case i >= t.initial():
		return protocol.SplitDone
	}
	return protocol.SplitNone
}

func (t *typeState) isAlias(i uint32) bool {
	return i >= t.whole() && t.splitOf(i) < protocol.SplitSwitched
}

// inSplit reports whether a shard is the parent or the child of a split that has begun and is not done.
func (t *typeState) inSplit(i uint32) bool {
	if !t.isDoubling() {
		return false
	}
	state := t.reshard.Splits[i%t.whole()]
	return state != protocol.SplitNone && state != protocol.SplitDone
}

func (t *typeState) setSplit(child uint32, state protocol.SplitState) {
	t.reshard.Splits[child-t.whole()] = state
	t.indexSplit(child)
}

func (t *typeState) indexSplit(child uint32) {
	if delete(t.splits.active, child); t.inSplit(child) {
		t.splits.active[child] = struct{}{}
	} else if t.splitOf(child) == protocol.SplitDone {
		t.splits.done++
	}
}

// mayReshard returns why a request cannot be applied. The Code is empty if it can.
func (s *State) mayReshard(e *protocol.Reshard) Result {
	t, r := s.entryType(e.Type)
	if t == nil {
		return r
	}
	all := uint64(e.Shards)
	for _, other := range s.types {
		if other != t {
			all += uint64(other.goal())
		}
	}
	switch {
	case s.version < protocol.VersionOfSplits:
		return refuse(CodeConflict, "resharding needs cluster version %d, and version %d is active: upgrade all "+
			"nodes, then run drover cluster upgrade", protocol.VersionOfSplits, s.version)
	case e.Shards < t.numShards && t.isDoubling():
		return refuse(CodeRefused, "type %s has begun to double to %d shards, which cannot be undone: with --shards "+
			"%[2]d it stops there", t.name, t.numShards)
	case e.Shards < t.numShards:
		return refuse(CodeRefused, "type %s has %d shards, and shards cannot be merged: for fewer, restore a backup "+
			"into a new cluster", t.name, t.numShards)
	case e.Shards > sharding.MaxShards:
		return refuse(CodeRefused, "type %s cannot have %d shards: the limit is %d", t.name, e.Shards,
			sharding.MaxShards)
	case !split.Reaches(t.numShards, e.Shards):
		return refuse(CodeRefused, "doubling cannot take type %s from %d to %d shards: choose %s", t.name,
			t.numShards, e.Shards, nearestCounts(t.numShards, e.Shards))
	case all > sharding.MaxAllShards:
		return refuse(CodeRefused, "type %s cannot have %d shards: all types together would have %d, and the limit "+
			"is %d", t.name, e.Shards, all, sharding.MaxAllShards)
	case s.outgrownFollower(t, e.Shards) != nil:
		return refuse(CodeConflict, "type %s cannot have more shards than %s, which follows it: first run drover "+
			"cluster reshard %[2]s --shards %d, and let that finish", t.name, s.outgrownFollower(t, e.Shards).name,
			e.Shards)
	case s.restoring.UnderWay() && !t.isDoubling(): // a reshard in progress can still be paused and resumed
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

// goal is the number of shards that the type has once its reshard, if any, is complete.
func (t *typeState) goal() uint32 { return max(t.reshard.Goal, t.numShards) }

func (s *State) applyReshard(e *protocol.Reshard) Result {
	if t := s.typeAt(e.Type); t != nil && e.Paused { // the goal may have changed since the pause was proposed
		t.reshard.Paused = t.isDoubling()
		return Result{}
	}
	if r := s.mayReshard(e); r.Code != "" {
		return r
	}
	t := s.typeAt(e.Type)
	if !t.isDoubling() && e.Shards > t.numShards {
		t.reshard.From = t.numShards
	}
	if t.isDoubling() || e.Shards > t.numShards {
		t.reshard.Initial, t.reshard.Goal, t.reshard.Paused = t.initial(), e.Shards, false
		s.doubleIfDue(t)
	}
	return Result{}
}

// doubleIfDue ends a doubling whose splits are all done, and begins the next one. That cannot be undone, so it waits
// while the reshard is paused.
func (s *State) doubleIfDue(t *typeState) {
	if int(t.splits.done) < len(t.reshard.Splits) || t.reshard.Paused && t.numShards < t.goal() {
		return
	}
	t.reshard.Splits, t.splits, t.changed = nil, splitIndex{}, s.index
	s.mapChanged()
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

func grown[T any](column []T, n uint32) []T { return append(column, make([]T, int(n)-len(column))...) }

func (t *typeState) grow(n uint32) {
	t.numShards, t.state, t.copies = n, grown(t.state, n), grown(t.copies, n)
	t.owner, t.target, t.source = grown(t.owner, n), grown(t.target, n), grown(t.source, n)
	t.epoch, t.chain, t.countedAt = grown(t.epoch, n), grown(t.chain, n), grown(t.countedAt, n)
	t.granted, t.changedAt, t.decided = grown(t.granted, n), grown(t.changedAt, n), grown(t.decided, n)
	t.index.shards = grown(t.index.shards, n)
	if t.keepsState() {
		t.store = grown(t.store, n)
	}
}

func (s *State) applyAdvanceSplits(e *protocol.AdvanceSplits) Result {
	t, r := s.entryType(e.Type)
	if t == nil {
		return r
	}
	for _, step := range e.Steps {
		if s.mayAdvance(t, step) {
			s.advanceSplit(t, step)
		}
	}
	if t.isDoubling() {
		s.doubleIfDue(t)
	}
	return Result{}
}

// mayAdvance reports whether a step follows the present state of its split.
func (s *State) mayAdvance(t *typeState, step protocol.SplitStep) bool {
	child := uint32(step.Child)
	if child < t.whole() || child >= t.numShards {
		return false
	}
	parent, state := child-t.whole(), t.splitOf(child)
	switch step.To {
	case protocol.SplitNone:
		return t.isAlias(child) && state != protocol.SplitNone && t.owns(child, step.Epoch)
	case protocol.SplitPreparing:
		return state == protocol.SplitNone && !t.reshard.Paused && t.owns(parent, step.Epoch) && !t.busy(parent) &&
			s.obstacleAt(t, t.owner[parent]) == ""
	case protocol.SplitSwitched, protocol.SplitLive:
		return state == step.To-1 && (t.owns(child, step.Epoch) || s.off.StaleSplits)
	case protocol.SplitCleaned:
		return state == protocol.SplitLive && t.owns(parent, step.Epoch)
	case protocol.SplitDone:
		return state == protocol.SplitCleaned
	default:
		return false
	}
}

func (s *State) advanceSplit(t *typeState, step protocol.SplitStep) {
	child := uint32(step.Child)
	parent := child - t.whole()
	switch {
	case step.To == protocol.SplitNone:
		s.abortSplit(t, child, step.Why)
	case step.To == protocol.SplitSwitched && !s.isReplicated(t, child):
		s.abortSplit(t, child, "the new shard has lost an in-sync replica")
	case step.To == protocol.SplitPreparing:
		t.setSplit(child, step.To)
		t.epoch[child] = max(t.epoch[child], t.epoch[parent])
		s.discardCopies(t, child)
		s.grant(t, child, t.owner[parent])
		s.decide(t, child, protocol.Decision{Cause: protocol.CauseSplit}, fmt.Sprintf("split from shard %d", parent))
	default:
		t.setSplit(child, step.To)
		s.touch(t, child)
	}
}

// discardCopies makes all replicas of an alias obsolete.
func (s *State) discardCopies(t *typeState, child uint32) {
	if t.keepsState() {
		t.store[child], t.copies[child] = 0, &protocol.Copies{Number: s.index, Task: s.index, Life: s.index}
	}
}

// abortSplit needs no fence, because an alias serves no entities.
func (s *State) abortSplit(t *typeState, child uint32, why string) {
	t.setSplit(child, protocol.SplitNone)
	s.discardCopies(t, child)
	delete(t.handovers, child)
	s.free(t, child, protocol.CauseSplit)
	s.decide(t, child, protocol.Decision{Cause: protocol.CauseSplit}, why)
	t.source[child] = 0
}

// mayUndoSwitch reports whether a shard is a child whose parent still has its rows as of the switch. A parent that has
// started empty since then does not.
func (s *State) mayUndoSwitch(t *typeState, child uint32) bool {
	if t.splitOf(child) != protocol.SplitSwitched {
		return false
	}
	parent := child - t.whole()
	return t.store[parent] != 0 && s.copiesOf(t, parent).Life < s.copiesOf(t, child).Life
}

// undoSwitch returns a child's entities to its parent, because an operator has given up its last in-sync replica. Any
// other replica of the child may lack rows that were still being copied. The fence makes the parent restart, under an
// epoch above the child's, before it serves them.
func (s *State) undoSwitch(t *typeState, child uint32) {
	s.abortSplit(t, child, "the last replica of the new shard was given up, and its writes since the switch are lost")
	if parent := child - t.whole(); t.owner[parent] != 0 && t.state[parent] != protocol.Fenced {
		t.state[parent], t.fenced[parent] = protocol.Fenced, s.index
		s.decide(t, parent, protocol.Decision{Cause: protocol.CauseSplit},
			fmt.Sprintf("it takes back the entities of shard %d", child))
		s.touch(t, parent)
	}
}

// aliasEpoch returns the epoch of a parent's alias, or 0. The alias may have served entities before undoSwitch.
func (t *typeState) aliasEpoch(i uint32) sharding.Epoch {
	if child := i + t.whole(); child < t.numShards && t.isAlias(child) {
		return t.epoch[child]
	}
	return 0
}

// obstacleAt says why a member should not split shards now. It is empty if there is no reason.
func (s *State) obstacleAt(t *typeState, n uint32) string {
	switch reg := s.slots[n].reg; {
	case reg == nil || !reg.hosts(t.name):
		return "its owner has stopped"
	case reg.drains(t.name):
		return "its owner is draining"
	case s.node(t, n).Forbidden && !s.off.Rules.Split:
		return "its owner does not match the type's require"
	case severityFor(t, reg.conditions) > scheduler.Slow:
		return "its owner is unhealthy"
	}
	return ""
}

// isReplicated reports whether a child has as many in-sync replicas as its parent. Those of the parent count only as
// far as the type still wants them and their nodes are there.
func (s *State) isReplicated(t *typeState, child uint32) bool {
	if !t.keepsState() {
		return true
	}
	present := 0
	for _, store := range s.copiesOf(t, child-t.whole()).Set {
		if n := s.bringer(store, ""); n != 0 && s.obstacleAt(t, n) == "" && s.conditionsAt(n).Prompt() {
			present++
		}
	}
	c := s.copiesOf(t, child)
	return !c.BelowMin() && len(c.Set) >= min(present, s.standbysWanted(t)+1)
}

// reviewSplits follows each entry. It aborts the attempts that the entry has overtaken, and lets those fill whose
// child now has its replicas.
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
			if ts.Type == t.name && t.inSplit(uint32(ts.Shard)) {
				children = append(children, uint32(ts.Shard)%t.whole()+t.whole())
			}
		}
		for _, child := range children {
			s.reviewSplit(t, child)
		}
	}
}

func (s *State) reviewSplit(t *typeState, child uint32) {
	if !t.inSplit(child) || !t.isAlias(child) {
		return
	}
	parent := child - t.whole()
	why := s.obstacleAt(t, t.owner[parent])
	undisturbed := t.state[parent] == protocol.Homed && t.state[child] == protocol.Homed &&
		t.target[parent] == 0 && t.target[child] == 0 && t.granted[parent] < t.granted[child] &&
		t.decisions[t.decided[child]].Cause == protocol.CauseSplit
	if why == "" && !undisturbed {
		why = "the shard is changing its owner"
	}
	if why != "" {
		s.abortSplit(t, child, why)
	} else if t.splitOf(child) == protocol.SplitPreparing && s.isReplicated(t, child) {
		t.setSplit(child, protocol.SplitFilling)
		s.touch(t, child)
	}
}

// accepts reports whether a node's number of shards and key separator fit the type.
func (t *typeState) accepts(g *protocol.RegionInfo) bool {
	return g.KeySeparator == t.separator &&
		(t.mayAdopt(g) || t.hasHad(g.NumShards) && (g.InitialShards == 0 || g.InitialShards == t.initial()))
}

// mayAdopt reports whether a node is the first to tell that the type's rows in the database have been split. The type
// may have been registered before, by nodes that do not host it.
func (t *typeState) mayAdopt(g *protocol.RegionInfo) bool {
	return t.reshard.Initial == 0 && g.InitialShards < g.NumShards && split.Reaches(g.InitialShards, t.numShards) &&
		split.Reaches(t.numShards, g.NumShards) && slices.Max(t.epoch) == 0
}

// adoptSplits continues the last doubling of a lost cluster from its database. Every child is served, and one without
// a live marker first copies its rows from its parent.
func (s *State) adoptSplits(t *typeState, g *protocol.RegionInfo) {
	t.grow(g.NumShards)
	splits := slices.Repeat([]protocol.SplitState{protocol.SplitSwitched}, int(t.numShards/2))
	_ = t.restoreResharding(resharding{Initial: g.InitialShards, Goal: t.numShards, Splits: splits}) // see mayAdopt
	t.reshard.From = t.whole()
	for child := t.whole(); child < t.numShards; child++ {
		s.touch(t, child) // a node takes a child without a record for an alias
	}
}

// restoreResharding takes the state of a snapshot.
func (t *typeState) restoreResharding(r resharding) error {
	if r.Initial == 0 {
		return nil
	}
	if !split.Reaches(r.Initial, t.numShards) || !split.Reaches(t.numShards, r.Goal) ||
		len(r.Splits) > 0 && (2*len(r.Splits) != int(t.numShards) || r.Initial == t.numShards) {
		return fmt.Errorf("%d shards, resharded from %d to %d with %d splits", t.numShards, r.Initial, r.Goal,
			len(r.Splits))
	}
	if t.reshard = r; t.isDoubling() {
		t.splits.active = map[uint32]struct{}{}
	}
	for child := t.whole(); child < t.numShards; child++ {
		t.indexSplit(child)
	}
	return nil
}
