package fleet

import (
	"math"
	"time"

	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/lease"
	"github.com/droverhq/drover/internal/placement/load"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const (
	// reviewEvery is the time between two checks of all leases.
	reviewEvery = 250 * time.Millisecond
	// outageTimeout is how long workers outlast their leases if most of them fall silent together.
	outageTimeout = time.Minute
	// The fleet is congested if the last calls of minLate workers were late, and of one in lateShare.
	minLate   = 8
	lateShare = 20
	// suspicionLeases is for how many leases new workers are avoided after one of them has ended early.
	suspicionLeases = 3
	// crashMemory is how long they have to prove themselves after one has died young. It outlasts the longest backoff
	// of a crash loop on Kubernetes.
	crashMemory = 10 * time.Minute
)

// Mutations switches rules off. Only simulations set it, to show that each rule is needed.
type Mutations struct {
	Barrier bool // rule 2: reply without an entry
	Margin  bool // rule 3: count one lease, and not 1.1
	Covered bool // rule 3: release a fenced shard at once
	Adopt   bool // rule 4: assume that the leases of an earlier leader end with its term
	Seen    bool // rule 5: ignore what the worker has seen

	Deaths   bool // an expiry counts against no shard
	Shared   bool // the health of each worker counts at once, and alone
	Capacity bool // a reply starts shards whatever the worker still holds

	// Calls is for package model, which cannot call for a worker because it lacks its ID. Each registered worker is
	// established, never expires, and starts its shards at once.
	Calls bool
}

// Fleet is the leader's knowledge of the workers of one type.
type Fleet struct {
	// Constraints returns those of the type.
	Constraints func() *constraint.Set

	t      *metadata.Type
	loads  *load.Table
	leases *lease.Ledger
	off    Mutations

	sessions map[uint32]*session // by slot; exactly the registered workers
	shards   shards
	pending  pending
	size     uint32 // metadata.Type.NumExpected, as of the last change of the workers

	reviewAt       sharding.Instant
	outage         bool             // as of the last review
	suspectUntil   sharding.Instant // see NewWorkersFail
	crashedUntil   sharding.Instant // see Proven
	crashed        bool             // as of the last review
	congestedUntil sharding.Instant // see Congested
	suspect        bool             // as of the last review
	changed        bool             // see TakeChanged
	shared         sharedFault
	expiredAt      sharding.Instant // when a worker last did
	emptyAt        sharding.Instant // the tokens for starts that have accrued until then are spent

	pausedUntil sharding.Instant // no shard starts before; see restore.go
	sawAhead    bool             // a worker has caused a pause in this term

	began       sharding.Instant      // the term
	firstIndex  uint64                // of the log, at that time
	formerSizes map[uint32]formerSize // by shard; see capacity.go
}

// session is the leader's contact with one worker.
type session struct {
	member sharding.Member
	lease  time.Duration
	index  uint64 // of the entry that registered it
	told   uint64 // the latest revision that a reply to it may have had

	preparing []uint32 // the shards that the latest reply has told it to prepare, in order

	since    sharding.Instant // it has been registered; a lease before the term, if it is adopted
	calledAt sharding.Instant // or when the session began
	size     uint32           // Fleet.size then
	adopted  bool             // it was registered when the term began
	claimed  bool             // it has shown that it gets replies, and so has its name
	overdue  bool             // as of the last review
	late     bool             // its latest call came over half a lease after the one before
	lapsed   bool             // its latest call came over a lease after the one before
	counted  bool             // its expiry has been counted against its shards
	// ahead: it has seen a later state than the log has, so the nodes have been restored from copies. Its shards may
	// have had other owners since. It gets no lease until it has expired, and then joins again for new epochs.
	ahead bool
	// withheld: its latest reply has omitted a shard because of a pause, so that start is not late.
	withheld bool
	// unsureSince is when its replies began to omit shards because its room is unknown, or 0 if the latest has not.
	unsureSince sharding.Instant
	// lacksCapacity has the shards that its latest reply has omitted because of a hard limit.
	lacksCapacity metadata.ShardSet

	leaving, gone  bool             // as it has said
	replaced       bool             // a newer process has claimed its name
	contestedUntil sharding.Instant // another live process wants its name, and so does not get it

	nextCall     sharding.Instant // see throttled
	loadAt       sharding.Instant // when its load was last entered
	reported     int              // how many shards it ran then
	runningSince sharding.Instant // since when it has run shards, as of that load
	warning      string           // about that load
	losesLoad    bool             // that load lacked a declared metric, or usable values of it
	part         int              // of the retry of the shard that has failed last
	health       health
}

// New returns the fleet of a type for a leader whose term has just begun, or that has just seen the type appear.
func New(t *metadata.Type, loads *load.Table, now sharding.Instant, off Mutations) *Fleet {
	f := &Fleet{
		t: t, loads: loads, leases: lease.NewLedger(0, lease.Mutations{}), off: off, sessions: map[uint32]*session{},
		shards: newShards(t.NumShards()), pending: newPending(), changed: true, emptyAt: math.MinInt64,
		began: now, firstIndex: t.Cluster().Index(), formerSizes: map[uint32]formerSize{},
	}
	f.size = t.NumExpected()
	for _, n := range t.Slots() {
		s := f.addSession(n, now)
		s.adopted, s.since = true, min(s.since, now.Add(1-s.lease))
		s.replaced = t.Node(n).Ends // unless it is leaving, as its next call then says
		s.health.adopt(t.Cluster().ConditionsAt(n), now)
		s.told, s.health.worked = t.Cluster().Index(), len(t.UnorderedShardsOf(n)) > 0
		if off.Adopt {
			f.leases.Forget(s.member)
		} else {
			f.leases.Granted(s.member, now, 0, now.Add(f.counted(s.lease)))
		}
	}
	copy(f.shards.items, t.Items())
	f.adoptQuarantines(now)
	f.adoptDowntimes(now)
	f.reviewSharedFault(now)
	if f.followsRestore() {
		f.Restored(now)
	}
	return f
}

func (f *Fleet) addSession(slot uint32, now sharding.Instant) *session {
	state := f.t.Cluster()
	s := &session{
		member: state.MemberAt(slot), lease: state.Registration(slot).WorkerLease(), since: now, calledAt: now,
		index: state.Registration(slot).Index(), size: f.size,
	}
	if f.off.Calls {
		s.claimed, s.since = true, now.Add(-s.lease)
	}
	f.sessions[slot] = s
	f.leases.Joined(s.member, now.Add(f.counted(s.lease)))
	return s
}

// counted adds to a lease what the clocks of two machines may differ by.
func (f *Fleet) counted(lease time.Duration) time.Duration {
	if f.off.Margin {
		return lease
	}
	return lease + lease/10
}

// sessionOf returns the slot and the session of a registered worker, or 0 and nil.
func (f *Fleet) sessionOf(who sharding.Member) (uint32, *session) {
	n, _ := f.t.Worker(who)
	return n, f.sessions[n]
}

// Stalled follows a pause of the leader's own process, in which calls may have queued up.
func (f *Fleet) Stalled(now sharding.Instant) {
	f.leases.Stalled(now.Add(time.Duration(f.t.WorkerSettings().Lease) * time.Millisecond / 2))
}

// Review finds the workers that are overdue, and those whose health or lease has changed with time.
func (f *Fleet) Review(now sharding.Instant) {
	if now < f.reviewAt || f.off.Calls {
		return
	}
	f.reviewAt, f.suspect = now.Add(reviewEvery), now < f.suspectUntil
	f.crashed = now < f.crashedUntil
	var silent []*session
	established, late := 0, 0
	for _, n := range f.t.Slots() {
		s := f.sessions[n]
		overdue := now.Sub(s.calledAt) > s.lease/2
		f.changed, s.overdue = f.changed || overdue != s.overdue, overdue
		f.crashed = f.crashed || overdue && !s.established() && !s.adopted // it has probably died young
		if s.late && !overdue {
			late++
		}
		if s.adopted || s.established() {
			established++
			if overdue && now.Sub(s.calledAt) < outageTimeout {
				silent = append(silent, s)
			}
		}
		if f.shared.active {
			s.health.pardon(now)
		}
		if f.shared.most {
			s.health.probation = 0
		}
		if f.expired(s, now) || s.health.pending(now, s.lease) {
			f.pending.workers[n] = struct{}{}
		}
	}
	if late >= max(minLate, len(f.sessions)/lateShare) {
		f.Congest(now)
	}
	f.reviewSharedFault(now)
	f.reviewPreparations(now)
	// The fault is then more likely between the workers and the nodes, and the first to return would get every shard.
	// A later expiry is always safe.
	f.outage = len(silent) >= 3 && 3*len(silent) > 2*established
	for k := 0; f.outage && k < len(silent); k++ {
		f.leases.Joined(silent[k].member, now.Add(silent[k].lease/2))
	}
}

func (f *Fleet) expired(s *session, now sharding.Instant) bool {
	return now > f.leases.Expiry(s.member, f.counted(s.lease))
}

func (s *session) established() bool { return s.calledAt.Sub(s.since) >= s.lease }

// TakeChanged reports whether the result of Living, or what the log says of a worker, may have changed since it was
// last called.
func (f *Fleet) TakeChanged() bool {
	changed := f.changed
	f.changed = false
	return changed
}

// Living returns the workers that may get shards, as far as their calls tell, in order.
func (f *Fleet) Living() (living []sharding.Member) {
	for _, n := range f.t.Slots() {
		s := f.sessions[n]
		unrecorded := s.leaving || s.gone || s.health.reported != "" && len(f.t.Node(n).Conditions) == 0 // by the log
		if (s.claimed || s.adopted) && !s.overdue && !s.ahead && !unrecorded && f.t.Newest(s.member.Node) == n {
			living = append(living, s.member)
		}
	}
	return living
}

// Established reports whether a worker has renewed its lease for as long as that lasts, and is not overdue.
func (f *Fleet) Established(who sharding.Member) bool {
	_, s := f.sessionOf(who)
	return s != nil && s.established() && !s.overdue
}

// Proven reports whether a worker may get shards by an optional move. A new one may at once, unless workers have lately
// ended young.
func (f *Fleet) Proven(who sharding.Member) bool {
	_, s := f.sessionOf(who)
	return s != nil && !s.overdue && (s.established() || s.claimed && !f.suspect && !f.crashed)
}

// Congested reports whether renewals are arriving late, as when the nodes lack processor time. All that can wait then
// does, so that no lease expires: joins, rebalances and reports of load.
func (f *Fleet) Congested(now sharding.Instant) bool { return now < f.congestedUntil }

// Congest makes the fleet congested for half a lease.
func (f *Fleet) Congest(now sharding.Instant) {
	f.congestedUntil = now.Add(time.Duration(f.t.WorkerSettings().Lease) * time.Millisecond / 2)
}

// Overdue reports whether a worker has missed a renewal.
func (f *Fleet) Overdue(who sharding.Member) bool {
	_, s := f.sessionOf(who)
	return s == nil || s.overdue
}

// NewWorkersFail reports whether a worker has lately ended before it was established, as in a crash loop.
func (f *Fleet) NewWorkersFail() bool { return f.suspect }

// Outage reports whether over two thirds of the established workers, and at least three, have fallen silent.
func (f *Fleet) Outage() bool { return f.outage }

// Applied follows the entry that had some changes, whichever of them it has made.
func (f *Fleet) Applied(now sharding.Instant, c *protocol.WorkerChanges) {
	if len(f.shards.since) != int(f.t.NumShards()) {
		f.shards = newShards(f.t.NumShards())
	}
	if len(c.Joined)+len(c.Ending)+len(c.Gone)+len(c.Expired) > 0 {
		f.size = f.t.NumExpected()
	}
	if len(c.Gone)+len(c.Expired) > 0 {
		f.removeSessions(now)
	}
	for _, w := range c.Joined {
		if n, reg := f.t.Worker(w.Member); reg != nil && f.sessions[n] == nil {
			f.addSession(n, now)
		}
	}
	if len(c.Health) > 0 {
		f.reviewSharedFault(now)
	}
	f.changed = f.changed || c.Resize || len(c.Joined)+len(c.Ending)+len(c.Health)+len(c.Gone)+len(c.Expired) > 0
}

func (f *Fleet) removeSessions(now sharding.Instant) {
	for n, s := range f.sessions { // unordered: each is removed alone
		if _, reg := f.t.Worker(s.member); reg != nil {
			continue
		}
		if !s.established() {
			f.suspectUntil, f.suspect = max(f.suspectUntil, now.Add(suspicionLeases*s.lease)), true
			if !s.gone {
				f.crashedUntil, f.crashed = now.Add(crashMemory), true
			}
		}
		f.leases.Forget(s.member)
		f.loads.Forget(s.member)
		delete(f.sessions, n)
		delete(f.pending.workers, n)
	}
}
