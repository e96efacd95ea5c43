package faultsim

import (
	"slices"

	"github.com/droverhq/drover/internal/cluster/raftaddr"
	"github.com/droverhq/drover/sharding"
)

// Each process has an address of its own, as pods have, and raft's log has that of each server's first one. So servers
// that have been restarted are found by what gossip tells, or not at all.

// raftID is the UUID of a node's raft server.
func raftID(n *node) sharding.Incarnation { return sharding.Incarnation{0xad, byte(n.slot + 1)} }

// hears notes what gossip says of a member that is up.
func (p *process) hears(of *process) {
	word := raftaddr.Word{Member: of.self, Server: raftID(of.node), Address: of.address}
	if !slices.Contains(p.heard, word) {
		p.heard = slices.Insert(p.heard, 0, word)
	}
}

// finds says whether this server reaches another one's process at any of the places where it seeks it.
func (r *raft) finds(to *process) bool {
	last := &r.lookups[to.node.slot]
	if last.to != to || last.heard != len(r.p.heard) {
		*last = lookup{to: to, heard: len(r.p.heard), found: r.lookUp(to)}
	}
	return last.found
}

// lookup is a result of finds. It holds until gossip adds to process.heard.
type lookup struct {
	to    *process
	heard int
	found bool
}

func (r *raft) lookUp(to *process) bool {
	heard := r.p.heard
	if r.w.opts.AskLog {
		heard = nil
	}
	places := raftaddr.Of(raftID(to.node), r.p.self, heard, to.node.logged)
	return slices.ContainsFunc(places, func(at raftaddr.Place) bool { return at.Address == to.address })
}
