package metadata

import (
	"fmt"
	"strings"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The active version says what may be written: internal/protocol has the rule. A leader activates the next one by an
// entry, and only once every registered member has said that it reads it, and every server in raft's configuration is
// run by such a member. The entry is judged again when it is applied. From then on a member that does not read the
// version cannot register, and a server that does not read it exits at the first entry that it can't read.

// Behind is who keeps a version from being activated.
type Behind struct {
	Node   sharding.NodeID      // empty: nobody knows which node ran Server
	Server sharding.Incarnation // set: it is in raft's configuration, and no registered member runs it
	Reads  uint8                // the newest version that the node reads; 0: it is not there to say so
}

// String names it, says what is the matter, and what to do.
func (b Behind) String() string {
	switch {
	case b.Node == "":
		return fmt.Sprintf("the raft server %s, which no node runs (start another coordinator: it takes the vote)",
			b.Server)
	case b.Reads == 0:
		return fmt.Sprintf("node %s, which is away (start it again, or drover cluster forget %s)", b.Node, b.Node)
	}
	return fmt.Sprintf("node %s, which reads up to version %d (install the new release there)", b.Node, b.Reads)
}

// WaitsFor says in a sentence why a version can't be activated yet.
func WaitsFor(version uint8, behind []Behind) string {
	names := make([]string, len(behind))
	for i, b := range behind {
		names[i] = b.String()
	}
	return fmt.Sprintf("version %d can't be activated before all members read it: it waits for %s", version,
		strings.Join(names, "; "))
}

// Outlook is what a leader sees of the nodes beyond its log. An entry is judged without it, as by every server alike.
type Outlook struct {
	// Silent are registered members that do not answer. Another release may have been started on their nodes.
	Silent map[sharding.Member]bool
	// Ended are registered members whose processes are gone for sure. Their word counts for nothing any more.
	Ended map[sharding.Member]bool
	// Free are raft servers that the leader takes out of raft's configuration before it activates a version.
	Free map[sharding.Incarnation]bool
}

// Behind decides who holds up a version: who does not read it, or is not there to say so. servers are those in raft's
// configuration, for each of them gets the log.
func (s *State) Behind(version uint8, servers []sharding.Incarnation, seen Outlook) (out []Behind) {
	runs, ran := map[sharding.Incarnation]bool{}, map[sharding.Incarnation]sharding.NodeID{}
	for _, p := range s.servers {
		ran[p.Server] = p.Member.Node
	}
	for _, n := range s.Slots() {
		who, info := s.slots[n].member, &s.slots[n].reg.Info
		switch {
		case !info.Reads(version):
			out = append(out, Behind{Node: who.Node, Reads: max(info.MaxWire, 1)}) // its newest cluster version
		case seen.Ended[who]:
			ran[info.Server] = who.Node
			continue // its server is checked below
		case seen.Silent[who]:
			out = append(out, Behind{Node: who.Node})
		}
		runs[info.Server] = true
	}
	for _, id := range servers {
		if !runs[id] && !seen.Free[id] {
			out = append(out, Behind{Server: id, Node: ran[id]})
		}
	}
	return out
}

func (s *State) applyActivateVersion(a *protocol.ActivateVersion) Result {
	if r := s.CheckActivation(a); r.Code != "" {
		return r
	}
	if s.version < protocol.VersionOfLimits && a.Version >= protocol.VersionOfLimits {
		for _, t := range s.types {
			t.adoptDefaultLimits(a.Whole)
		}
	}
	s.version, s.activated = a.Version, s.now
	s.derived = nil // the holders depend on the version
	s.trackMembers()
	for _, t := range s.types {
		t.nodes = nil // likewise
		t.propagateMinimum()
	}
	return Result{Members: s.inheritAll()}
}

// CheckActivation returns why a version cannot be activated. The Code is empty if it can.
func (s *State) CheckActivation(a *protocol.ActivateVersion) Result {
	if a.Version <= s.version {
		return refuse(CodeConflict, "version %d is active already", s.version)
	}
	if a.Whole {
		return Result{}
	}
	if behind := s.Behind(a.Version, a.Servers, Outlook{}); len(behind) > 0 && !s.off.AskAll {
		return refuse(CodeConflict, "%s", WaitsFor(a.Version, behind))
	}
	return Result{}
}

// checkVersion says why a node of this kind may not be a member; "" where it may.
func (s *State) checkVersion(info *protocol.NodeInfo) string {
	if info.Reads(s.version) {
		return ""
	}
	return fmt.Sprintf("the cluster's version is %d, and this node reads versions %d to %d: "+
		"install a release that reads version %d; docs/operations/upgrade.md says more",
		s.version, max(info.MinWire, protocol.OldestVersion), max(info.MaxWire, 1), s.version)
}
