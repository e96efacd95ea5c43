package region

import (
	"maps"
	"slices"

	"github.com/droverhq/drover/internal/data/split"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// A sender numbers its messages by shard, so a split gives a departing entity a second sequence. Their order is kept:
//
//   - A node switches only when its map does. Until then it sends to the parent, and its child serves nothing.
//   - The parent checks a late message as usual, and passes it to the child on the same node. It refuses the message
//     if the child has changed its owner, or has begun a direct message of that sender.
//   - Before its first direct message, a sender tells the child its last number for the parent. The child holds the
//     direct messages while the parent may still get one up to that number, and for HoldFor at most.

// SenderSplitArrived is the event of a protocol.SenderSplit.
type SenderSplitArrived struct {
	From    sharding.Member
	Message protocol.SenderSplit
}

// LayoutLocal is the command that changes which shard serves each entity. The queued messages of departing entities
// move to their child.
type LayoutLocal struct{ Layout *split.Layout }

// SplitLocal is the command that tells the state of a split whose parent or child is started here. It may be repeated.
type SplitLocal struct {
	Child split.Child
	Epoch sharding.Epoch // of the child
	State protocol.SplitState
}

func (SenderSplitArrived) event() {}
func (LayoutLocal) command()      {}
func (SplitLocal) command()       {}

// Layout says where this region sends the messages of each entity.
func (r *Region) Layout() *split.Layout { return r.layout }

// mapChanged follows the map. The records come before the layout, so that a child whose attempt was aborted here has
// been killed by the time that it stops being an alias.
func (r *Region) mapChanged(ev MapChanged) {
	r.mapped = true
	next := ev.Layout
	if next == nil || next == r.layout || !split.Reaches(r.cfg.NumShards, next.Count()) {
		r.followRecords(ev)
		return
	}
	r.grow(next.Count())
	r.resort(next)
	r.followRecords(ev)
	was := r.layout
	r.layout = next
	r.emit(LayoutLocal{next})
	for id := sharding.ShardID(next.Initial()); uint32(id) < next.Count(); id++ {
		if sh := &r.shards[id]; was.IsAlias(id) && !next.IsAlias(id) {
			sh.after = r.parentOf(sh).seq
			r.noteSplit(sh)
			r.pump(sh)
			r.reroute(sh)
		}
	}
}

func (r *Region) grow(count uint32) {
	r.shards = slices.Grow(r.shards, int(count)-len(r.shards))
	for id := sharding.ShardID(len(r.shards)); uint32(id) < count; id++ {
		r.shards = append(r.shards, shard{home: protocol.ShardRecord{Shard: id}})
	}
	r.cfg.NumShards = count
}

// resort moves the messages that have no number yet to the shards of a new layout.
func (r *Region) resort(next *split.Layout) {
	for _, id := range slices.Sorted(maps.Keys(r.timers)) {
		from := &r.shards[id]
		from.wanted = from.wanted && !next.IsAlias(id)
		from.unsent = slices.DeleteFunc(from.unsent, func(u unsent) bool {
			to := &r.shards[next.ShardOf(u.m.Entity)]
			if to == from {
				return false
			}
			from.account(u.m.charge(), -1)
			to.account(u.m.charge(), 1)
			to.unsent, to.local, to.remote = append(to.unsent, u), false, false
			r.watch(to, r.now)
			return true
		})
	}
}

func (r *Region) isAlias(sh *shard) bool { return r.layout.IsAlias(sh.home.Shard) }

func (r *Region) parentOf(child *shard) *shard {
	return &r.shards[split.ParentOf(r.layout.Initial(), child.home.Shard)]
}

// mayHave reports whether a shard serves an entity, or did so before a split.
func (r *Region) mayHave(id sharding.ShardID, entity string) bool {
	last := uint32(sharding.ShardOfEntity(entity, r.cfg.KeySeparator, r.cfg.NumShards))
	for count := r.cfg.NumShards; last != uint32(id) && count > r.layout.Initial(); {
		count /= 2
		last %= count
	}
	return last == uint32(id)
}

// mayHaveHad reports whether a message that comes before the first map may be for a parent. The configuration can have
// the doubled number of shards while a split is still in progress.
func (r *Region) mayHaveHad(id sharding.ShardID, entity string) bool {
	for count := r.cfg.NumShards; !r.mapped && count%2 == 0; {
		if count /= 2; sharding.ShardOfEntity(entity, r.cfg.KeySeparator, count) == id {
			r.unchecked = true
			return true
		}
	}
	return false
}

// mayBeAlias reports whether a directive has shown a shard to be an alias before the first map could.
func (r *Region) mayBeAlias(sh *shard) bool {
	return !r.mapped && sh.home.Split != protocol.SplitNone && sh.home.Split < protocol.SplitSwitched
}

// servingShard returns the shard on this node that begins a message which sh has accepted, or nil if none may.
func (r *Region) servingShard(sh *shard, d *protocol.Deliver) *shard {
	if r.unchecked && !r.mayHave(sh.home.Shard, d.Entity) {
		return nil
	}
	if !r.layout.Doubled() {
		return sh
	}
	child := &r.shards[r.layout.ShardOf(d.Entity)]
	if child == sh {
		return sh
	}
	s := child.senders[d.Sender]
	if r.parentOf(child) != sh || !child.isNewborn() || s != nil && s.last > 0 && !r.cfg.Off.SplitOrder {
		return nil
	}
	return child
}

// isNewborn reports whether a child is served under the epoch in which it was filled.
func (sh *shard) isNewborn() bool { return sh.stage == serving && sh.born == sh.epoch }

// tellSplit precedes this node's first message to a child.
func (r *Region) tellSplit(child *shard) {
	m := protocol.SenderSplit{Type: r.cfg.Type, Child: child.home.Shard, Seq: child.after}
	if child.after = 0; child.way.dest == r.cfg.Self {
		r.senderSplit(r.cfg.Self, m)
	} else {
		r.emit(&Transmit{To: child.way.dest, Message: &m})
	}
}

func (r *Region) senderSplit(from sharding.Member, m protocol.SenderSplit) {
	child := r.shard(m.Child)
	if child == nil || !child.isNewborn() || r.cfg.Off.SplitOrder {
		return
	}
	if s := r.enter(child, from, from); s != nil && s.last == 0 {
		s.after, child.local = m.Seq, false
	}
}

// awaitsParent reports whether the parent may still pass on messages that a sender sent before its direct ones.
func (r *Region) awaitsParent(child *shard, s *sender) bool {
	if s.after == 0 {
		return false
	}
	parent := r.parentOf(child)
	there := parent.senders[s.of]
	if there == nil {
		there = &sender{}
	}
	if child.isNewborn() && parent.stage == serving && there.last < s.after &&
		(len(parent.arrived)+len(there.held) > 0 || parent.hold && !there.direct && !there.next(s.after+1)) {
		if !slices.Contains(r.awaiting, child.home.Shard) {
			r.awaiting = append(r.awaiting, child.home.Shard)
		}
		return true
	}
	s.after = 0
	return false
}

// noteSplit follows a start of a shard, or a change of its record.
func (r *Region) noteSplit(sh *shard) {
	if r.cfg.Hosts && r.cfg.NumShards > r.layout.Initial() {
		r.splitsDue = append(r.splitsDue, sh.home.Shard)
	}
}

// endSplit tells the runtime of a split that is done, if the map has skipped SplitCleaned. The runtime would otherwise
// repeat its last report for good.
func (r *Region) endSplit(child *shard, next protocol.ShardRecord) {
	was := child.home.Split
	reporting := (was == protocol.SplitSwitched || was == protocol.SplitLive) && !r.isAlias(child)
	if r.cfg.Hosts && reporting && next.Split == protocol.SplitDone {
		r.emit(SplitLocal{r.layout.Child(next.Shard), next.Epoch, next.Split})
	}
}

// finishSplits ends a step: children begin what their parents no longer hold up, and the runtime hears of changes.
func (r *Region) finishSplits() {
	awaiting := r.awaiting
	r.awaiting = nil
	for _, id := range awaiting {
		if child := &r.shards[id]; child.stage == serving && child.suspended {
			r.awaiting = append(r.awaiting, id)
		} else if child.stage == serving {
			r.drainAll(child)
		}
	}
	half := sharding.ShardID(r.cfg.NumShards / 2)
	for _, id := range r.splitsDue {
		parent, child := &r.shards[id%half], &r.shards[id%half+half]
		state := child.home.Split
		early := state >= protocol.SplitSwitched && r.isAlias(child)
		if (parent.started || child.started) && child.home.Epoch > 0 && state < protocol.SplitDone && !early {
			r.emit(SplitLocal{r.layout.Child(child.home.Shard), child.home.Epoch, state})
		}
	}
	r.splitsDue = nil
}
