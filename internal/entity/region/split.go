package region

import (
	"slices"

	"github.com/droverhq/drover/internal/entity/ordering"
	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/layout"
	"github.com/droverhq/drover/sharding"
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
type LayoutLocal struct{ Layout *layout.Layout }

// SplitLocal is the command that tells the state of a split whose parent or child is started here. It may be repeated.
type SplitLocal struct {
	Child layout.Child
	Epoch sharding.Epoch // of the child
	State protocol.SplitState
}

func (SenderSplitArrived) RegionEvent() {}
func (LayoutLocal) command()            {}
func (SplitLocal) command()             {}

// splits is what a region knows of the doubling of its type.
type splits struct {
	cfg       *Config
	layout    *layout.Layout
	mapped    bool               // a map has come; until then, layout is a guess from the configuration
	unchecked bool               // a message was admitted that only a split could explain
	awaiting  []sharding.ShardID // children that may hold messages behind their parent's
	changed   []sharding.ShardID // shards whose split the runtime is told of when the step ends
}

// Layout says where this region sends the messages of each entity.
func (r *Region) Layout() *layout.Layout { return r.splits.layout }

// mapChanged follows the map. The records come before the layout, so that a child whose attempt was aborted here has
// been killed by the time that it stops being an alias.
func (r *Region) mapChanged(ev session.MapChanged) {
	r.splits.mapped = true
	next := ev.Layout
	if next == nil || next == r.splits.layout || !layout.Reaches(r.cfg.NumShards, next.Count()) {
		r.followRecords(ev)
		return
	}
	r.grow(next.Count())
	r.resort(next)
	r.followRecords(ev)
	was := r.splits.layout
	r.splits.layout = next
	r.out.emit(LayoutLocal{next})
	for id := sharding.ShardID(next.Initial()); uint32(id) < next.Count(); id++ {
		if sh := &r.shards[id]; was.IsAlias(id) && !next.IsAlias(id) {
			sh.parentSeq = r.parentOf(sh).sequence.Last()
			r.splits.noteChange(sh)
			r.processArrived(sh)
			r.reroute(sh)
		}
	}
}

func (r *Region) grow(count uint32) {
	r.shards = slices.Grow(r.shards, int(count)-len(r.shards))
	for id := sharding.ShardID(len(r.shards)); uint32(id) < count; id++ {
		r.shards = append(r.shards, shard{record: protocol.ShardRecord{Shard: id}})
	}
	r.cfg.NumShards = count
}

// resort moves the messages that have no number yet to the shards of a new layout.
func (r *Region) resort(next *layout.Layout) {
	for _, id := range r.timers.shards() {
		from := &r.shards[id]
		from.wanted = from.wanted && !next.IsAlias(id)
		from.unsent = slices.DeleteFunc(from.unsent, func(m Submitted) bool {
			to := &r.shards[next.ShardOf(m.Entity)]
			if to == from {
				return false
			}
			from.account(m.charge(), -1)
			to.account(m.charge(), 1)
			to.unsent, to.local, to.remote = append(to.unsent, m), false, false
			r.timers.set(to, r.now)
			return true
		})
	}
}

func (s *splits) isAlias(sh *shard) bool { return s.layout.IsAlias(sh.record.Shard) }

func (r *Region) parentOf(child *shard) *shard {
	return &r.shards[layout.ParentOf(r.splits.layout.Initial(), child.record.Shard)]
}

// mayHave reports whether a shard serves an entity, or did so before a split.
func (s *splits) mayHave(id sharding.ShardID, entity string) bool {
	last := uint32(sharding.ShardOfEntity(entity, s.cfg.KeySeparator, s.cfg.NumShards))
	for count := s.cfg.NumShards; last != uint32(id) && count > s.layout.Initial(); {
		count /= 2
		last %= count
	}
	return last == uint32(id)
}

// mayHaveHad reports whether a message that comes before the first map may be for a parent. The configuration can have
// the doubled number of shards while a split is still in progress.
func (s *splits) mayHaveHad(id sharding.ShardID, entity string) bool {
	for count := s.cfg.NumShards; !s.mapped && count%2 == 0; {
		if count /= 2; sharding.ShardOfEntity(entity, s.cfg.KeySeparator, count) == id {
			s.unchecked = true
			return true
		}
	}
	return false
}

// mayBeAlias reports whether a directive has shown a shard to be an alias before the first map could.
func (s *splits) mayBeAlias(sh *shard) bool {
	return !s.mapped && sh.record.Split != protocol.SplitNone && sh.record.Split < protocol.SplitSwitched
}

// servingShard returns the shard on this node that begins a message which sh has accepted, or nil if none may.
func (r *Region) servingShard(sh *shard, d *protocol.Deliver) *shard {
	if r.splits.unchecked && !r.splits.mayHave(sh.record.Shard, d.Entity) {
		return nil
	}
	if !r.splits.layout.Doubled() {
		return sh
	}
	child := &r.shards[r.splits.layout.ShardOf(d.Entity)]
	if child == sh {
		return sh
	}
	w := child.receiver.Find(d.Sender)
	if r.parentOf(child) != sh || !child.isNewborn() || w != nil && w.Last() > 0 && !r.cfg.Off.SplitOrder {
		return nil
	}
	return child
}

// isNewborn reports whether a child is served under the epoch in which it was filled.
func (sh *shard) isNewborn() bool { return sh.state == serving && sh.filled == sh.epoch }

// tellSplit precedes this node's first message to a child.
func (r *Region) tellSplit(child *shard) {
	m := protocol.SenderSplit{Type: r.cfg.Type, Child: child.record.Shard, Seq: child.parentSeq}
	child.parentSeq = 0
	if child.sequence.Owner() == r.cfg.Self {
		r.senderSplit(r.cfg.Self, m)
	} else {
		r.out.emit(&Transmit{To: child.sequence.Owner(), Message: &m})
	}
}

func (r *Region) senderSplit(from sharding.Member, m protocol.SenderSplit) {
	child := r.shard(m.Child)
	if child == nil || !child.isNewborn() || r.cfg.Off.SplitOrder {
		return
	}
	w := r.quota.Window(&child.receiver, from, from, r.now)
	if w != nil && w.Last() == 0 {
		w.AwaitParent(m.Seq)
		child.local = false
	}
}

// checkParent ends a window's wait for the parent, unless that may still pass on earlier messages of its sender.
func (r *Region) checkParent(child *shard, w *ordering.Window) {
	if w.ParentLast() == 0 {
		return
	}
	parent := r.parentOf(child)
	expected := parent.state == serving && parent.receiver.Expects(w.Sender(), w.ParentLast(), len(parent.arrived) > 0)
	if !child.isNewborn() || !expected {
		w.AwaitParent(0)
	} else if !slices.Contains(r.splits.awaiting, child.record.Shard) {
		r.splits.awaiting = append(r.splits.awaiting, child.record.Shard)
	}
}

// noteChange follows a start of a shard, or a change of its record.
func (s *splits) noteChange(sh *shard) {
	if s.cfg.Hosts && s.cfg.NumShards > s.layout.Initial() {
		s.changed = append(s.changed, sh.record.Shard)
	}
}

// noteEnd tells the runtime of a split that is done, if the map has skipped SplitCleaned. The runtime would otherwise
// repeat its last report for good.
func (s *splits) noteEnd(child *shard, next protocol.ShardRecord, out *outbox) {
	was := child.record.Split
	reporting := (was == protocol.SplitSwitched || was == protocol.SplitLive) && !s.isAlias(child)
	if s.cfg.Hosts && reporting && next.Split == protocol.SplitDone {
		out.emit(SplitLocal{s.layout.Child(next.Shard), next.Epoch, next.Split})
	}
}

// finishSplits ends a step: children begin what their parents no longer hold up, and the runtime hears of changes.
func (r *Region) finishSplits() {
	awaiting := r.splits.awaiting
	r.splits.awaiting = nil
	for _, id := range awaiting {
		if child := &r.shards[id]; child.state == serving && child.suspended {
			r.splits.awaiting = append(r.splits.awaiting, id)
		} else if child.state == serving {
			r.releaseAll(child)
		}
	}
	half := sharding.ShardID(r.cfg.NumShards / 2)
	for _, id := range r.splits.changed {
		parent, child := &r.shards[id%half], &r.shards[id%half+half]
		state := child.record.Split
		early := state >= protocol.SplitSwitched && r.splits.isAlias(child)
		if (parent.started || child.started) && child.record.Epoch > 0 && state < protocol.SplitDone && !early {
			r.out.emit(SplitLocal{r.splits.layout.Child(child.record.Shard), child.record.Epoch, state})
		}
	}
	r.splits.changed = nil
}
