package membership

import (
	"fmt"
	"slices"
	"strings"

	"github.com/droverhq/drover/internal/cluster/peers"
)

// RuleWarnings names the voters that do not match raft.voters in this node's file, and those that may hold no replica
// if their loss would cost the quorum.
func (v *Voters) RuleWarnings(e VoterSet) (warnings []string) {
	var excluded, empty []string
	for _, r := range v.peers.Registered() {
		if !e.Votes(r.Info.Server) {
			continue
		}
		if !v.selector.Matches(peers.LabelsOf(&r)) {
			excluded = append(excluded, string(r.Member.Node))
		}
		if peers.HoldsNothing(&r) {
			empty = append(empty, string(r.Member.Node))
		}
	}
	excluded, empty = distinct(excluded), distinct(empty)
	if len(excluded) > 0 {
		warnings = append(warnings, fmt.Sprintf("voters that do not match raft.voters = %q: %s; start at least three "+
			"coordinators that match, and give every coordinator the same setting", v.selector,
			strings.Join(excluded, ", ")))
	}
	if len(empty) > 0 && 2*len(empty) >= len(e.Voters) {
		warnings = append(warnings, fmt.Sprintf("nodes that may hold no replica have %d of %d votes (%s), so the "+
			"cluster stops without them: add coordinators that match require, or set raft.voters", len(empty),
			len(e.Voters), strings.Join(empty, ", ")))
	}
	return warnings
}

// distinct sorts names and removes repeats, because two processes of a node may be registered.
func distinct(names []string) []string { return slices.Compact(slices.Sorted(slices.Values(names))) }
