package consensus

import (
	"cmp"
	"slices"
	"time"

	"github.com/droverhq/drover/sharding"
)

// MaxVoters bounds the voters. There is one more while a vote moves to another server.
const MaxVoters = 5

// VotersFor returns how many of so many healthy servers vote: the largest odd number up to MaxVoters.
func VotersFor(servers int) int {
	n := min(servers, MaxVoters)
	return n - 1 + n%2
}

// Server is a coordinator-capable node as membership knows it.
type Server struct {
	ID      sharding.Incarnation // the raft server's UUID
	Address string               // of its transport
	Zone    string
	Up      bool
	Left    bool          // its node has stopped gracefully, as on SIGTERM
	Ending  bool          // its node is stopping, and votes until it has stopped
	Gone    time.Duration // how long it has not been up
	// CutOff is how long it has been up for gossip, but out of the leader's reach or with a failing disk. After the
	// grace it counts as failed.
	CutOff time.Duration
	// Registered is true if its node has reported ID and Address to the coordinator over an authenticated connection.
	// Membership alone is a hint that anybody may give: without registration, no server is added or changes its
	// address.
	Registered bool
	Leaving    bool // its node is leaving: it is not added again, and keeps its role until it is removed
	Ready      bool // has caught up with the log and holds the active modules, so that it may vote

	// These determine how suitable it is as a voter: see preference.go.
	Excluded     bool // its node does not match raft.voters
	Forbidden    int  // the types that its node hosts, but whose require it does not match
	HoldsNothing bool // those are all that it hosts, and there are some
}

// isAt reports whether the server is up, and its node has registered that address.
func (s Server) isAt(address string) bool { return s.Up && s.Registered && s.Address == address }

// isSpare reports whether a non-voter may be promoted.
func (s Server) isSpare() bool { return s.Up && s.Ready && !s.Ending && !s.Leaving }

// yields reports whether a spare should replace this voter. One that stops gracefully yields at once, because the next
// node may stop right after it.
func (s Server) yields(grace time.Duration) bool {
	return s.Ending || !s.Up && (s.Left || s.Gone > grace)
}

// raftServer is a server in raft's configuration.
type raftServer struct {
	ID      sharding.Incarnation
	Address string
	Voter   bool
}

// change is one membership change of raft.
type change struct {
	Op      changeOp
	ID      sharding.Incarnation
	Address string
}

type changeOp uint8

const (
	noChange changeOp = iota
	addNonvoter
	addVoter
	demoteVoter
	removeServer
)

// String names the change for logs.
func (o changeOp) String() string {
	return [...]string{"none", "add as non-voter", "make a voter", "make a non-voter", "remove"}[o]
}

// Multiples of Config.VoterGrace. Two voters are demoted without replacements only once they have been down for longer
// than any restart takes. A non-voter is removed once it is unlikely to return, and is added again if it does.
const (
	pairGraceFactor  = 6
	spareGraceFactor = 60
)

// planChange returns the next change of raft's configuration, or noChange. Changes are made one at a time, so it is
// called again after each. leader is this server. grace is how long a voter may be down before it yields.
//
// The number of voters is the largest odd number up to MaxVoters that the healthy voters and the ready spares can
// fill. It is even only between two changes.
//
//   - A voter that yields keeps its vote until the spare has one, if MaxVoters allows both. So no change reduces the
//     number of live voters.
//   - Without a spare, a dead voter keeps its vote, because one voter fewer does not lower the quorum. Two fewer do, so
//     two that have long been dead are demoted together, down to three voters.
//   - The leader does not demote itself. It promotes the spare, and the next leader does the rest.
//   - Votes follow raft.voters, the placement rules and the zones: see preference.go.
func planChange(servers []raftServer, known []Server, leader sharding.Incarnation, grace time.Duration) change {
	known = slices.DeleteFunc(slices.Clone(known), func(s Server) bool { return s.Leaving })
	for i, s := range known {
		if s.CutOff > grace && s.ID != leader {
			known[i].Up, known[i].Gone = false, s.CutOff
		}
	}
	servers = sorted(servers)
	if c := planAddress(servers, known, leader); c.Op != noChange {
		return c
	}
	byID := byServer(known)
	fullGrace := grace
	if slices.ContainsFunc(servers, func(s raftServer) bool { return s.Voter && byID[s.ID].Ending }) {
		grace = 0 // the next loss is certain: no other is worth waiting for
	}
	var spares, yielding, followers []Server
	var stray sharding.Incarnation
	voters, up, leaderEnds := 0, 0, false
	for _, s := range servers {
		k, isKnown := byID[s.ID]
		switch {
		case !s.Voter && k.isSpare():
			k.Address = s.Address
			spares = append(spares, k)
		case !s.Voter:
			// One that still runs stays, because only a new entry can show that its log works again.
			if isKnown && !k.Up && k.CutOff == 0 && k.Gone > spareGraceFactor*fullGrace && stray.IsZero() {
				stray = s.ID
			}
			continue
		case s.ID == leader:
			leaderEnds = k.Ending
		case isKnown && k.yields(grace):
			yielding = append(yielding, k)
		default:
			k.ID = s.ID
			followers = append(followers, k)
		}
		if s.Voter {
			voters++
			if s.ID == leader || k.Up {
				up++
			}
		}
	}
	// Dead voters are demoted before those that still vote, and the longest dead first.
	slices.SortStableFunc(yielding, func(a, b Server) int {
		switch {
		case a.Up && !b.Up:
			return 1
		case !a.Up && b.Up:
			return -1
		}
		return cmp.Compare(b.Gone, a.Gone)
	})
	set := knownVoters(servers, byID, func(s Server) bool { return s.yields(grace) })
	matching := set.matching() + voterSet(spares).matching()
	if matching >= minVoters {
		spares = slices.DeleteFunc(spares, isExcluded)
	}
	healthy := voters - len(yielding)
	if leaderEnds {
		healthy--
	}
	target := VotersFor(healthy + len(spares))
	mistyped := voterSet(known).matching() == 0 // not even a server that is down matches
	if !mistyped && slices.ContainsFunc(slices.Concat(set, spares), isExcluded) {
		target = min(target, VotersFor(max(matching, minVoters)))
	}
	promote := func(s Server) change { return change{addVoter, s.ID, s.Address} }
	hasExcluded := allRegistered(followers) && slices.ContainsFunc(followers, isExcluded)
	settled := healthy == voters && up == voters && len(followers) > 0
	odd, quorum := voters%2 == 1, 2*up > voters
	pair := odd && voters > 3 && len(yielding) > 1 && !yielding[1].Up && yielding[1].Gone > pairGraceFactor*fullGrace
	switch {
	case healthy < voters && len(spares) > 0 && odd && voters < MaxVoters && quorum:
		return promote(set.bestSpare(spares, target))
	case len(yielding) > 0 && quorum && (len(spares) > 0 || !odd || pair):
		return change{Op: demoteVoter, ID: yielding[0].ID}
	case voters < target && len(spares) > 0:
		return promote(set.bestSpare(spares, target))
	case voters > target && settled && (!odd || hasExcluded):
		return change{Op: demoteVoter, ID: set.worstFollower(followers, target).ID}
	}
	if spare, found := set.betterSpare(spares, followers, voters); found && odd && settled {
		return promote(spare)
	}
	if !stray.IsZero() {
		return change{Op: removeServer, ID: stray}
	}
	return change{}
}

// byServer indexes servers by ID. If several nodes claim one ID, it prefers one that has registered.
func byServer(known []Server) map[sharding.Incarnation]Server {
	byID := make(map[sharding.Incarnation]Server, len(known))
	for _, s := range known {
		if !byID[s.ID].Registered {
			byID[s.ID] = s
		}
	}
	return byID
}

func sorted(servers []raftServer) []raftServer {
	out := slices.Clone(servers)
	slices.SortFunc(out, func(a, b raftServer) int { return slices.Compare(a.ID[:], b.ID[:]) })
	return out
}
