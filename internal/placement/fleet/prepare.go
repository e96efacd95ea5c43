package fleet

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/workerapi"
	"github.com/droverhq/drover/sharding"
)

// While a target prepares a shard (metadata/prepare.go), its replies list that in Prepare. The leader then
//
//   - begins the handoff when the target is ready, or the owner must not go on serving the shard;
//   - aborts the move when the preparation fails, or the target may no longer have the shard;
//   - at the timeout, aborts a move that only improves the placement, and begins any other.
//
// A new leader finds the preparations in the log, and their timeouts begin again.

// preparation is that of one shard by one target.
type preparation struct {
	target   uint32            // a slot
	severity metadata.Severity // of the target when it was chosen; the scheduler may have had no better one
	pin      sharding.NodeID   // of the shard then; the scheduler may have had to ignore it
	since    sharding.Instant
	begin    bool   // the handoff is to begin
	abort    string // or why the move is to be aborted
}

func (p *preparation) ended() bool { return p.begin || p.abort != "" }

// Preparing returns how many shards are being prepared.
func (f *Fleet) Preparing() int { return len(f.shards.preparations) }

func (f *Fleet) prepareTimeout() time.Duration {
	return cmp.Or(time.Duration(f.t.WorkerSettings().PrepareTimeout)*time.Millisecond, protocol.DefaultPrepareTimeout)
}

// StartTimeout returns how long a worker may take to start a shard.
func (f *Fleet) StartTimeout(slot uint32) time.Duration {
	if f.t.Prepares(slot) {
		return f.prepareTimeout()
	}
	return f.timeout()
}

// followPreparation follows a change of a shard.
func (f *Fleet) followPreparation(now sharding.Instant, i uint32) {
	switch p := f.shards.preparations[i]; {
	case !f.t.IsCopying(i):
		delete(f.shards.preparations, i)
	case p == nil || p.target != f.t.Target(i):
		n := f.t.Node(f.t.Target(i))
		f.shards.preparations[i] = &preparation{
			target: n.Slot, severity: n.Severity, pin: f.t.Pin(i), since: now, begin: f.off.Calls,
		}
		f.pending.preparations = f.pending.preparations || f.off.Calls
	}
}

// takePreparations takes what a call says about those of its worker.
func (f *Fleet) takePreparations(now sharding.Instant, n uint32, s *session, c *workerapi.Call) {
	for k, g := range slices.Concat(c.Prepared, c.Failed) {
		p := f.shards.preparations[g.Shard()]
		if p == nil || p.target != n || p.ended() || !f.t.Owns(g.Shard(), g.Epoch()) {
			continue
		}
		p.begin, f.pending.preparations = k < len(c.Prepared), true
		if !p.begin {
			f.failPreparation(now, g.Shard(), workerapi.PreparationFailed+reasonOfFailure(c))
			s.health.troubledAt = now
		}
	}
}

// failPreparation aborts a move. That counts as a failure of the shard on its target.
func (f *Fleet) failPreparation(now sharding.Instant, i uint32, why string) {
	p := f.shards.preparations[i]
	p.abort = workerapi.Redact(why)
	s := f.sessions[p.target]
	next := f.recentFailure(now, i).next(now, s.member.Node, why)
	next.preparing = true
	if f.blamesWorker(now, s, i, next) {
		s.health.noteFailure(now, why, len(f.t.UnorderedShardsOf(p.target)), true)
	}
	f.shards.failures[i], f.shards.ranAt[i] = next, 0
}

// MoveAt returns when a shard whose last preparation has failed may move again.
func (f *Fleet) MoveAt(i uint32) sharding.Instant {
	if last := f.shards.failures[i]; last.epoch == 0 {
		return last.retryAt()
	}
	return 0
}

// reviewPreparations ends those that no call of the target would end.
func (f *Fleet) reviewPreparations(now sharding.Instant) {
	t := f.t
	for _, i := range slices.Sorted(maps.Keys(f.shards.preparations)) {
		p := f.shards.preparations[i]
		owner, target := t.Node(t.Owner(i)), t.Node(p.target)
		forbids := func(n *metadata.Node) bool { return f.Constraints().Check(i, n.Slot).Forbids() }
		switch late := now.Sub(p.since) > f.prepareTimeout(); {
		case p.ended():
		case !target.Eligible() || target.Severity > max(owner.Severity, p.severity) || forbids(target):
			p.abort = "it may no longer get the shard"
		case t.Pin(i) != p.pin && t.PinnedElsewhere(i, target.Member):
			p.abort = "the shard has been pinned to another worker"
		case !t.MayAwaitTarget(i) || forbids(owner):
			p.begin = true
		case late && isOptional(t.LastCause(i)) && !owner.Drains:
			f.failPreparation(now, i, workerapi.PreparationTimedOut)
		case late:
			p.begin = true
		}
		f.pending.preparations = f.pending.preparations || p.ended()
	}
}

func isOptional(c protocol.Cause) bool {
	return c == protocol.CauseRebalance || c == protocol.CausePrefer || c == protocol.CauseMembership
}

// endPreparations adds the preparations that have ended to a round's entry, and returns the rest of its budget.
func (f *Fleet) endPreparations(c *protocol.WorkerChanges, budget int) int {
	if !f.pending.preparations {
		return budget
	}
	for _, i := range slices.Sorted(maps.Keys(f.shards.preparations)) {
		p := f.shards.preparations[i]
		if !p.ended() {
			continue
		}
		if budget <= 0 {
			return budget
		}
		list := &c.Aborted
		if p.begin {
			list = &c.Prepared
		}
		*list = append(*list, protocol.Move{
			Shard: sharding.ShardID(i), Epoch: f.t.Epoch(i), Target: f.t.Cluster().MemberAt(p.target),
			Reason: metadata.Clip(p.abort),
		})
		budget--
	}
	f.pending.preparations = false
	return budget
}
