package coordinator

import (
	"bytes"

	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// Difference names a part of a strategy in which two of them differ.
type Difference string

// The parts, in the order in which Differences gives them.
const (
	DiffersInModule Difference = "module"
	DiffersInConfig Difference = "config"
	DiffersInLimits Difference = "limits"
)

// String gives the name that HTTP uses.
func (d Difference) String() string { return string(d) }

// Differences says in what two strategies differ; where each is from (Source) is for people and counts for nothing.
func Differences(a, b protocol.StrategySpec) (out []Difference) {
	if a.Digest != b.Digest {
		out = append(out, DiffersInModule)
	}
	if !bytes.Equal(a.Config, b.Config) {
		out = append(out, DiffersInConfig)
	}
	a.Digest, a.Config = b.Digest, b.Config
	if !sameSpec(a, b) {
		out = append(out, DiffersInLimits)
	}
	return out
}

// formerMovesPass is what earlier releases took a file for that names no moves_per_pass, and wrote into the log.
const formerMovesPass = 100

// Drifts says in what a node's file differs from the strategy in force. A file that names no moves_per_pass does not
// differ in it from what an earlier release has made of such a file.
func Drifts(file, inForce protocol.StrategySpec) []Difference {
	if file.MovesPass == 0 && inForce.MovesPass == formerMovesPass {
		inForce.MovesPass = 0
	}
	return Differences(file, inForce)
}

// Filed is the strategy that a node's file names for a type.
type Filed struct {
	Node sharding.NodeID
	Spec protocol.StrategySpec
}

// Filed lists what the registered nodes' files name for a type, by node: of
// each its newest process. A node whose file names none is left out.
func (s *State) Filed(t sharding.TypeName) (out []Filed) {
	for _, n := range s.members() {
		who := s.slots[n].member
		if g := s.slots[n].reg.region(t); g != nil && g.Strategy.Digest != [32]byte{} && s.newest(who.Node) == n {
			out = append(out, Filed{who.Node, g.Strategy})
		}
	}
	return out
}

// RejectedFile is a node whose changed strategy file did not take effect.
type RejectedFile struct {
	Node   sharding.NodeID `cbor:"0,keyasint"`
	Reason string          `cbor:"1,keyasint"`
}

// RejectedFiles lists them by node. It omits a file whose strategy has been activated in another way since.
func (s *State) RejectedFiles(t sharding.TypeName) (out []RejectedFile) {
	active, _ := s.Strategy(t)
	for _, n := range s.members() {
		name, g := s.slots[n].member.Node, s.slots[n].reg.region(t)
		if g != nil && g.Rejection.Reason != "" && s.newest(name) == n &&
			(g.Rejection.Unread || len(Drifts(g.Strategy, active.Spec)) > 0) {
			out = append(out, RejectedFile{name, g.Rejection.Reason})
		}
	}
	return out
}
