package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// A worker type has the same sources of moves as any other, with workers as its nodes. These things differ:
//
//   - A slow start or stop is the user's own, and no sign of overload. So the window is a fixed part of the shards. It
//     also limits drains, pins and rules, but not the shards of a worker that ends or is unhealthy.
//   - worker.start_rate limits all starts. A move is only planned in its turn, so its owner works until then.
//   - A worker with worker.max_shards is no candidate for more.
//   - A new worker may be in a crash loop. It gets shards that need an owner, but none by an optional move.
//   - A worker that ends waits for no successor.

const (
	// windowShare is the part of a type's shards that optional moves may keep stopping or starting.
	windowShare = 20
	// expectTimeout is how long after the first worker an allocation waits for worker.expect.
	expectTimeout = time.Minute
	// workerRetry is the delay before a scan that a limit has cut short.
	workerRetry = 100 * time.Millisecond

	reasonNoSuccessor = "no other worker can take it"
	reasonResize      = "the number of shards is changing"
)

// Fleet is what the leader knows of a type's workers, besides the log. Package workers documents the methods.
type Fleet interface {
	Established(sharding.Member) bool
	NewWorkersFail() bool
	Outage() bool
	FailedOn(shard uint32) sharding.NodeID
	FailedLatelyOn(now sharding.Instant, shard uint32) []sharding.NodeID
	InTransit() int
}

// starts is the token bucket of worker.start_rate. It holds the starts of one second, and at least one.
type starts struct{ emptyAt sharding.Instant }

func (s *Scheduler) startEvery() time.Duration {
	if s.view.Fleet == nil {
		return 0
	}
	return time.Duration(s.view.WorkerSettings().StartEvery) * time.Microsecond
}

// refill returns the instant from which the tokens in the bucket have accrued.
func (s *Scheduler) refill(every time.Duration) sharding.Instant {
	return max(s.starts.emptyAt, s.view.Now().Add(-max(time.Second, every)))
}

// mayStart returns how many shards may be given an owner now.
func (s *Scheduler) mayStart() int {
	every := s.startEvery()
	if every == 0 {
		return sharding.MaxShards
	}
	return max(int(s.view.Now().Sub(s.refill(every))/every), 0)
}

// firstToStart cuts an ascending list to the shards that may start now. Those that have failed come last, or they could
// use up all starts.
func (s *Scheduler) firstToStart(shards []uint32) []uint32 {
	limit, pending := s.mayStart(), s.allocation.pending
	if len(shards) <= limit {
		return shards
	}
	slices.SortStableFunc(shards, func(i, j uint32) int { return cmp.Compare(pending[i].backoff, pending[j].backoff) })
	slices.Sort(shards[:limit])
	return shards[:limit]
}

func (s *Scheduler) chargeStart() {
	if every := s.startEvery(); every > 0 {
		s.starts.emptyAt = s.refill(every).Add(every)
	}
}

// workerWindow returns how many optional moves may begin now.
func (s *Scheduler) workerWindow() int {
	size := max(int(s.view.NumShards())/windowShare, MinWindow)
	return max(min(size-s.view.Fleet.InTransit(), s.mayStart(), LeavingTogether), 0)
}

// workerLimit returns how many moves of a cause the limits of a worker type allow now.
func (s *Scheduler) workerLimit(c Cause) int {
	_, spec := s.view.Strategy()
	switch {
	case s.view.Fleet == nil, c == Rebalance && isPaced(spec): // a plan is limited as it leaves its queue
		return sharding.MaxShards
	case c == Shutdown, c == Evacuation, c == Rebalance:
		return s.mayStart()
	}
	return s.workerWindow()
}

func (s *Scheduler) hasCapacity(who sharding.Member) bool {
	return s.view.Fleet == nil || s.view.Capacity(s.view.Cluster().SlotOf(who)) > 0
}

// anyCapacity reports whether some candidate can take another shard.
func (s *Scheduler) anyCapacity() bool { return slices.ContainsFunc(s.hosts.candidates, s.hasCapacity) }

// trimToCapacity removes the owners that a strategy has chosen too often. It does not know of worker.max_shards.
func (s *Scheduler) trimToCapacity(owners []sharding.Member) {
	if s.view.Fleet == nil {
		return
	}
	given := map[sharding.Member]int{}
	for k, who := range owners {
		given[who]++
		if given[who] > s.view.Capacity(s.view.Cluster().SlotOf(who)) {
			owners[k] = sharding.Member{}
		}
	}
}

// hideUnfitWorkers removes the candidates to which the moves of a call would be refused. A rebalance keeps those that
// have shards, because a strategy may empty a node that is no candidate.
func (s *Scheduler) hideUnfitWorkers(c *Call) {
	v := s.view
	if v.Fleet == nil {
		return
	}
	c.Input.Candidates = unlessAll(c.Input.Candidates, func(n int) bool {
		who := c.members[n]
		if c.Op == pluginapi.OpAllocate {
			return !s.hasCapacity(who)
		}
		return !v.Fleet.Established(who) && v.Cluster().ShardCount(v.Cluster().SlotOf(who)) == 0
	})
}

// avoidFailedWorkers keeps the shards of an allocation from where they are likely to be lost again.
func (s *Scheduler) avoidFailedWorkers(c *Call) {
	fleet := s.view.Fleet
	if fleet == nil {
		return
	}
	failed, lately := map[sharding.NodeID]bool{}, map[sharding.NodeID]bool{}
	for _, i := range c.Shards {
		failed[fleet.FailedOn(i)] = true
		for _, name := range fleet.FailedLatelyOn(s.view.Now(), i) {
			lately[name] = true
		}
	}
	in := c.Input
	if fleet.NewWorkersFail() {
		in.Candidates = unlessAll(in.Candidates, func(n int) bool { return !fleet.Established(c.members[n]) })
	}
	in.Candidates = unlessAll(in.Candidates, func(n int) bool { return failed[c.members[n].Node] })
	in.Candidates = unlessAll(in.Candidates, func(n int) bool { return lately[c.members[n].Node] })
}

// allocatesInBulk reports whether a worker type has more shards to allocate than one call takes. A rebalance between
// those calls would cost as much as one of them, and even out counts that are about to change.
func (s *Scheduler) allocatesInBulk() bool {
	a := &s.allocation
	return s.view.Fleet != nil && len(a.pending) > s.shardsPerCall() && a.due <= s.view.Now() && s.anyCapacity()
}

// Resized follows a change of the number of shards. The type has no owners then, but its workers have gathered already.
func (s *Scheduler) Resized() { s.hosts.resized = true }

// gathersWorkers reports whether a type without owners has to wait for more workers: for worker.expect, or else for a
// moment, since they usually start together.
func (s *Scheduler) gathersWorkers(candidates int) bool {
	h, v := &s.hosts, s.view
	expect, timeout := int(v.WorkerSettings().Expect), expectTimeout
	if expect == 0 {
		expect, timeout = sharding.MaxShards, s.group.Settle
	}
	first := len(h.candidates) == 0 && !h.resized && !v.AnyOwned() && len(s.drained.shards) == 0
	h.resized = h.resized && candidates == 0 && len(v.Slots()) > 0
	if first && candidates > 0 && candidates < expect {
		if h.gatherUntil == 0 {
			h.gatherUntil = v.Now().Add(timeout)
		}
		if v.Now() < h.gatherUntil {
			return true
		}
	}
	h.gatherUntil = 0
	return false
}

// stopWithoutSuccessor hands to nobody the shards that have to stop, and are to have no new owner for now. It reports
// whether there were any.
func (s *Scheduler) stopWithoutSuccessor() bool {
	v := s.view
	if v.Fleet == nil {
		return false
	}
	var reason string
	switch {
	case v.Resizing() != 0:
		reason = reasonResize
	case v.LongestKeepFor() > 0:
		reason = metadata.ReasonKeptForWorker
	case !s.anyCapacity():
		reason = reasonNoSuccessor
	default:
		return false
	}
	b := batch{counted: true, capacity: MovesPerEntry}
	for _, slot := range v.Slots() {
		if b.full() || !v.Node(slot).Ends && v.Resizing() == 0 {
			continue
		}
		for _, i := range v.ShardsOf(slot) {
			if !b.full() && v.Owner(i) == slot && v.State(i) == protocol.Homed {
				s.admit(&b, s.intent(Shutdown, i, sharding.Member{}, reason))
			}
		}
	}
	s.start(s.decision(Shutdown, ""), b.admitted)
	return len(b.admitted) > 0
}

// evacuateWorkers moves the shards of all unhealthy workers together, if there is a healthy one.
func (s *Scheduler) evacuateWorkers() {
	v := s.view
	if len(s.hosts.candidates) == 0 || v.NodeOf(s.hosts.candidates[0]).Severity.Sheds() ||
		v.Now() < s.evacuation.nextCall {
		return
	}
	b := s.newBatch(Evacuation)
	for _, slot := range v.Slots() {
		if b.full() || !v.Node(slot).Severity.Sheds() {
			continue
		}
		for _, i := range v.ShardsOf(slot) {
			if !b.full() && v.Owner(i) == slot {
				s.admit(&b, s.openIntent(Evacuation, i))
			}
		}
	}
	if len(b.open) > 0 && s.anyCapacity() {
		s.evacuation.nextCall = v.Now().Add(evacuationCallEvery)
		slices.Sort(b.open)
		s.askForOwners(Evacuation, b.open)
	}
}
