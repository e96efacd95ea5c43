package scheduler

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A shard without state gets an owner when a message needs one, when its type starts eagerly, or when it has lost its
// owner. A shard with state is never allocated: it waits for one of its replicas.

// allocation has the shards that need an owner.
type allocation struct {
	pending map[uint32]pendingAllocation
	due     sharding.Instant // none of them is due before
	next    sharding.Instant // of the next scan, however many are due

	assignedAt sharding.Instant // when owners were last proposed

	warnNoCandidatesAt sharding.Instant
	warnDeclinedAt     sharding.Instant
}

type pendingAllocation struct {
	cause     protocol.Cause
	notBefore sharding.Instant
	backoff   sharding.Instant // the least notBefore
}

// Allocate asks for an owner for a shard, unless that has been done.
func (s *Scheduler) Allocate(i uint32, cause protocol.Cause) {
	if _, asked := s.allocation.pending[i]; !asked {
		s.allocation.pending[i], s.allocation.due = pendingAllocation{cause: cause}, 0
		s.allocateLeading(i, cause)
	}
}

// AllocateLater is Allocate after the rebalance interval.
func (s *Scheduler) AllocateLater(i uint32, cause protocol.Cause) {
	s.allocation.pending[i] = pendingAllocation{cause: cause, notBefore: s.nextInterval()}
}

// AllocateAfter is Allocate after a backoff, which a change of the candidates does not shorten.
func (s *Scheduler) AllocateAfter(i uint32, cause protocol.Cause, until sharding.Instant) {
	s.allocation.pending[i] = pendingAllocation{cause, until, until}
	s.allocation.due = min(s.allocation.due, until)
}

// Unallocated returns how many shards have been asked for, and have no owner yet.
func (s *Scheduler) Unallocated() int { return len(s.allocation.pending) }

func (a *allocation) postpone(shards []uint32, until sharding.Instant) {
	for _, i := range shards {
		if p, is := a.pending[i]; is {
			a.pending[i] = pendingAllocation{p.cause, until, p.backoff}
		}
	}
}

func (a *allocation) retryNow() {
	for i, p := range a.pending { // unordered: each gets the same
		if p.notBefore != p.backoff {
			a.pending[i] = pendingAllocation{p.cause, p.backoff, p.backoff}
		}
	}
	a.due = 0
}

// takeDue returns the shards whose time has come, in ascending order.
func (a *allocation) takeDue(now sharding.Instant) (shards []uint32) {
	var due ShardQueue
	a.next, a.due = now.Add(ScanInterval(len(a.pending))), never
	for i, p := range a.pending { // unordered: into a set
		if now >= p.notBefore {
			due.Add(i)
		} else {
			a.due = min(a.due, p.notBefore)
		}
	}
	for due.Len() > 0 {
		shards, a.due = append(shards, due.Pop()), 0 // the next scan sees which of them have been postponed
	}
	return shards
}

// allocate is the source for shards without an owner.
func (s *Scheduler) allocate() {
	v, a := s.view, &s.allocation
	if s.deciding || len(a.pending) == 0 || v.Now() < max(a.due, a.next) ||
		len(a.pending) < s.shardsPerCall() && !s.mayAllocate() || s.mayStart() == 0 {
		return
	}
	if len(v.Slots()) > FewMembers && !v.Fits(int(v.NumShards()), CostOfInput) { // the next event comes soon
		return
	}
	shards, possible := a.takeDue(v.Now()), s.anyCapacity()
	shards = s.allocateBeside(s.allocateKept(shards))
	if possible {
		shards = s.firstToStart(shards)
	}
	switch {
	case len(shards) == 0:
	case !possible: // a change of the candidates asks again at once
		a.postpone(shards, s.nextInterval())
		s.warnNoCandidates(len(shards))
	case len(shards) > s.shardsPerCall():
		a.next = 0
		s.askForOwners(Allocation, shards[:s.shardsPerCall()])
	default:
		s.askForOwners(Allocation, shards)
	}
}

// warnNoCandidates is silent while a node is about to become one.
func (s *Scheduler) warnNoCandidates(shards int) {
	v, a := s.view, &s.allocation
	if v.Now() < a.warnNoCandidatesAt || s.hosts.gatherUntil > 0 || v.Registering() || s.settlesBy(never) {
		return
	}
	owner := "node"
	a.warnNoCandidatesAt = s.nextInterval()
	if v.Fleet != nil { // it may have none for a long time
		owner, a.warnNoCandidatesAt = "worker", v.Now().Add(warnDeclinedEvery)
	}
	v.Note(Note{Kind: NoteNoCandidates, Warning: true, Count: shards, Text: fmt.Sprintf(
		"%s of %s: no %s can be the owner: it must %s", Count(shards, "shard"), v.Name(), owner, v.Requirements())})
}

// assign proposes the owners of the shards that still need one, with an entry for each cause.
func (s *Scheduler) assign(c *Call, r *Reply, owners []sharding.Member) {
	v := s.view
	byCause := map[protocol.Cause][]protocol.Home{}
	for k, i := range c.Shards {
		p, pending := s.allocation.pending[i]
		if !pending || owners[k].IsZero() {
			continue
		}
		if k < len(r.Homes.Standbys) && v.HasReplicas() && !c.narrowed() {
			s.standbys.name(i, c, r.Homes.Standbys[k])
		}
		byCause[p.cause] = append(byCause[p.cause], protocol.Home{
			Shard: sharding.ShardID(i), Epoch: v.Shard(i).Epoch, Owner: owners[k], Reason: r.reason(k),
		})
	}
	open := 0
	for _, cause := range []protocol.Cause{protocol.CauseContact, protocol.CauseEager, protocol.CauseMembership} {
		for homes := range slices.Chunk(byCause[cause], MovesPerEntry) {
			open, s.deciding, s.allocation.assignedAt = open+1, true, v.Now()
			for _, h := range homes {
				s.expect(h.Owner, 1)
				s.chargeStart()
			}
			body := &protocol.AssignHomes{Type: v.Name(), Decision: c.decision(cause, r, r.Homes.Reason), Homes: homes}
			v.Propose(&protocol.Entry{Kind: protocol.KindAssignHomes, AssignHomes: body}, func(Result) {
				retryAt := v.Now().Add(s.group.RebalanceInterval / 10) // for those that the log has refused
				for _, h := range homes {
					s.expect(h.Owner, -1)
					s.allocation.postpone([]uint32{uint32(h.Shard)}, retryAt)
				}
				if open--; open == 0 {
					s.deciding = false
				}
			})
		}
	}
}
