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

// The strategy is asked to rebalance, or to allocate: to choose owners for shards that have none or must leave theirs.
// If it fails to allocate, the built-in hash decides, among the nodes that a policy's Require permits. If it fails to
// rebalance, nothing moves. A module that is still loading has not failed. Its call ends all the same, so that moves
// which need no strategy go on, and is repeated.

const (
	// ShardsPerCall bounds the shards of one allocation, so that its fuel and its time do not grow with the type.
	ShardsPerCall = 1024
	// allocationTimeout is how long an allocation holds up those of other types, so a slow strategy delays only its
	// own.
	allocationTimeout = 50 * time.Millisecond
	warnDeclinedEvery = time.Minute

	// VerdictOK is the verdict of a call that gave a decision.
	VerdictOK = "ok"
	// VerdictLoading is that of an allocation whose module is still being fetched or compiled.
	VerdictLoading = "loading"
	// loadingRetry is the delay before such an allocation is repeated.
	loadingRetry = 100 * time.Millisecond
)

// ShardsPerCallOn returns how many shards one allocation may have on so many nodes. A strategy may compare every node
// for each shard, so the product is bounded too.
func ShardsPerCallOn(nodes int) int {
	return max(ShardsPerCall*ShardsPerCall/max(nodes, ShardsPerCall), 1)
}

func (v *View) shardsPerCall() int { return ShardsPerCallOn(len(v.Slots())) }

// offer is the Reply.MostShards of the last call, and the number of its strategy.
type offer struct {
	seq    uint64
	shards int
}

// unownedPerCall is shardsPerCall for shards without an owner. Each call pays for the whole input and wakes the workers
// that it chooses, so a large fleet starts sooner if its strategy offers to take more.
func (v *View) unownedPerCall() int {
	seq, _ := v.Strategy()
	if v.Fleet == nil || len(v.Slots()) <= FewMembers || seq != v.offer.seq {
		return v.shardsPerCall()
	}
	return max(v.shardsPerCall(), v.offer.shards)
}

// Call is a call of the strategy.
type Call struct {
	ID     uint64 // set by Leader.Ask
	Op     pluginapi.Op
	Seq    uint64 // the number of the strategy
	Spec   protocol.StrategySpec
	Input  *pluginapi.Snapshot
	Shards []uint32 // to be allocated
	Class  string   // the selector of the names that it is about (classes.go)

	cause    Cause
	load     pluginapi.ShardLoads  // of all shards, whatever Input shows of them
	declared metadata.Declarations // that load includes
	members  []sharding.Member     // of the nodes in Input
	choice   choice                // of its candidates
	epochs   []sharding.Epoch      // of Shards, at the time of the call
	began    sharding.Instant
	pass     uint64         // the log index of the rebalance that it belongs to, or 0
	trigger  protocol.Cause // of a rebalance
	resumes  bool           // a rebalance that goes on where the one before was cut short
}

// Reply is the end of a Call. If the verdict is VerdictOK, the caller has checked Homes or Plan against the input.
type Reply struct {
	Verdict string
	Homes   pluginapi.Homes
	Plan    pluginapi.Plan
	Record  [32]byte // the digest of the input
	// MostShards is how many shards the strategy offers to allocate in one call. It is 0 if this one has failed.
	MostShards int
}

func (s *Scheduler) ask(c *Call) {
	s.moves.deciding, s.call = true, c
	s.view.Ask(c)
}

// askForOwners has the strategy choose the owners of some shards. Without a strategy, the hash does so at once. A
// call is about one class, so the others are deferred.
func (s *Scheduler) askForOwners(cause Cause, shards []uint32) {
	v := s.view
	parts := s.view.constraints.Groups(shards, s.hosts.width)
	for _, part := range parts[1:] {
		s.deferred = append(s.deferred, deferredCall{cause, part, v.Cluster().Index()})
	}
	shards = parts[0]
	c := s.allocationCall(cause, shards)
	if !v.hasModule() || v.Named() && len(c.choice.candidates) == 0 {
		s.allocated(c, &Reply{Verdict: "no_strategy", Homes: Fallback(c.Input, c.Shards)})
		return
	}
	if len(shards) < v.shardsPerCall() && v.Fleet == nil { // a full call spreads its shards itself
		s.group.allocation = c
	}
	s.ask(c)
}

// Pending returns the call in progress, or nil.
func (s *Scheduler) Pending() *Call { return s.call }

// Finish ends the call in progress. It reports false if the strategy has been replaced meanwhile. Then the reply is
// dropped, and the source asks again.
func (s *Scheduler) Finish(r *Reply) bool {
	c := s.call
	s.moves.deciding, s.call = false, nil
	if s.group.allocation == c {
		s.group.allocation = nil
	}
	if seq, _ := s.view.Strategy(); seq != c.Seq {
		s.drainer.dirty = true
		return false
	}
	s.view.offer = offer{c.Seq, r.MostShards}
	switch ok := r.Verdict == VerdictOK; {
	case c.Op == pluginapi.OpRebalance && ok:
		s.rebalancer.takePlan(c, r)
	case c.Op == pluginapi.OpRebalance:
		s.standbyBalancer.followPlan(c, nil)
	case ok:
		s.allocated(c, r)
	case r.Verdict == VerdictLoading:
		s.awaitModule(c)
	case c.cause != Reallocation: // only the strategy wanted that move
		r.Homes = s.view.fallback(c)
		s.allocated(c, r)
	}
	return true
}

// awaitModule has the source of an allocation ask again soon.
func (s *Scheduler) awaitModule(c *Call) {
	for _, i := range c.Shards {
		s.refusals.record(&Intent{Shard: i, Cause: c.cause}, refusal{reason: "the strategy's module is still loading"})
	}
	retryAt := s.view.Now().Add(max(loadingRetry, 5*ScanInterval(int(s.view.NumShards()))))
	s.allocator.postpone(c.Shards, retryAt)
	s.drainer.retryAt = retryAt
}

// allocated commits the owners that a call has chosen.
func (s *Scheduler) allocated(c *Call, r *Reply) {
	owners := make([]sharding.Member, len(c.Shards))
	var declined []uint32
	exchanged := 0 // how many of them wait for the other shard of an exchange
	for k, i := range c.Shards {
		owners[k] = c.memberAt(r.Homes.Nodes[k])
		if pinned := s.view.pinnedOwner(c, i); !pinned.IsZero() {
			owners[k] = pinned
		}
		if owners[k].IsZero() {
			declined = append(declined, i)
			delete(s.failures.targets, i) // the strategy may accept only those
			why := "the strategy has chosen no owner: " +
				cmp.Or(r.reason(k), metadata.Clip(r.Homes.Reason), "it gave no reason")
			s.refusals.record(&Intent{Shard: i, Cause: c.cause}, refusal{reason: why})
			if p, is := s.allocator.pending[i]; is {
				if s.awaitsPartner(c, i) {
					exchanged++
				}
				p.declined, p.eager = true, s.awaitsPartner(c, i) || s.view.constraints.HasLimits()
				s.view.retryOversized(i, &p, s.view.constraints.IsOversized(i, s.view.Living()))
				s.allocator.pending[i] = p
			}
		}
	}
	if r.Verdict == VerdictOK && len(declined) > exchanged {
		s.allocator.warnDeclined(c, len(declined)-exchanged, r.Homes.Reason)
	}
	s.dropExcluded(c, owners)
	for k, i := range c.Shards {
		if owners[k].IsZero() {
			s.displacer.add(i)
		}
	}
	if c.cause == Allocation {
		if !slices.ContainsFunc(owners, func(who sharding.Member) bool { return !who.IsZero() }) {
			declined = c.Shards // every chosen node is refused, so another call now would end the same way
		}
		s.allocator.postpone(declined, s.view.nextInterval())
		s.allocator.assign(c, r, owners)
		return
	}
	if c.cause == PreferredNode && s.view.HasReplicas() {
		s.budget.measure(c)
	}
	b := batch{counted: true}
	for k, i := range c.Shards {
		in := s.view.intent(c.cause, i, owners[k], r.reason(k))
		if c.cause == Reallocation {
			in.Reason = s.view.reasonToLeave(i, in.Reason)
		}
		// A worker that ends does not wait for a successor. If the shard has moved since the call, the cause may be
		// gone.
		if (!in.Target.IsZero() || s.view.Fleet != nil && s.view.ownerOf(i).Ends) && in.epoch == c.epochs[k] {
			s.admit(&b, in)
		}
	}
	if len(b.admitted) < len(c.Shards) {
		s.drainer.retryAt = s.view.nextInterval()
	}
	s.start(c.decision(sourceRules[c.cause].logged[0], r, r.Homes.Reason), b.admitted)
}

// pinnedOwner returns the node to which a shard of an allocation goes whatever the strategy says, or zero.
func (v *View) pinnedOwner(c *Call, i uint32) sharding.Member {
	pin := v.Pin(i)
	if pin == "" {
		return sharding.Member{}
	}
	who := c.memberAt(c.Input.NodeIndex(string(pin)))
	if !containsMember(c.choice.permitted, who) || v.verdict(i, who).Forbids() {
		return sharding.Member{}
	}
	return who
}

// dropExcluded removes the owners that a strategy should not have chosen. It does not know every constraint.
func (s *Scheduler) dropExcluded(c *Call, owners []sharding.Member) {
	v, off := s.view, &s.view.config.OffRules
	if off.PolicyHome || off.PolicyMove {
		return
	}
	reserved := v.constraints.Reserve()
	defer reserved.Release()
	for k, i := range c.Shards {
		if owners[k].IsZero() {
			continue
		}
		in := v.intent(c.cause, i, owners[k], "")
		if verdict := v.verdictOn(&in); verdict.Excludes() {
			s.refusals.record(&in, refusal{reason: verdict.String(), kind: verdict.Kind})
			owners[k] = sharding.Member{}
		}
		reserved.Add(i, owners[k])
	}
}

// reason returns what the strategy said about the k-th shard of an allocation.
func (r *Reply) reason(k int) string {
	if k < len(r.Homes.Reasons) {
		return metadata.Clip(r.Homes.Reasons[k])
	}
	return ""
}

func (c *Call) memberAt(node int) sharding.Member {
	if node == pluginapi.NoTarget {
		return sharding.Member{}
	}
	return c.members[node]
}

// decision ties an entry to the call that it follows from.
func (c *Call) decision(cause protocol.Cause, r *Reply, reason string) protocol.Decision {
	d := protocol.Decision{
		Seq: c.Seq, Pass: c.pass, Record: r.Record, Cause: cause, Reason: metadata.Clip(reason), Verdict: r.Verdict,
	}
	if r.Verdict == VerdictOK { // otherwise the hash has decided
		d.Digest = c.Spec.Digest
	}
	return d
}
