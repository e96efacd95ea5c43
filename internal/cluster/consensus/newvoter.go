package consensus

import (
	"slices"

	"github.com/hashicorp/raft"
)

// A voter that was down during a change of voters does not know the new ones. If the leader then fails, a new voter may
// need its vote, and only a leader could update its configuration. The Raft protocol therefore decides a vote by term
// and log alone (Ongaro's dissertation, section 4.1). The library also requires that the candidate votes in the local
// configuration (hashicorp/raft#526), which can leave a healthy majority without a leader for good.
//
// It uses a request's ID only for that check, and stores a vote under the candidate's address, which is unique. So each
// request gets the ID of a known voter. A removed server still disturbs nobody, because its old log loses the pre-vote,
// which changes no term.

// admitCandidate makes a request for a vote or a pre-vote pass the library's check of the configuration.
func admitCandidate(rpc raft.RPC, r *raft.Raft) {
	var header *raft.RPCHeader
	switch q := rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		header = &q.RPCHeader
	case *raft.RequestPreVoteRequest:
		header = &q.RPCHeader
	default:
		return
	}
	servers := r.GetConfiguration().Configuration().Servers
	if i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.Suffrage == raft.Voter }); i >= 0 {
		header.ID = []byte(servers[i].ID)
	}
}
