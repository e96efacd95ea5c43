package consensus

import (
	"slices"
	"strings"

	"github.com/droverhq/drover/sharding"
)

// Raft's configuration has an address for each server. It is no more than where a server was last noted: connections
// go by the server's UUID, see StreamLayer. The leader keeps the addresses up to date all the same, for nodes that
// know of no better one yet.
//
// Raft allows no address twice. A server may move to the former address of another, as when two exchange theirs. The
// other's address is then first replaced by a placeholder. That server stays in the configuration, and keeps its vote.

const nowhere = "moved:"

func nowhereOf(id sharding.Incarnation) string { return nowhere + id.String() }

// IsNowhere reports whether an address in raft's configuration is a placeholder: the server has moved, and its new
// address is not known yet.
func IsNowhere(address string) bool { return strings.HasPrefix(address, nowhere) }

// planAddress returns the next change that adds a server or updates an address. servers must be sorted. Only an
// address that a node has registered counts. If two nodes claim one server, one has a copy of the other's data_dir, or
// lies, and nothing is changed for either.
func planAddress(servers []raftServer, known []Server, leader sharding.Incarnation) change {
	claims := map[sharding.Incarnation]int{}
	for _, k := range known {
		if k.Up && k.Registered {
			claims[k.ID]++
		}
	}
	byID := byServer(known)
	known = slices.Clone(known)
	slices.SortFunc(known, func(a, b Server) int { return slices.Compare(a.ID[:], b.ID[:]) })
	for _, k := range known {
		if !k.Up || !k.Registered || k.Address == "" || claims[k.ID] > 1 {
			continue
		}
		own := slices.IndexFunc(servers, func(s raftServer) bool { return s.ID == k.ID })
		if own >= 0 && servers[own].Address == k.Address || own < 0 && k.Ending {
			continue
		}
		to := change{addNonvoter, k.ID, k.Address}
		if at := slices.IndexFunc(servers, func(s raftServer) bool { return s.Address == k.Address }); at >= 0 {
			there := servers[at]
			if byID[there.ID].isAt(k.Address) || there.ID == leader && !byID[leader].Registered {
				continue // both advertise one address, so the configured server keeps it
			}
			own, to = at, change{addNonvoter, there.ID, nowhereOf(there.ID)}
		}
		if own >= 0 && servers[own].Voter {
			to.Op = addVoter // changes its address alone
		}
		return to
	}
	return change{}
}
