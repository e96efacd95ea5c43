package scheduler

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A node that restarts or recovers gets back the shards that its standbys took over. It still has their data, whereas
// the strategy would choose any shards, and have them copied.
//
// Copies.Preferred names the node's store until it owns the shard again, loses its replica, or the shard is moved on
// purpose. For a limited time, rebalancing waits while such a node is away, and again while it catches up.

const (
	returnEvery = 200 * time.Millisecond
	// ReturnTimeout is that time, unless replace_after is shorter.
	ReturnTimeout = 30 * time.Second
)

// returner is the source for shards whose former owner is back.
type returner struct {
	env

	shards map[uint32]sharding.Incarnation // the store to which each should return
	next   sharding.Instant                // of the next scan
	since  sharding.Instant                // the last progress; 0 before the first scan
	away   int                             // how many of the shards belonged on an absent node at the last scan
}

// follow notes to which store a changed shard should return, if any.
func (r *returner) follow(i uint32, c *protocol.Copies) {
	delete(r.shards, i)
	if c != nil && !c.Preferred.IsZero() {
		r.shards[i] = c.Preferred
	}
}

// awaitsReturn reports whether rebalancing has to wait.
func (r *returner) awaitsReturn() bool {
	return len(r.shards) > 0 && (r.since == 0 || r.view.Now() < r.since.Add(r.view.config.returnTimeout()))
}

// bridgesReturn reports whether an intent only gives a shard that awaits its return to another standby. The log has
// chosen its present owner without the strategy, which may not allow that node.
func (r *returner) bridgesReturn(in *Intent) bool {
	_, awaits := r.shards[in.Shard]
	return awaits && in.Role == Owner && !in.Target.IsZero() && !r.view.needsCopy(in)
}

// run returns the shards whose replica on their former owner is in sync.
func (r *returner) run() {
	v := r.view
	if len(r.shards) == 0 || v.isPaused(Return) {
		r.since, r.away = 0, 0
		return
	}
	now := v.Now()
	if r.moves.deciding || now < r.next || v.Overdue() {
		return
	}
	back := map[sharding.Incarnation]sharding.Member{}
	for _, who := range r.hosts.candidates {
		if n := v.NodeOf(who); n.Eligible() {
			back[n.Store] = who
		}
	}
	var due []uint32
	for i, store := range r.shards { // unordered: sorted below
		if _, is := back[store]; is {
			due = append(due, i)
		}
	}
	slices.Sort(due)
	b, away := r.newBatch(Return), len(r.shards)-len(due)
	for _, i := range due {
		c := v.Shard(i).Copies
		if r.colocation.isLed(i) { // it returns after its leading shard
			delete(r.shards, i)
			continue
		}
		if b.full() || !c.Has(c.Preferred) {
			continue
		}
		in := v.intent(Return, i, back[c.Preferred], reasonReturn)
		refused := r.admit(&b, in)
		if refused.reason == outranked || v.verdict(i, in.Target).Forbids() { // waiting would not help
			delete(r.shards, i)
		}
	}
	if r.since == 0 || len(b.admitted) > 0 || away != r.away {
		r.since = now
	}
	v.Charge(len(r.shards), costOfHost)
	r.next, r.away = now.Add(max(returnEvery, 50*ScanInterval(len(r.shards)))), away
	r.start(v.decision(Return, ""), b.admitted)
}
