package scheduler

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// A shard without state gets an owner when a message needs one, when its type starts eagerly, or when it has lost its
// owner. A shard with state is never allocated: it waits for one of its replicas.

// allocator is the source for shards without an owner.
type allocator struct {
	env
	starts        *startLimiter
	refusals      *refusalLog
	preallocators []preallocator // are asked in this order, before the strategy
	// nameStandbys passes on the standbys that the strategy has chosen along with an owner.
	nameStandbys func(shard uint32, c *Call, nodes []int)
	needsRoom    func(shard uint32) // see displacer

	pending    map[uint32]pendingAllocation // the shards that need an owner
	due        sharding.Instant             // none of them is due before
	next       sharding.Instant             // of the next scan, however many are due
	assignedAt sharding.Instant             // when owners were last proposed
	freed      bool                         // a move has ended since the last scan

	warnNoCandidatesAt sharding.Instant // that warning is not repeated before
	warnDeclinedAt     sharding.Instant // likewise
}

// A preallocator knows where some shards belong, so that the strategy is not asked about them.
type preallocator interface {
	// preallocate assigns or postpones those shards, and returns the others. It returns none if it has assigned any:
	// they are still due after that entry.
	preallocate(a assigner, shards []uint32) (others []uint32)
}

// assigner is the allocator as a preallocator sees it.
type assigner interface {
	postpone(shards []uint32, until sharding.Instant)
	assignTo(shards []uint32, owners []sharding.Member, reason string)
}

type pendingAllocation struct {
	forgetAt  sharding.Instant // see retryOversized
	offeredAt sharding.Instant // see withinSlowStart
	cause     protocol.Cause
	notBefore sharding.Instant
	backoff   sharding.Instant // the least notBefore
	declined  bool             // the strategy has chosen no owner, so workers on which it has failed are offered too
	eager     bool             // it is due again as soon as a move ends, which may have made room
}

func (a *allocator) isPending(i uint32) bool {
	_, is := a.pending[i]
	return is
}

// postpone sets when some shards are due. It ignores those that need no owner.
func (a *allocator) postpone(shards []uint32, until sharding.Instant) {
	for _, i := range shards {
		if p, is := a.pending[i]; is {
			p.notBefore = until
			a.pending[i] = p
		}
	}
}

// retryNow makes each shard due as early as its backoff allows.
func (a *allocator) retryNow() {
	for i, p := range a.pending { // unordered: each gets the same
		if p.notBefore != p.backoff {
			p.notBefore = p.backoff
			a.pending[i] = p
		}
	}
	a.due = 0
}

// takeDue returns the shards whose time has come, in ascending order.
func (a *allocator) takeDue(now sharding.Instant) (shards []uint32) {
	var due ShardQueue
	a.next, a.due = now.Add(ScanInterval(len(a.pending))), never
	for i, p := range a.pending { // unordered: into a set
		if p.eager && a.freed {
			p.notBefore = p.backoff
			a.pending[i] = p
		}
		if now >= p.notBefore {
			due.Add(i)
		} else {
			a.due = min(a.due, p.notBefore)
		}
	}
	a.freed = false
	for due.Len() > 0 {
		shards, a.due = append(shards, due.Pop()), 0 // the next scan sees which of them have been postponed
	}
	return shards
}

// run has owners chosen for the shards that are due.
func (a *allocator) run() {
	v := a.view
	if a.moves.deciding || len(a.pending) == 0 || v.Now() < max(a.due, a.next) ||
		len(a.pending) < v.shardsPerCall() && !a.moves.mayAllocate() || a.starts.available() == 0 {
		return
	}
	if len(v.Slots()) > FewMembers && !v.Fits(int(v.NumShards()), CostOfInput) { // the next event comes soon
		return
	}
	shards, possible := a.takeDue(v.Now()), a.hosts.mayAllocate()
	for _, p := range a.preallocators {
		shards = p.preallocate(a, shards)
	}
	if possible {
		shards = a.nextClass(a.withoutOversized(shards))
		shards = a.largestFirst(a.withinSlowStart(shards))
		shards = v.nextPart(a.withinStartRate(shards), len(a.hosts.candidates))
	}
	switch {
	case len(shards) == 0:
	case !possible: // a change of the candidates asks again at once
		a.postpone(shards, v.nextInterval())
		a.warnNoCandidates(len(shards))
	default:
		if len(shards) > v.unownedPerCall() {
			a.next, shards = 0, shards[:v.unownedPerCall()]
		}
		slices.Sort(shards)
		a.askForOwners(Allocation, shards)
	}
}

// warnNoCandidates is silent while a node is about to become one.
func (a *allocator) warnNoCandidates(shards int) {
	v := a.view
	if v.Now() < a.warnNoCandidatesAt || a.hosts.gatherUntil > 0 || v.Registering() || a.hosts.settlesBy(never) {
		return
	}
	a.warnNoCandidatesAt = v.nextInterval()
	if v.Fleet != nil { // it may have none for a long time
		a.warnNoCandidatesAt = v.Now().Add(warnDeclinedEvery)
	}
	v.Note(Note{Kind: NoteNoCandidates, Warning: true, Count: shards, Text: fmt.Sprintf(
		"%s of %s: no %s can be the owner: it must %s", Count(shards, "shard"), v.Name(), v.ownerNoun(),
		v.Requirements())})
}

// assignTo is assign for owners that the strategy had no part in.
func (a *allocator) assignTo(shards []uint32, owners []sharding.Member, reason string) {
	seq, _ := a.view.Strategy()
	a.assign(&Call{Seq: seq, Shards: shards}, &Reply{Homes: pluginapi.Homes{Reason: reason}}, owners)
}

// assign proposes the owners of the shards that still need one, with an entry for each cause.
func (a *allocator) assign(c *Call, r *Reply, owners []sharding.Member) {
	v := a.view
	byCause, reserved := map[protocol.Cause][]protocol.Home{}, v.constraints.Reserve()
	for k, i := range c.Shards {
		p, pending := a.pending[i]
		if !pending || owners[k].IsZero() {
			continue
		}
		verdict := v.finalVerdict(i, owners[k])
		if !verdict.Permits() && !v.config.OffRules.PolicyHome {
			a.postpone([]uint32{i}, v.retryAfter(verdict))
			a.needsRoom(i)
			a.refusals.record(&Intent{Shard: i, Cause: Allocation}, refusal{reason: verdict.String()})
			continue
		}
		reserved.Add(i, owners[k])
		if k < len(r.Homes.Standbys) && v.HasReplicas() && !c.narrowed() {
			a.nameStandbys(i, c, r.Homes.Standbys[k])
		}
		byCause[p.cause] = append(byCause[p.cause], protocol.Home{
			Shard: sharding.ShardID(i), Epoch: v.Shard(i).Epoch, Owner: owners[k], Reason: r.reason(k),
		})
	}
	reserved.Release() // each entry has a reservation of its own
	open := 0
	for _, cause := range sourceRules[Allocation].logged {
		if len(byCause[cause]) > MovesPerEntry { // a worker then learns of all its shards from one entry
			slices.SortStableFunc(byCause[cause], func(x, y protocol.Home) int {
				return cmp.Compare(x.Owner.Node, y.Owner.Node)
			})
		}
		for homes := range slices.Chunk(byCause[cause], MovesPerEntry) {
			open, a.moves.deciding, a.assignedAt = open+1, true, v.Now()
			for _, h := range homes {
				a.moves.expect(h.Owner, 1)
				a.starts.charge()
			}
			body := &protocol.AssignHomes{Type: v.Name(), Decision: c.decision(cause, r, r.Homes.Reason), Homes: homes}
			v.Propose(&protocol.Entry{Kind: protocol.KindAssignHomes, AssignHomes: body}, func(Result) {
				retryAt := v.Now().Add(v.config.RebalanceInterval / 10) // for those that the log has refused
				for _, h := range homes {
					a.moves.expect(h.Owner, -1)
					a.postpone([]uint32{uint32(h.Shard)}, retryAt)
				}
				open--
				if open == 0 {
					a.moves.deciding = false
				}
			})
		}
	}
}

// allocatesInBulk reports whether a worker type has more shards to allocate than one call takes. A rebalance between
// those calls would cost as much as one of them, and even out counts that are about to change.
func (a *allocator) allocatesInBulk() bool {
	v := a.view
	return v.Fleet != nil && len(a.pending) > v.shardsPerCall() && a.due <= v.Now() && a.hosts.anyCapacity()
}

// isUnused reports whether a shard has neither an owner nor state, and is not about to be allocated.
func (a *allocator) isUnused(i uint32) bool {
	if shard := a.view.Shard(i); shard.Owner != 0 || shard.HasState {
		return false
	}
	allocation, pending := a.pending[i]
	return !pending || allocation.notBefore != 0 || len(a.hosts.candidates) == 0
}

// warnDeclined reports that a strategy has chosen no owner. It may do that, so nothing else would tell the operator.
func (a *allocator) warnDeclined(c *Call, shards int, reason string) {
	if a.view.Now() < a.warnDeclinedAt {
		return
	}
	a.warnDeclinedAt = a.view.Now().Add(warnDeclinedEvery)
	where, gives := "without a home", "gives none"
	if c.cause != Allocation {
		where, gives = "on a node that has to be left", "gives no other home"
	}
	reason = metadata.Clip(reason)
	if reason != "" {
		reason = ": " + reason
	}
	a.view.Note(Note{Kind: NoteNoHome, Warning: true, Count: shards, Text: fmt.Sprintf(
		"%s of %s %s: the strategy %s %s%s", Count(shards, "shard"), a.view.Name(), where, StrategyName(c.Spec), gives,
		reason)})
}
