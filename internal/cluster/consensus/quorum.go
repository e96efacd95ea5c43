package consensus

import (
	"fmt"
	"slices"

	"github.com/droverhq/drover/sharding"
)

// QuorumError refuses a change of the voters. raft uses the new voters as soon as they are in the leader's log, so
// without a live majority of them the change could be neither committed nor undone.
type QuorumError struct {
	Server sharding.Incarnation   // that was to be changed
	Op     string                 // what was to be done to it
	Voters int                    // that would be left
	Silent []sharding.Incarnation // of those, who do not answer
}

// Error says how many voters would answer.
func (e *QuorumError) Error() string {
	if e.Voters == 0 {
		return fmt.Sprintf("raft server %s is the only voter, and no other server is ready to vote", e.Server)
	}
	return fmt.Sprintf("%s raft server %s: only %d of the %d voters that would be left answer: "+
		"no quorum", e.Op, e.Server, e.Voters-len(e.Silent), e.Voters)
}

// votersAfter returns the voters that the configuration has after a change.
func votersAfter(servers []raftServer, c change) (out []sharding.Incarnation) {
	for _, s := range servers {
		if s.Voter && (s.ID != c.ID || c.Op != demoteVoter && c.Op != removeServer) {
			out = append(out, s.ID)
		}
	}
	if c.Op == addVoter && !slices.Contains(out, c.ID) {
		out = append(out, c.ID)
	}
	return out
}

// checkQuorum refuses a change unless a majority of the voters is live, both before and after it. live is the leader's
// view, and includes the leader.
func checkQuorum(servers []raftServer, live map[sharding.Incarnation]bool, c change) error {
	for _, voters := range [][]sharding.Incarnation{votersAfter(servers, c), votersAfter(servers, change{})} {
		silent := slices.DeleteFunc(slices.Clone(voters), func(id sharding.Incarnation) bool { return live[id] })
		if 2*(len(voters)-len(silent)) <= len(voters) {
			return &QuorumError{Server: c.ID, Op: c.Op.String(), Voters: len(voters), Silent: silent}
		}
	}
	return nil
}

// planRemoval returns the next change that removes a server, or noChange once it is removed. If the server is a live
// voter and the number of voters is odd and below MaxVoters, a ready spare is promoted first, so that the cluster
// tolerates as many failures as before. The error is a QuorumError.
func planRemoval(servers []raftServer, known []Server, id sharding.Incarnation, live map[sharding.Incarnation]bool,
) (change, error) {
	at := slices.IndexFunc(servers, func(s raftServer) bool { return s.ID == id })
	if at < 0 {
		return change{}, nil
	}
	c := change{Op: removeServer, ID: id}
	voters := len(votersAfter(servers, change{}))
	if servers[at].Voter && live[id] && voters%2 == 1 && voters < MaxVoters {
		byID := byServer(known)
		var spares []Server
		for _, s := range sorted(servers) {
			isReady := func(k Server) bool { return k.ID == s.ID && k.Registered && k.isSpare() }
			if !s.Voter && s.ID != id && live[s.ID] && slices.ContainsFunc(known, isReady) {
				spare := byID[s.ID]
				spare.Address = s.Address
				spares = append(spares, spare)
			}
		}
		if len(spares) > 0 {
			spare := knownVoters(servers, byID, func(s Server) bool { return s.ID == id }).bestSpare(spares, voters)
			c = change{addVoter, spare.ID, spare.Address}
		}
	}
	return c, checkQuorum(servers, live, c)
}
