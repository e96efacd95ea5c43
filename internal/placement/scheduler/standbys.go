package scheduler

import (
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Each shard gets as many standbys as its type asks for: in other zones than its other replicas where possible, and
// otherwise wherever a hash of shard and store says. So the shards of a lost node go to all its neighbors (ring.go).
//
// A standby stays until its owner drops it or reports it as stalled, an operator drains its node, another zone can have
// it, or it is moved for balance (standby_moves.go). The place of one that is only absent stays vacant for a while,
// since catching up is cheaper than a copy.
//
// A node that would delay commits gets a standby only if the shard would otherwise have a single replica, or fewer than
// its minimum. The owner evicts by the same rule (internal/storage/replication/set.go).
//
// A repair restores redundancy, so it is never refused. Backoffs only decide which host it chooses.

const (
	// PlansPerEntry keeps the step short that applies an entry about replicas.
	PlansPerEntry = 1024
	// lastReplicaTimeout limits replace_after for a shard that is down to one replica.
	lastReplicaTimeout = 10 * time.Second
	recheckAfter       = time.Second
)

// standbyPlaces are the stores of a shard's standbys. A vacant place is zero.
type standbyPlaces = [protocol.MaxStandbys]sharding.Incarnation

// standbyRepairer is the source for missing and misplaced standbys. It writes every PlanStandbys, so it also commits
// the moves of standbys that other sources want.
type standbyRepairer struct {
	env
	failures *failures
	// strategyMayPlaceStandbys reports whether the zones of the standbys are left to the strategy.
	strategyMayPlaceStandbys func() bool

	all      bool         // every shard has to be checked
	changed  ShardQueue   // these are checked first
	others   ShardQueue   // and these when none of those needs a plan
	retries  delayedQueue // a host that has just failed may be tried again
	awaiting delayedQueue // a former replica may come back, or be given up
	planning bool         // a PlanStandbys is on its way

	vacant   map[uint32]sharding.Instant  // since when a shard has had former replicas
	failed   failedTargets                // since a shard last had all its standbys in sync
	admitted map[uint32]Intent            // moves for the next PlanStandbys; each shard is in changed
	named    map[uint32][]sharding.Member // by the strategy, for shards that have no standbys yet
}

// standbyMover is the standbyRepairer as the sources that move standbys see it.
type standbyMover interface {
	admitMove(*batch, Intent)
	admittedMove(i uint32) (Intent, bool)
	isPlanning() bool
	checkAll()
}

// run checks the shards that are due, and proposes the standbys of those that need others.
func (s *standbyRepairer) run() {
	v := s.view
	if s.planning || !v.HasReplicas() {
		return
	}
	now := v.Now()
	s.retries.release(&s.changed, now)
	s.awaiting.release(&s.others, now)
	if s.all {
		s.all = false
		s.others.fill(v.NumShards())
	}
	if s.unchecked() == 0 {
		return
	}
	wanted := v.StandbysWanted()
	if wanted == 0 && !v.HasStandbys() {
		s.changed, s.others = ShardQueue{}, ShardQueue{}
		return
	}
	if v.NumShards() <= PlansPerEntry { // one entry can hold all
		s.changed.absorb(&s.others)
	}
	body := &protocol.PlanStandbys{Type: v.Name(), Standbys: s.plan(&s.changed, wanted)}
	if len(body.Standbys) == 0 {
		body.Standbys = s.plan(&s.others, wanted)
	}
	s.planning = len(body.Standbys) > 0
	if s.planning {
		v.Propose(&protocol.Entry{Kind: protocol.KindPlanStandbys, PlanStandbys: body}, func(res Result) {
			s.planning, s.all = false, s.all || res.Unknown
		})
	}
}

// plan takes shards from a queue while there is time, and returns the plans of those that need one.
func (s *standbyRepairer) plan(q *ShardQueue, wanted int) (plans []protocol.ShardStore) {
	v := s.view
	for q.Len() > 0 && len(plans) < PlansPerEntry && v.HasTime() {
		v.Charge(1, costOfStandbys)
		i := q.Pop()
		if shard := v.Shard(i); shard.HasState && shard.State == protocol.Homed {
			p := placer{standbyRepairer: s, shard: i, owner: v.Node(shard.Owner), copies: v.Replicas(i), now: v.Now()}
			if lead := v.leadOf(i); lead.Owner == shard.Owner || s.colocation.isLed(i) {
				p.lead = lead
			}
			c, places := &p.copies, p.places(wanted)
			p.forgetFailures(places[:wanted])
			if places != (standbyPlaces{c.Standby, c.Second}) || len(c.Former) > 0 && len(c.Set) > wanted {
				plans = append(plans, protocol.ShardStore{
					Shard: sharding.ShardID(i), Epoch: shard.Epoch, Store: places[0], Second: places[1],
				})
			}
		}
		delete(s.admitted, i)
	}
	return plans
}

// admitMove has the move of a standby committed, unless admit refuses it.
func (s *standbyRepairer) admitMove(b *batch, in Intent) {
	r := s.admit(b, in)
	if !r.refused() {
		s.admitted[in.Shard] = in
		s.changed.Add(in.Shard)
	}
}

// admittedMove returns the move of a shard's standby that has yet to be proposed, if there is one.
func (s *standbyRepairer) admittedMove(i uint32) (Intent, bool) {
	in, is := s.admitted[i]
	return in, is
}

// name takes the nodes of a call that the strategy has chosen for a shard's first standbys.
func (s *standbyRepairer) name(shard uint32, c *Call, nodes []int) {
	delete(s.named, shard)
	for _, n := range nodes {
		s.named[shard] = append(s.named[shard], c.members[n])
	}
}

func (s *standbyRepairer) isPlanning() bool { return s.planning }
func (s *standbyRepairer) checkAll()        { s.all = true }
func (s *standbyRepairer) unchecked() int   { return s.changed.Len() + s.others.Len() }
