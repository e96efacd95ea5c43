package consensus

import (
	"cmp"
	"slices"

	"github.com/droverhq/drover/sharding"
)

// Votes go to the zone that has the fewest, and are taken from the one that has the most. Servers without a zone count
// as one zone.
//
// A vote moves only between zones that differ by two or more. Each move thus makes the spread strictly more even, and
// the moves end. The spare is promoted first: the even number of voters in between survives as many failures as
// before, and the loss of the same zones. Any leader then returns to an odd number, so a move needs no state.

// zoneVotes is the number of voters in each zone.
type zoneVotes map[string]int

// countVotes counts the known voters, except those that are about to lose their vote.
func countVotes(seats []seat, known map[sharding.Incarnation]Server, leaves func(Server) bool) zoneVotes {
	votes := zoneVotes{}
	for _, s := range seats {
		if k, isKnown := known[s.ID]; s.Voter && isKnown && !leaves(k) {
			votes[k.Zone]++
		}
	}
	return votes
}

// sort puts the servers of zones with few votes first.
func (v zoneVotes) sort(servers []Server) {
	slices.SortStableFunc(servers, func(a, b Server) int { return cmp.Compare(v[a.Zone], v[b.Zone]) })
}

// improvedBy reports whether one of the followers should pass its vote to a spare. Only registered zones count.
func (v zoneVotes) improvedBy(spare Server, followers []Server) bool {
	return spare.Registered && !slices.ContainsFunc(followers, func(s Server) bool { return !s.Registered }) &&
		slices.ContainsFunc(followers, func(s Server) bool { return v[s.Zone] >= v[spare.Zone]+2 })
}
