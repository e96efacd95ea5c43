package consensus

import (
	"slices"

	"github.com/droverhq/drover/sharding"
)

// Which servers vote is decided by the cost of the set of voters. A vote moves only if that lowers the cost, so the
// moves end. The spare is promoted first: the even number of voters in between survives as many failures as before.
// Any leader then returns to an odd number by the cheapest demotion, so a move needs no state.
//
// Only raft.voters changes how many servers vote. One that it excludes votes only while fewer than minVoters match, so
// that a mistyped selector or a lost tag cannot leave the cluster with a single voter. A selector that matches no
// server at all changes nothing.

// minVoters is the least number of voters that survives a failure.
const minVoters = 3

// cost describes a set of voters. Lower is better, and an earlier element outweighs all later ones:
//
//  0. the voters that raft.voters excludes;
//  1. the votes beyond a minority on nodes that may hold no replica, such as spot nodes;
//  2. the votes beyond a minority in each zone, so that the next element never makes a zone a single point of failure;
//  3. the types that require forbids on the voters' nodes;
//  4. the squares of the votes by zone, which are least if they are spread evenly.
type cost [5]int

func (c cost) less(other cost) bool { return slices.Compare(c[:], other[:]) < 0 }

// voterSet is some voters, with what is known of them.
type voterSet []Server

// knownVoters returns the known voters, except those that are about to lose their vote.
func knownVoters(servers []raftServer, known map[sharding.Incarnation]Server, leaves func(Server) bool) (set voterSet) {
	for _, s := range servers {
		if k, isKnown := known[s.ID]; s.Voter && isKnown && !leaves(k) {
			set = append(set, k)
		}
	}
	return set
}

func (v voterSet) with(s Server) voterSet { return append(slices.Clip(v), s) }

func (v voterSet) without(s Server) voterSet {
	return slices.DeleteFunc(slices.Clone(v), func(other Server) bool { return other.ID == s.ID })
}

// matching counts the servers that raft.voters does not exclude.
func (v voterSet) matching() (n int) {
	for _, s := range v {
		if !s.Excluded {
			n++
		}
	}
	return n
}

// cost returns that of the set in a cluster that is to have so many voters.
func (v voterSet) cost(voters int) cost {
	var empty, forbidden, beyond, squares int
	for _, s := range v {
		forbidden += s.Forbidden
		if s.HoldsNothing {
			empty++
		}
	}
	for _, votes := range v.byZone() { // unordered: sums
		beyond, squares = beyond+max(votes-voters/2, 0), squares+votes*votes
	}
	return cost{len(v) - v.matching(), max(empty-voters/2, 0), beyond, forbidden, squares}
}

// bestSpare returns the first of some spares whose promotion costs least.
func (v voterSet) bestSpare(spares []Server, voters int) Server {
	best := spares[0]
	for _, s := range spares[1:] {
		if v.with(s).cost(voters).less(v.with(best).cost(voters)) {
			best = s
		}
	}
	return best
}

// worstFollower returns the last of some followers whose demotion leaves the least cost.
func (v voterSet) worstFollower(followers []Server, voters int) Server {
	worst := followers[0]
	for _, s := range followers[1:] {
		if !v.without(worst).cost(voters).less(v.without(s).cost(voters)) {
			worst = s
		}
	}
	return worst
}

// betterSpare returns the spare that lowers the cost most by taking a follower's vote, and whether there is one. Only
// registered labels count.
func (v voterSet) betterSpare(spares, followers []Server, voters int) (best Server, found bool) {
	if !allRegistered(followers) {
		return best, false
	}
	least := v.cost(voters)
	for _, spare := range spares {
		for _, follower := range followers {
			if c := v.without(follower).with(spare).cost(voters); spare.Registered && c.less(least) {
				best, found, least = spare, true, c
			}
		}
	}
	return best, found
}

func allRegistered(servers []Server) bool {
	return !slices.ContainsFunc(servers, func(s Server) bool { return !s.Registered })
}

func isExcluded(s Server) bool { return s.Excluded }

// planSuccessors returns the voters to which a leader should hand over, because raft.voters excludes it and its
// successor would take its vote away. It returns nil if the leader should stay.
func planSuccessors(servers []raftServer, known []Server, leader sharding.Incarnation) (successors []raftServer) {
	byID := byServer(known)
	if self := byID[leader]; !self.Excluded || !self.Registered {
		return nil
	}
	replaceable := false
	for _, s := range sorted(servers) {
		k := byID[s.ID]
		healthy := k.Up && k.Registered && k.CutOff == 0 && !k.Ending && !k.Leaving
		switch {
		case s.Voter && !healthy:
			return nil
		case k.Excluded || !healthy:
		case s.Voter:
			successors = append(successors, s)
		case k.isSpare():
			replaceable = true
		}
	}
	if !replaceable && len(successors) < minVoters {
		return nil
	}
	return successors
}
