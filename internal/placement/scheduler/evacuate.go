package scheduler

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A shard leaves an unhealthy owner in the cheapest way that can work, whatever its strategy or pin says:
//
//   - If a healthier node has its state, as a standby or through a database, it moves at once. An owner that is
//     unresponsive, or has a network or database fault, may never complete a handoff. Its shards are fenced instead,
//     and the log gives them to their successors. So are those of a failing owner if only forbidden nodes can serve.
//   - Otherwise the state has to be copied, or is discarded. That waits until the fault has lasted as long as a lease,
//     which is the outage that the operator has chosen to tolerate. A slow disk is no reason for either.

const (
	evacuateEvery = 250 * time.Millisecond
	// evacuationCallEvery is the least time between two strategy calls for an evacuation.
	evacuationCallEvery = time.Second
)

// evacuator is the source for the shards of unhealthy owners.
type evacuator struct {
	env

	next     sharding.Instant // of the next scan
	nextCall sharding.Instant // the strategy is not asked before
	last     int              // the position in Nodes.Slots of the last owner
}

// run attends to one owner at a time, in turn.
func (e *evacuator) run() {
	v := e.view
	noCandidates := len(e.hosts.candidates) == 0 // if require is the reason, forbidden replicas can still take over
	if e.moves.deciding || v.Now() < e.next || noCandidates && !v.HasRequire() || v.config.Off.Evacuate {
		return
	}
	e.next = v.Now().Add(evacuateEvery)
	if v.Fleet != nil {
		e.evacuateWorkers()
		return
	}
	slots := v.Slots()
	for range slots {
		e.last = (e.last + 1) % len(slots)
		owner := v.Node(slots[e.last])
		if !owner.Severity.Sheds() || noCandidates && owner.Eligible() {
			continue
		}
		acted := e.evacuateNode(owner)
		if acted {
			return
		}
	}
}

// evacuateNode reports whether it has done anything.
func (e *evacuator) evacuateNode(owner *metadata.Node) bool {
	v := e.view
	b := e.newBatch(Evacuation)
	fence := e.plan(&b, owner)
	switch {
	case len(fence) > 0:
		e.next = 0
		body := &protocol.FenceShards{Type: v.Name(), Shards: fence, Cause: protocol.CauseHealth}
		e.moves.submit(&protocol.Entry{Kind: protocol.KindFenceShards, FenceShards: body}, func(Result) {})
	case len(b.admitted) > 0:
		why := fmt.Sprintf("%s %s is unhealthy: %s", v.ownerNoun(), owner.Member.Node, Messages(owner.Conditions))
		e.start(v.decision(Evacuation, why), b.admitted)
	case len(b.open) > 0:
		e.nextCall = v.Now().Add(evacuationCallEvery)
		e.askForOwners(Evacuation, b.open)
	default:
		return false
	}
	return true
}

// plan adds the moves of an owner's shards to a batch, and returns the shards that have to be fenced.
func (e *evacuator) plan(b *batch, owner *metadata.Node) (fence []protocol.ShardEpoch) {
	v, detector := e.view, e.view.Health()
	shards := v.ShardsOf(owner.Slot)
	if len(shards) == 0 {
		return nil
	}
	noDatabase := func(c protocol.Condition) bool { return c.Fault == protocol.FaultDatabase && c.Type == v.Name() }
	stuck := !owner.Conditions.Connected() || owner.Conditions.Unresponsive() ||
		slices.ContainsFunc(owner.Conditions, noDatabase)
	fences := stuck && !v.config.Off.Fence
	healthier := func(who sharding.Member) bool { return v.NodeOf(who).Severity < owner.Severity }
	hasTarget := slices.ContainsFunc(e.hosts.candidates, healthier)
	hasWritableTarget := hasTarget && v.grade(e.hosts.candidates[0])&metadata.Unwritable == 0

	successors := maps.Clone(v.Holders()) // one that is not eligible can inherit a shard, but is no target for a move
	maps.DeleteFunc(successors, func(_ sharding.Incarnation, slot uint32) bool {
		n := v.Node(slot)
		unproven := healthier(n.Member) && detector.Unproven(n.Member, v.Name()) && hasTarget &&
			!e.hosts.isCandidate(n.Member)
		lastResort := n.Forbidden && !hasWritableTarget && owner.Severity >= metadata.Failing &&
			n.Severity < metadata.CutOff &&
			!detector.Unproven(n.Member, v.Name())
		return v.SuccessorOrder(slot) >= v.SuccessorOrder(owner.Slot) || unproven ||
			!fences && !n.Eligible() && !lastResort
	})
	symptoms := slices.DeleteFunc(detector.Symptoms(owner.Member, v.Cluster().LeaseTTL()),
		func(c protocol.Condition) bool { return c.Fault == protocol.FaultSlowDisk })
	lasted, unreachable := v.severityOf(symptoms).Sheds(), detector.Cut(v.config.Self, owner.Member)
	inMemory := !v.SurvivesMove()
	inDatabase := !inMemory && !v.HasReplicas()
	withoutSuccessor := Evacuation
	if owner.Severity < metadata.CutOff {
		withoutSuccessor = SlowEvacuation
	}

	promoted := map[uint32]int{} // by slot
	for _, i := range shards {
		shard := v.Shard(i)
		if shard.Owner != owner.Slot || shard.State == protocol.Fenced || len(fence) == MovesPerEntry {
			continue
		}
		switch successor := e.successorOf(shard.Copies, successors, promoted); {
		case successor == 0 && !hasTarget:
		case fences && (successor != 0 || inDatabase || inMemory && lasted && unreachable),
			v.Node(successor).Forbidden:
			fence = append(fence, protocol.ShardEpoch{Shard: sharding.ShardID(i), Epoch: shard.Epoch})
		case successor != 0:
			r := e.admit(b, v.intent(Evacuation, i, v.Node(successor).Member, ""))
			if !r.refused() {
				promoted[successor]++
			}
		case (inDatabase || lasted) && !unreachable && v.Now() >= e.nextCall:
			e.admit(b, v.openIntent(withoutSuccessor, i))
		}
	}
	return fence
}

// successorOf returns the healthiest of some slots that has an in-sync replica, or 0. Among equals it is the most
// preferred, and then the one with the fewest shards.
func (e *evacuator) successorOf(c *protocol.Copies, slots map[sharding.Incarnation]uint32, promoted map[uint32]int) (
	best uint32,
) {
	if c == nil {
		return 0
	}
	v := e.view
	for _, store := range c.Set {
		n := slots[store]
		if n != 0 && (best == 0 || cmp.Or(
			cmp.Compare(v.SuccessorOrder(n), v.SuccessorOrder(best)),
			cmp.Compare(v.Node(n).Rank, v.Node(best).Rank),
			cmp.Compare(v.Cluster().ShardCount(n)+promoted[n], v.Cluster().ShardCount(best)+promoted[best]),
		) < 0) {
			best = n
		}
	}
	return best
}

// evacuateWorkers moves the shards of all unhealthy workers together, if there is a healthy one. It also empties the
// spare (quarantine.go).
func (e *evacuator) evacuateWorkers() {
	v := e.view
	if len(e.hosts.candidates) == 0 || v.grade(e.hosts.candidates[0]).Sheds() || v.Now() < e.nextCall {
		return
	}
	b := e.newBatch(Evacuation)
	for _, slot := range v.Slots() {
		n := v.Node(slot)
		if b.full() || !n.Severity.Sheds() && n.Member != e.hosts.spare || v.Fleet.KeepsShards(v.Now(), n.Member) {
			continue
		}
		for _, i := range v.ShardsOf(slot) {
			if !b.full() && v.Owner(i) == slot && !v.Fleet.Quarantined(i) {
				e.admit(&b, v.openIntent(Evacuation, i))
			}
		}
	}
	if len(b.open) > 0 && e.hosts.anyCapacity() {
		e.nextCall = v.Now().Add(evacuationCallEvery)
		slices.Sort(b.open)
		e.askForOwners(Evacuation, b.open)
	}
}
