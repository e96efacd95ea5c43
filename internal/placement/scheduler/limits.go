package scheduler

import (
	"cmp"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/protocol/decision"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// A hard limit comes with the rules of require.go, and is checked in the same places (I42). Unlike a rule, it depends
// on the other shards. So the leader counts what the log has given to each node, and what entries on their way will
// give it. The owners of one entry are checked in order, and each counts against the next.
//
// The figures are those of the policy's last call, so a decision is checked against what it has seen.

const (
	// figuresLast is how long the figures of a call are used before they are read again.
	figuresLast = time.Second
	// firstFigures is how long a new leader waits for the figures of a node's shards. The few that it has
	// from its predecessor would give a misleading mean.
	firstFigures = 5 * time.Second
	// oversizedWait is how long a shard waits whose figure exceeds the limit of every node.
	oversizedWait = 10 * time.Minute
)

// usage is what the nodes hold of the hard limits.
type usage struct {
	input      *pluginapi.Snapshot // for which the terms were evaluated
	load       pluginapi.ShardLoads
	loadAt     sharding.Instant
	awaitUntil sharding.Instant  // the end of firstFigures; 0 if no shard had an owner when the term began
	proposed   []*protocol.Entry // on their way into the log
	counted    *decision.Limits  // of the above, and the log; nil after any change
}

// Expect counts the owners that an entry chooses, or may fail over to, until done is called.
func (r *Rules) Expect(e *protocol.Entry) (done func()) {
	u := &r.usage
	u.proposed, u.counted = append(u.proposed, e), nil
	return func() {
		u.proposed, u.counted = slices.DeleteFunc(u.proposed, func(p *protocol.Entry) bool { return p == e }), nil
	}
}

func (r *Rules) hasLimits() bool {
	return len(r.terms.Limits) > 0 && r.hasAny() && !r.view.config.OffRules.HardLimit
}

// nodeOf returns the index of a member in the terms, or NoTarget.
func (r *Rules) nodeOf(who sharding.Member) int { return r.usage.input.NodeIndex(string(who.Node)) }

// limits returns the present count. It needs hasLimits.
func (r *Rules) limits() *decision.Limits {
	u, v := &r.usage, r.view
	if v.Now() >= u.loadAt.Add(figuresLast) {
		in, _ := v.Input(nil, func(uint32) bool { return false })
		u.load, u.loadAt, u.counted = in.Load, v.Now(), nil
	}
	if u.counted != nil {
		return u.counted
	}
	v.Charge(int(r.shards), CostOfInput/4)
	nodes := slices.Repeat([]int{pluginapi.NoTarget}, v.Cluster().NumSlots())
	for _, slot := range v.Slots() {
		nodes[slot] = r.nodeOf(v.Cluster().MemberAt(slot))
	}
	in := &pluginapi.Snapshot{Owners: make([]uint32, r.shards), Load: u.load}
	for i, slot := range v.Owners() {
		in.Owners[i] = uint32(nodes[slot]) // NoTarget becomes NoOwner
		if target := v.Target(uint32(i)); target != 0 {
			in.Busy = append(in.Busy, pluginapi.Busy{Shard: uint32(i), Target: nodes[target]})
		}
	}
	u.counted = decision.HardLimits(r.terms.Limits, in)
	for _, e := range u.proposed {
		for k := 0; e.PlanMoves != nil && k < len(e.PlanMoves.Moves); k++ {
			r.count(uint32(e.PlanMoves.Moves[k].Shard), e.PlanMoves.Moves[k].Target)
		}
		for k := 0; e.AssignHomes != nil && k < len(e.AssignHomes.Homes); k++ {
			r.count(uint32(e.AssignHomes.Homes[k].Shard), e.AssignHomes.Homes[k].Owner)
		}
	}
	r.countFailovers()
	return u.counted
}

// count adds a shard that is about to be proposed for a member, until the next change.
func (r *Rules) count(i uint32, who sharding.Member) {
	if r.hasLimits() && i < r.shards {
		r.limits().Add(i, r.nodeOf(who))
	}
}

// Exceeded names the hard limit over which a shard would take a member, or returns "".
func (r *Rules) Exceeded(i uint32, who sharding.Member) string {
	if !r.hasLimits() || r.view.Cluster().MemberAt(r.view.Target(i)) == who {
		return ""
	}
	return r.limits().Exceeded(i, r.nodeOf(who))
}

// awaitsFigures reports whether this leader is too new to check a hard limit on a member.
func (r *Rules) awaitsFigures(who sharding.Member) bool {
	return r.hasLimits() && r.view.Now() < r.usage.awaitUntil && r.limits().LacksFigures(r.nodeOf(who))
}

// fits reports whether a shard may be given to a node of a call.
func (r *Rules) fits(c *Call, i uint32, node int) bool {
	if r.hasLimits() && c.Input == r.usage.input { // this spares the search for the node
		return r.limits().Exceeded(i, node) == "" && !r.forbids(i, c.members[node])
	}
	return r.Exceeded(i, c.members[node]) == "" && !r.forbids(i, c.members[node])
}

// waitsForRoom names the limit for which a shard waits if none of some members can take it, or else returns "".
func (r *Rules) waitsForRoom(i uint32, members []sharding.Member) string {
	var limit string
	for k := 0; k < len(members) && r.hasLimits(); k++ {
		if who := members[k]; !r.forbids(i, who) && r.view.hasCapacity(who) {
			exceeded := r.Exceeded(i, who)
			if exceeded == "" {
				return ""
			}
			limit = cmp.Or(limit,
				"it waits for room on a "+r.view.ownerNoun()+", under the policy's hard "+exceeded)
		}
	}
	if limit != "" && r.isOversized(i) {
		limit += ", which its last figure exceeds on every permitted " + r.view.ownerNoun()
	}
	return limit
}

// isOversized reports whether there are permitted members, and a shard alone exceeds a limit on each.
func (r *Rules) isOversized(i uint32) (oversized bool) {
	for _, who := range r.view.Living() {
		if n := r.nodeOf(who); n != pluginapi.NoTarget && !r.forbids(i, who) {
			if r.limits().FitsAlone(i, n) {
				return false
			}
			oversized = true
		}
	}
	return oversized
}

// retryOversized forgets the metrics of a waiting shard that would not even fit an empty node. Only an owner can
// correct them, so one spike would otherwise keep it down for good.
func (s *Scheduler) retryOversized(i uint32, p *pendingAllocation) {
	switch now := s.view.Now(); {
	case !s.rules.hasLimits() || !s.rules.isOversized(i):
		p.forgetAt = 0
	case p.forgetAt == 0:
		p.forgetAt = now.Add(oversizedWait)
	case now >= p.forgetAt:
		s.view.ForgetMetrics(i)
		if s.view.Fleet != nil {
			s.view.Fleet.ForgetLoad(i)
		}
	}
}

// withinLimits returns the admitted moves that also fit together.
func (s *Scheduler) withinLimits(intents []Intent) []Intent {
	if !s.rules.hasLimits() {
		return intents
	}
	return slices.DeleteFunc(slices.Clone(intents), func(in Intent) bool {
		why := s.view.breaksRequire(&in)
		if why == "" {
			s.rules.count(in.Shard, in.Target)
			return false
		}
		s.refusals.record(&in, refusal{reason: why})
		s.drainer.retryAt = s.view.nextInterval()
		return true
	})
}

// makeFit changes the owners of a fallback that lack room. Each such shard gets the next candidate that has, or none.
func (r *Rules) makeFit(c *Call, nodes []int) {
	if !r.hasLimits() {
		return
	}
	candidates := c.Input.Candidates
	for k, i := range c.Shards {
		first := max(slices.Index(candidates, nodes[k]), 0)
		nodes[k] = pluginapi.NoTarget
		for j := range candidates {
			if n := candidates[(first+j)%len(candidates)]; r.fits(c, i, n) && r.Knows(i, c.members[n]) {
				nodes[k] = n
				r.count(i, c.members[n])
				break
			}
		}
	}
	r.usage.counted = nil
}

// hidden returns the living members that a call does not offer, if one of them could have room that its candidates
// lack.
func (r *Rules) hidden(c *Call) []sharding.Member {
	if !r.hasLimits() {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(r.view.Living()), func(who sharding.Member) bool {
		_, offered := slices.BinarySearch(c.Input.Candidates, c.Input.NodeIndex(string(who.Node)))
		return offered || !r.view.NodeOf(who).Eligible() || !r.view.hasCapacity(who)
	})
}

// impliesLimits reports whether each hard limit of other terms has one here that is as strict.
func (t *Terms) impliesLimits(other *Terms, in *pluginapi.Snapshot) bool {
	return !slices.ContainsFunc(other.Limits, func(theirs pluginapi.Term) bool {
		return theirs.Hard && !slices.ContainsFunc(t.Limits, func(own pluginapi.Term) bool {
			strict := own.Hard && own.Of == theirs.Of
			for n := range in.Nodes {
				strict = strict && own.Nodes[n] <= theirs.Nodes[n]
			}
			for i := range uint32(len(in.Owners)) {
				strict = strict && (own.Selects(i) || !theirs.Selects(i))
			}
			return strict
		})
	})
}
