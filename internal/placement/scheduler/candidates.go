package scheduler

import (
	"slices"
	"sort"
	"time"

	"github.com/droverhq/drover/internal/placement/metadata"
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
	// expectTimeout is how long after the latest worker an allocation waits for worker.expect.
	expectTimeout = time.Minute
)

// hosts has the nodes that may get replicas, as of the last update. The lists are ordered by member.
type hosts struct {
	view *View

	candidates []sharding.Member // may get shards
	preferred  []sharding.Member // the candidates with the best rank
	replicas   []sharding.Member // may get standbys, which need no working service
	ring       *ring             // of replicas; nil until currentRing builds it

	preferredAt sharding.Instant // when preferred last changed
	lostAt      uint64           // the log index at which the last candidate went; 0 if there never was one
	gatherUntil sharding.Instant // 0 if the type is not gathering
	resized     bool             // see Scheduler.Resized
	gathered    int              // the most workers that have been found while gathering

	widths   map[int]int // caches width, until the candidates or the log change
	widthsAt uint64      // a log index

	spare sharding.Member // the worker that is kept for quarantined shards, or zero
}

// reset takes the candidates without gathering.
func (h *hosts) reset(living []sharding.Member) {
	v := h.view
	*h = hosts{
		view: v, candidates: h.findCandidates(living), replicas: h.findReplicaHosts(living),
		lostAt: v.Cluster().Index(),
	}
	if v.Fleet != nil && !v.AnyOwned() { // worker.expect still applies
		h.candidates = nil
	}
	h.updatePreferred()
}

// hostChanges says what an update has changed.
type hostChanges struct {
	candidates bool // or which of them are preferred
	replicas   bool
	pending    bool // time alone may change more
}

// update follows a change of the living members or their health. keeping says that some shards wait for their previous
// owners, so that a worker type does not gather.
func (h *hosts) update(living []sharding.Member, keeping bool) (changed hostChanges) {
	v, candidates := h.view, h.findCandidates(living)
	gathering := h.gathers(len(candidates), keeping)
	if gathering {
		candidates = nil
	}
	var replicas []sharding.Member
	if len(candidates) > 0 && v.Fleet == nil {
		replicas = h.findReplicaHosts(living)
	}
	if !slices.Equal(replicas, h.replicas) {
		h.replicas, h.ring, changed.replicas = replicas, nil, true
	}
	changed.pending = gathering || slices.ContainsFunc(living, func(who sharding.Member) bool {
		return h.onProbation(who) && v.grade(who) <= v.grade(h.candidates[0])
	})
	same := slices.Equal(candidates, h.candidates)
	h.candidates, h.widths = candidates, nil
	changed.candidates = h.updatePreferred() || !same
	return changed
}

// isCandidate reports whether a member may get shards.
func (h *hosts) isCandidate(who sharding.Member) bool { return containsMember(h.candidates, who) }

// containsMember searches an ordered list.
func containsMember(list []sharding.Member, who sharding.Member) bool {
	i := sort.Search(len(list), func(i int) bool { return !list[i].Less(who) })
	return i < len(list) && list[i] == who
}

func (h *hosts) findCandidates(living []sharding.Member) (out []sharding.Member) {
	least := ^metadata.Healthy
	for _, who := range h.findHosts(living) {
		if grade := h.view.grade(who); grade < least {
			least, out = grade, append(out[:0], who)
		} else if grade == least {
			out = append(out, who)
		}
	}
	return unlessAll(out, func(who sharding.Member) bool { return who == h.spare || h.onProbation(who) })
}

func (h *hosts) findReplicaHosts(living []sharding.Member) []sharding.Member {
	return unlessAll(h.findHosts(living), h.view.Full)
}

// findHosts returns the eligible ones of the living. If only new processes have registered with this leader, the whole
// cluster was down. Then those that are silent hold no lease, and are left out.
func (h *hosts) findHosts(living []sharding.Member) (out []sharding.Member) {
	v := h.view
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

// onProbation reports whether a host must not join the present candidates yet. It takes a condition to remove a
// candidate, but a symptom is enough to keep a new one out.
func (h *hosts) onProbation(who sharding.Member) bool {
	detector := h.view.Health()
	return h.view.kind().probation && len(h.candidates) > 0 && !h.isCandidate(who) &&
		(detector.Unproven(who, h.view.Name()) || h.view.severityOf(detector.Symptoms(who, 0)) != metadata.Healthy)
}

// gathers reports whether the type has to wait for more nodes, although it has found a candidate.
func (h *hosts) gathers(candidates int, keeping bool) bool {
	if h.view.Fleet != nil {
		return h.gathersWorkers(candidates, keeping)
	}
	now, found := h.view.Now(), candidates > 0
	if !found && len(h.candidates) > 0 {
		h.lostAt = h.view.Cluster().Index()
	}
	if found && len(h.candidates) == 0 {
		if h.gatherUntil == 0 {
			h.gatherUntil = now.Add(gatherFor * h.view.config.Settle)
		}
		if h.settlesBy(h.gatherUntil.Add(h.view.config.Settle)) ||
			now < h.gatherUntil && (h.view.Registering() || h.missesHost()) {
			return true
		}
	}
	h.gatherUntil = 0
	return false
}

// settlesBy reports whether a host has registered, and will have settled by some time.
func (h *hosts) settlesBy(deadline sharding.Instant) bool {
	now := h.view.Now()
	return h.expectsHost(func(x Session) bool { return x.Synced && now < x.SettleAt && x.SettleAt <= deadline })
}

// missesHost reports whether a host has been silent in this term, or a node has left so lately that it may come back.
func (h *hosts) missesHost() bool {
	lostAt := h.lostAt
	return h.expectsHost(func(x Session) bool { return !x.Synced }) ||
		lostAt > 0 && h.view.Cluster().LeftSince(lostAt-min(lostAt, leftLately))
}

// expectsHost reports whether a member with such a session may become a candidate by itself.
func (h *hosts) expectsHost(matches func(Session) bool) bool {
	v := h.view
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

// gathersWorkers reports whether a type without owners has to wait for more workers: for worker.expect, or else for a
// moment, since they usually start together.
func (h *hosts) gathersWorkers(candidates int, keeping bool) bool {
	v := h.view
	expect, timeout := int(v.WorkerSettings().Expect), expectTimeout
	if expect == 0 {
		expect, timeout = sharding.MaxShards, v.config.Settle
	}
	first := len(h.candidates) == 0 && !h.resized && !v.AnyOwned() && !keeping
	h.resized = h.resized && candidates == 0 && len(v.Slots()) > 0
	if first && candidates > 0 && candidates < expect {
		if h.gatherUntil == 0 || candidates > h.gathered && v.WorkerSettings().Expect > 0 {
			h.gatherUntil, h.gathered = v.Now().Add(timeout), candidates
		}
		if v.Now() < h.gatherUntil {
			return true
		}
	}
	h.gatherUntil = 0
	return false
}

// anyCapacity reports whether some candidate can take another shard.
func (h *hosts) anyCapacity() bool { return slices.ContainsFunc(h.candidates, h.view.hasCapacity) }
