package metadata

import (
	"bytes"
	"slices"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// StrategyView is a type's strategy as the log has it.
type StrategyView struct {
	Seq      uint64 // 0: none was ever set; the built-in hash gives homes and nothing moves
	Spec     protocol.StrategySpec
	Worked   bool                    // has given a decision, so it can be gone back to
	Failures uint32                  // in a row, since it last gave one
	Good     []protocol.StrategySpec // earlier ones that worked, newest last
	// Failed is the strategy whose substitute is in force. It is zero where an operator or a file has set the
	// one in force.
	Failed  protocol.StrategySpec
	Failure string
	// Previous is what a rollback activates; false: nothing worked before that is not in force already.
	Previous    protocol.StrategySpec
	HasPrevious bool
	Shadow      ShadowView
}

// ShadowView is the candidate that runs beside a type's strategy, without effect.
type ShadowView struct {
	Seq  uint64                // of the last change; 0: there never was one
	Spec protocol.StrategySpec // zero: none at present
	Set  int64                 // logical time of the last change, in ms since 1970
}

// On reports whether a shadow runs.
func (v ShadowView) On() bool { return v.Spec.Digest != [32]byte{} }

// Strategy returns a type's strategy; false for an unknown type.
func (s *State) Strategy(t sharding.TypeName) (StrategyView, bool) {
	ts := s.Type(t)
	if ts == nil {
		return StrategyView{}, false
	}
	g := &ts.strategy
	v := StrategyView{
		Seq:      g.Seq,
		Spec:     g.Spec,
		Worked:   g.Worked,
		Failures: g.Failed,
		Good:     slices.Clone(g.Good),
		Failed:   g.Reverted,
		Failure:  g.Why,
		Shadow:   ts.Shadow(),
	}
	if i := g.previous(); i >= 0 {
		v.Previous, v.HasPrevious = g.Good[i], true
	}
	return v, true
}

// Modules lists what the types' strategies may need: those in force, their shadows, and those that
// a rollback or a revert goes back to. Each once, in order. A server that votes has them all.
func (s *State) Modules() (out [][32]byte) {
	for _, t := range s.types {
		for _, spec := range append(slices.Clone(t.strategy.Good), t.strategy.Spec, t.strategy.Shadow.Spec) {
			if spec.Digest != [32]byte{} { // the built-in hash is no module
				out = append(out, spec.Digest)
			}
		}
	}
	slices.SortFunc(out, func(a, b [32]byte) int { return bytes.Compare(a[:], b[:]) })
	return slices.Compact(out)
}

// Difference names a part of a strategy in which two of them differ.
type Difference string

// The parts, in the order in which Differences gives them.
const (
	DiffersInModule Difference = "module"
	DiffersInConfig Difference = "config"
	DiffersInLimits Difference = "limits"
)

// String returns the name that HTTP uses.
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
	if !SameSpec(a, b) {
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

// RejectedFile is a node whose changed strategy file did not take effect.
type RejectedFile struct {
	Node   sharding.NodeID `cbor:"0,keyasint"`
	Reason string          `cbor:"1,keyasint"`
}

// RejectedFiles lists them by node. It omits a file whose strategy has been activated in another way since.
func (s *State) RejectedFiles(t sharding.TypeName) (out []RejectedFile) {
	active, _ := s.Strategy(t)
	for _, n := range s.Slots() {
		name, g := s.slots[n].member.Node, s.slots[n].reg.Region(t)
		if g == nil || g.Rejection.Reason == "" || s.Newest(name) != n {
			continue
		}
		if g.Rejection.Unread || len(Drifts(g.Strategy, active.Spec)) > 0 { // Unread: the file could not be read
			out = append(out, RejectedFile{name, g.Rejection.Reason})
		}
	}
	return out
}

// FindingPolicy says whether findings refuse or revert a strategy (Enforce), or are allowed. Any node's file counts,
// but the default of on_finding only if no file sets it.
func (s *State) FindingPolicy(t sharding.TypeName) (p protocol.FindingPolicy) {
	var enforced bool
	for _, n := range s.Slots() {
		if g := s.slots[n].reg.Region(t); g != nil {
			p.Enforce, p.Allow = p.Enforce || g.Findings.Enforce, append(p.Allow, g.Findings.Allow...)
			p.Stated, enforced = p.Stated || g.Findings.Stated, enforced || g.Findings.Stated && g.Findings.Enforce
		}
	}
	if p.Stated {
		p.Enforce = enforced
	}
	slices.Sort(p.Allow)
	p.Allow = slices.Compact(p.Allow)
	return p
}

// StrategySeq returns the number of the active strategy, or 0 if there has never been one.
func (t *Type) StrategySeq() uint64 { return t.strategy.Seq }

// StrategySpec returns the active strategy.
func (t *Type) StrategySpec() protocol.StrategySpec { return t.strategy.Spec }

// Shadow returns the type's shadow strategy.
func (t *Type) Shadow() ShadowView { return ShadowView(t.strategy.Shadow) }

// CanRollBack reports whether another strategy has worked before the active one.
func (t *Type) CanRollBack() bool { return t.strategy.previous() >= 0 }
