package scheduler

import (
	"slices"
	"sort"

	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The candidates of a type are the living, eligible nodes with the lowest severity. So a fault that all hosts share
// moves nothing, and a slow host still takes shards from one that cannot serve at all. The others remain eligible, and
// inherit the shards of which they have the last replica.
//
// When a whole cluster starts, its nodes register one by one. The first must not get every shard, or all but its share
// would be moved again. So a type that had no candidate at all gathers for a moment:
//
//	no candidate ──one has settled──▶ gathering ──nobody is waited for any more──▶ candidates
//
// It waits for hosts that have been silent since this term began, and for those that left shortly before the last
// candidate did. A node that has registered by then is waited for until it has settled.

const (
	// gatherFor limits the wait for absent nodes, in multiples of Config.Settle.
	gatherFor = 2
	// leftLately is how many log entries before the last candidate a node may have left, to be waited for. An idle node
	// causes one for each renewal of its lease, so this is about a minute.
	leftLately = 64
)

// hosts has the nodes that may get replicas, as of the last UpdateCandidates. The lists are ordered by member.
type hosts struct {
	candidates []sharding.Member
	preferred  []sharding.Member // the candidates with the best rank
	replicas   []sharding.Member // may get standbys, which need no working service
	ring       *ring             // of replicas: see Scheduler.ring

	preferredAt sharding.Instant // when preferred last changed
	lostAt      uint64           // the log index at which the last candidate went; 0 if there never was one
	gatherUntil sharding.Instant // 0 if the type is not gathering
	resized     bool             // see Scheduler.Resized
}

// Start takes the candidates at the start of a term, without gathering.
func (s *Scheduler) Start(living []sharding.Member) {
	s.standbys.all = true
	s.hosts = hosts{candidates: s.findCandidates(living), replicas: s.findReplicaHosts(living),
		lostAt: s.view.Cluster().Index()}
	if s.view.Fleet != nil && !s.view.AnyOwned() { // worker.expect still applies
		s.hosts.candidates = nil
	}
	s.updatePreferred()
	s.followShutdowns()
	for i := uint32(0); s.returnsAfterDrain() && i < s.view.NumShards(); i++ {
		s.followDrained(i)
	}
}

// Candidates returns the nodes that may get shards. The caller must not change the list.
func (s *Scheduler) Candidates() []sharding.Member { return s.hosts.candidates }

// IsCandidate reports whether a member may get shards.
func (s *Scheduler) IsCandidate(who sharding.Member) bool {
	list := s.hosts.candidates
	i := sort.Search(len(list), func(i int) bool { return !list[i].Less(who) })
	return i < len(list) && list[i] == who
}

// UpdateCandidates follows a change of the living members or their health. It reports whether time alone may change the
// result, so that it has to be called again.
func (s *Scheduler) UpdateCandidates(living []sharding.Member) (again bool) {
	h := &s.hosts
	candidates := s.findCandidates(living)
	if again = s.gathers(len(candidates)); again {
		candidates = nil
	}
	var replicas []sharding.Member
	if len(candidates) > 0 && s.view.Fleet == nil {
		replicas = s.findReplicaHosts(living)
	}
	if !slices.Equal(replicas, h.replicas) {
		h.replicas, h.ring, s.standbys.all = replicas, nil, true
	}
	again = again || slices.ContainsFunc(living, func(who sharding.Member) bool {
		return s.onProbation(who) && s.grade(who) <= s.grade(h.candidates[0])
	})
	changed := !slices.Equal(candidates, h.candidates)
	if h.candidates = candidates; s.updatePreferred() || changed {
		s.Rescan()
		s.standbys.all, s.returns.next, s.drained.next = true, 0, 0
		s.rebalance.due, s.rebalance.moved = protocol.CauseMembership, nil
		s.allocation.retryNow()
	}
	return again
}

func (s *Scheduler) findCandidates(living []sharding.Member) (out []sharding.Member) {
	least := ^metadata.Healthy
	for _, who := range s.findHosts(living) {
		if grade := s.grade(who); grade < least {
			least, out = grade, append(out[:0], who)
		} else if grade == least {
			out = append(out, who)
		}
	}
	return unlessAll(out, s.onProbation)
}

func (s *Scheduler) findReplicaHosts(living []sharding.Member) []sharding.Member {
	return unlessAll(s.findHosts(living), s.view.Full)
}

// findHosts returns the eligible ones of the living. If only new processes have registered with this leader, the whole
// cluster was down. Then those that are silent hold no lease, and are left out.
func (s *Scheduler) findHosts(living []sharding.Member) (out []sharding.Member) {
	v := s.view
	for _, who := range living {
		if v.NodeOf(who).Eligible() {
			out = append(out, who)
		}
	}
	restarted := false
	for _, slot := range v.Slots() {
		n := v.Node(slot)
		if session := v.Session(n.Member); session.Synced && n.Eligible() {
			if session.Survivor {
				return out
			}
			restarted = true
		}
	}
	return slices.DeleteFunc(out, func(who sharding.Member) bool { return restarted && !v.Session(who).Synced })
}

// grade returns a member's severity. It includes a full or faulty store, of which the leader knows before the
// log does.
func (s *Scheduler) grade(who sharding.Member) (grade metadata.Severity) {
	if !s.group.Off.Candidates {
		grade = s.view.NodeOf(who).Severity
	}
	if s.view.HasReplicas() && s.view.Full(who) {
		grade |= metadata.Unwritable
	}
	return grade
}

// onProbation reports whether a host must not join the present candidates yet. It takes a condition to remove a
// candidate, but a symptom is enough to keep a new one out.
func (s *Scheduler) onProbation(who sharding.Member) bool {
	detector := s.view.Health()
	return s.view.Fleet == nil && len(s.hosts.candidates) > 0 && !s.IsCandidate(who) &&
		(detector.Unproven(who, s.view.Name()) || s.severityOf(detector.Symptoms(who, 0)) != metadata.Healthy)
}

// gathers reports whether the type has to wait for more nodes, although it has found a candidate.
func (s *Scheduler) gathers(candidates int) bool {
	if s.view.Fleet != nil {
		return s.gathersWorkers(candidates)
	}
	h, now, found := &s.hosts, s.view.Now(), candidates > 0
	if !found && len(h.candidates) > 0 {
		h.lostAt = s.view.Cluster().Index()
	}
	if found && len(h.candidates) == 0 {
		if h.gatherUntil == 0 {
			h.gatherUntil = now.Add(gatherFor * s.group.Settle)
		}
		if s.settlesBy(h.gatherUntil.Add(s.group.Settle)) ||
			now < h.gatherUntil && (s.view.Registering() || s.missesHost()) {
			return true
		}
	}
	h.gatherUntil = 0
	return false
}

// settlesBy reports whether a host has registered, and will have settled by some time.
func (s *Scheduler) settlesBy(deadline sharding.Instant) bool {
	now := s.view.Now()
	return s.expectsHost(func(x Session) bool { return x.Synced && now < x.SettleAt && x.SettleAt <= deadline })
}

// missesHost reports whether a host has been silent in this term, or a node has left so lately that it may come back.
func (s *Scheduler) missesHost() bool {
	lostAt := s.hosts.lostAt
	return s.expectsHost(func(x Session) bool { return !x.Synced }) ||
		lostAt > 0 && s.view.Cluster().LeftSince(lostAt-min(lostAt, leftLately))
}

// expectsHost reports whether a member with such a session may become a candidate by itself.
func (s *Scheduler) expectsHost(matches func(Session) bool) bool {
	v := s.view
	return slices.ContainsFunc(v.Slots(), func(slot uint32) bool {
		n := v.Node(slot)
		return matches(v.Session(n.Member)) && v.Alive(n.Member) && v.NodeNamed(n.Member.Node).Slot == slot &&
			n.Eligible()
	})
}

// unlessAll returns a list without its unwanted elements, or the whole list if all are unwanted.
func unlessAll[T any](list []T, unwanted func(T) bool) []T {
	if rest := slices.DeleteFunc(slices.Clone(list), unwanted); len(rest) > 0 {
		return rest
	}
	return list
}
