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
	Left    bool          // its node has ended in order, as by SIGTERM
	Ending  bool          // its node ends, and still votes until it has
	Gone    time.Duration // how long it has not been up
	// CutOff is how long it has been up for gossip, but out of the leader's reach or with a failing disk. After the
	// grace it counts as failed.
	CutOff time.Duration
	// Registered: its node told the coordinator of ID and Address over an authenticated connection. Membership alone
	// is a hint that anybody may give: without it no server enters, and none is noted at another address.
	Registered bool
	Leaving    bool // its node leaves: it is taken in no more, and keeps what seat it has until it is removed
	Ready      bool // has caught up with the log and holds the active modules, so that it may vote

	// These say how well it suits as a voter: see preference.go.
	Excluded     bool // its node does not match raft.voters
	Forbidden    int  // the types that its node hosts, but whose require it does not match
	HoldsNothing bool // those are all that it hosts, and there are some
}

// isAt says that the server is there, by its node's own word.
func (s Server) isAt(address string) bool { return s.Up && s.Registered && s.Address == address }

// isSpare says that a server without a vote may get one.
func (s Server) isSpare() bool { return s.Up && s.Ready && !s.Ending && !s.Leaving }

// yields says that a voter's seat is a spare's, where there is one. Who ended in order yields at once: the next one
// may end as soon as that is done.
func (s Server) yields(grace time.Duration) bool {
	return s.Ending || !s.Up && (s.Left || s.Gone > grace)
}

// seat is a server in raft's configuration.
type seat struct {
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

// Multiples of the grace that a failed voter has. Seats are given up without a successor only once their servers have
// been away for longer than any restart takes, and a server that has no vote is let go of once it has hardly any
// reason to come back; it enters again if it does.
const (
	pairPatience  = 6
	sparePatience = 60
)

// planChange gives the next change of raft's configuration, or noChange. It is called again after each: changes come
// one at a time. leader is this server. grace is how long a voter may be failed before it yields its seat.
//
// The number of voters is odd and at most MaxVoters: the largest that the sound voters and the ready spares fill. On
// the way from one odd number to the next it is even for the length of one change.
//
//   - A voter that yields its seat to a ready spare keeps it until the spare votes, where there is room for both: so
//     no change leaves fewer live votes than before it.
//   - Without a spare a dead voter keeps its seat: a seat less makes the quorum no easier to reach for those who are
//     left. Two seats less do: two that have been dead for long are given up together, down to three voters.
//   - Who leads cannot give its own seat away. It brings the spare in, and the next leader does the rest.
//   - Votes follow raft.voters, the placement rules and the zones: see preference.go.
func planChange(seats []seat, known []Server, leader sharding.Incarnation, grace time.Duration) change {
	known = slices.DeleteFunc(slices.Clone(known), func(s Server) bool { return s.Leaving })
	for i, s := range known {
		if s.CutOff > grace && s.ID != leader {
			known[i].Up, known[i].Gone = false, s.CutOff
		}
	}
	seats = sorted(seats)
	if c := planAddress(seats, known, leader); c.Op != noChange {
		return c
	}
	byID := byServer(known)
	patience := grace
	if slices.ContainsFunc(seats, func(s seat) bool { return s.Voter && byID[s.ID].Ending }) {
		grace = 0 // the next loss is certain: no other is worth waiting for
	}
	var spares, yielding, followers []Server
	var stray sharding.Incarnation
	voters, up, leaderEnds := 0, 0, false
	for _, s := range seats {
		k, isKnown := byID[s.ID]
		switch {
		case !s.Voter && k.isSpare():
			k.Address = s.Address
			spares = append(spares, k)
		case !s.Voter:
			// One that still runs stays, because only a new entry can show that its log works again.
			if isKnown && !k.Up && k.CutOff == 0 && k.Gone > sparePatience*patience && stray.IsZero() {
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
	// The dead go before those that still vote, and who has been dead for longest first.
	slices.SortStableFunc(yielding, func(a, b Server) int {
		switch {
		case a.Up && !b.Up:
			return 1
		case !a.Up && b.Up:
			return -1
		}
		return cmp.Compare(b.Gone, a.Gone)
	})
	set := knownVoters(seats, byID, func(s Server) bool { return s.yields(grace) })
	matching := set.matching() + voterSet(spares).matching()
	if matching >= minVoters {
		spares = slices.DeleteFunc(spares, isExcluded)
	}
	sound := voters - len(yielding)
	if leaderEnds {
		sound--
	}
	target := VotersFor(sound + len(spares))
	mistyped := voterSet(known).matching() == 0 // not even a server that is down matches
	if !mistyped && slices.ContainsFunc(slices.Concat(set, spares), isExcluded) {
		target = min(target, VotersFor(max(matching, minVoters)))
	}
	promote := func(s Server) change { return change{addVoter, s.ID, s.Address} }
	hasExcluded := allRegistered(followers) && slices.ContainsFunc(followers, isExcluded)
	settled := sound == voters && up == voters && len(followers) > 0
	odd, quorum := voters%2 == 1, 2*up > voters
	pair := odd && voters > 3 && len(yielding) > 1 && !yielding[1].Up && yielding[1].Gone > pairPatience*patience
	switch {
	case sound < voters && len(spares) > 0 && odd && voters < MaxVoters && quorum:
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

// byServer finds a server. Of several nodes that claim to run it one that has registered counts.
func byServer(known []Server) map[sharding.Incarnation]Server {
	byID := make(map[sharding.Incarnation]Server, len(known))
	for _, s := range known {
		if !byID[s.ID].Registered {
			byID[s.ID] = s
		}
	}
	return byID
}

func sorted(seats []seat) []seat {
	out := slices.Clone(seats)
	slices.SortFunc(out, func(a, b seat) int { return slices.Compare(a.ID[:], b.ID[:]) })
	return out
}
