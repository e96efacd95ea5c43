package scheduler

import (
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// moveTracker has what is in progress for a type's owners.
type moveTracker struct {
	view  *View
	group *Group

	// deciding is set while a strategy call or an entry about owners is in progress. No source starts another then.
	deciding bool

	moving   map[uint32]uint32      // shards being copied, in handoff or fenced, and their owners' slots
	leaving  map[uint32]int         // how many of them each slot has
	copying  map[uint32]copyingMove // those that are being copied
	lastMove sharding.Instant       // when a move last began or ended
}

// copyingMove is a move whose state is being copied.
type copyingMove struct {
	began  sharding.Instant
	target sharding.Member
}

// submit proposes an entry about owners. The type is deciding until done is called.
func (m *moveTracker) submit(e *protocol.Entry, done func(Result)) {
	m.deciding = true
	m.view.Propose(e, func(res Result) {
		m.deciding = false
		done(res)
	})
}

// follow notes when a shard begins and ceases to leave its owner.
func (m *moveTracker) follow(i uint32, shard metadata.Shard) {
	is := shard.Copying() || shard.State == protocol.Moving || shard.State == protocol.Fenced
	if from, was := m.moving[i]; was {
		delete(m.moving, i)
		m.leaving[from]--
		if !is {
			m.lastMove = m.view.Now()
		}
	}
	if is {
		m.moving[i] = shard.Owner
		m.leaving[shard.Owner]++
	}
}

// expect counts shards that are on their way to a node. Other types do not care about those of workers.
func (m *moveTracker) expect(who sharding.Member, shards int) {
	if !who.IsZero() && m.view.Fleet == nil {
		m.group.incoming[who.Node] += shards
	}
}

// mayLeave returns how many more shards may leave a node. None may until half of those before have gone, because a scan
// visits all shards and must be worth it. Each node has its own limit, so that slow copies from one delay no other.
func (m *moveTracker) mayLeave(slot uint32) int {
	_, spec := m.view.Strategy()
	if most := int(max(spec.MovesPass, LeavingTogether)); m.leaving[slot] <= most/2 {
		return most - m.leaving[slot]
	}
	return 0
}

// mayAllocate reports whether it is this type's turn. Each call is told how many shards the earlier ones have given to
// every node. A dozen small types that were asked at once would all see the same emptiest node.
func (m *moveTracker) mayAllocate() bool {
	c := m.group.allocation
	return c == nil || m.view.Now() >= c.began.Add(allocationTimeout)
}
