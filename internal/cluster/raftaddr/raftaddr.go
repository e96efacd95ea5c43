// Package raftaddr says at which addresses a raft server may be reached.
//
// Raft's log has an address for each server, and only a leader can change it. Servers that all come back at other
// addresses would never find one another by the log, and so never have a leader. So a server is sought by its UUID:
// where the members that name it say that they are, and then at the log's address. Package internal/cluster/control
// dials these addresses, and package faultsim restarts servers at other addresses with the very same rule.
package raftaddr

import (
	"slices"

	"github.com/droverhq/drover/sharding"
)

// Word is what is known of a member: the raft server that it runs, and where.
type Word struct {
	Member  sharding.Member
	Server  sharding.Incarnation
	Address string // empty: not known
}

// Place is where a server may be.
type Place struct {
	Member  sharding.Member // who has to answer; zero: whoever is there, as by the log
	Address string
}

// Of lists where a server may be, the likeliest first. self is the member that asks. Of the words the first ones count
// more. logged is the address in raft's log; empty: none that can be dialled.
func Of(server sharding.Incarnation, self sharding.Member, words []Word, logged string) (places []Place) {
	for _, w := range words {
		p := Place{Member: w.Member, Address: w.Address}
		if w.Server != server || w.Address == "" || w.Address == logged || w.Member == self ||
			slices.Contains(places, p) {
			continue
		}
		places = append(places, p)
	}
	if logged != "" {
		places = append(places, Place{Address: logged})
	}
	return places
}
