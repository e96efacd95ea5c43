package consensus

import (
	"slices"
	"strings"

	"github.com/hashicorp/raft"
)

// A voter that was down during a change of voters does not know the new ones. If the leader then fails, a new voter may
// need its vote, and only a leader could update its configuration. The Raft protocol therefore decides a vote by term
// and log alone (Ongaro's dissertation, section 4.1). The library also requires that the candidate votes in the local
// configuration (hashicorp/raft#526), which can leave a healthy majority without a leader for good.
//
// It uses a request's ID only for that check, and stores a vote under the candidate's address. So a request gets the ID
// of a known voter, if its address is unique (see LocalAddr). A removed server disturbs nobody, because its old log
// loses the pre-vote, which changes no term. A leadership transfer has no pre-vote, so its requests keep their ID.

// admitCandidate makes a request for a vote or a pre-vote pass the library's check of the configuration.
func admitCandidate(rpc raft.RPC, r *raft.Raft) {
	var header *raft.RPCHeader
	switch q := rpc.Command.(type) {
	case *raft.RequestVoteRequest:
		if !q.LeadershipTransfer {
			header = &q.RPCHeader
		}
	case *raft.RequestPreVoteRequest:
		header = &q.RPCHeader
	}
	if header == nil || !strings.HasPrefix(string(header.Addr), string(at(raft.ServerID(header.ID), ""))) {
		return
	}
	servers := r.GetConfiguration().Configuration().Servers
	if i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.Suffrage == raft.Voter }); i >= 0 {
		header.ID = []byte(servers[i].ID)
	}
}
