package swap

import (
	"context"
	"fmt"

	"github.com/fxamacker/cbor/v2"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/trust"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The calls between nodes. Names and fields are part of the wire: nodes of other releases use them too.
const (
	CallStatus  = "strategies/1" // nothing → []Status; to the leader
	CallPropose = "swap/1"       // Proposal → nothing, or warnings; to the leader
	CallChoose  = "change/1"     // Choice → nothing, or warnings; to the leader
)

// Proposal asks the leader to put a strategy in force, or to run it as a shadow. The asking node has admitted it.
type Proposal struct {
	Type   sharding.TypeName     `cbor:"0,keyasint"`
	Spec   protocol.StrategySpec `cbor:"1,keyasint"`
	Expect uint64                `cbor:"2,keyasint"` // the number of the strategy that it replaces
	Module []byte                `cbor:"3,keyasint,omitempty"`
	// ShadowExpect, where set, asks for the strategy to run as a shadow, in the place of the one with this number.
	ShadowExpect *uint64           `cbor:"4,keyasint,omitempty"`
	Signatures   []trust.Signature `cbor:"11,keyasint,omitempty"` // that came with the module
	// Cause is file or swap; empty is swap.
	Cause protocol.Cause `cbor:"10,keyasint,omitempty"`
	// Force lets shards leave the Require of the active policy. Restores says that the strategy is that of a backup.
	Force    bool `cbor:"12,keyasint,omitempty"`
	Restores bool `cbor:"13,keyasint,omitempty"`
}

// cause is the reason that the log tells. Another node can claim no reason but these two.
func (p *Proposal) cause() protocol.Cause {
	if p.Cause == protocol.CauseFile {
		return protocol.CauseFile
	}
	return protocol.CauseSwap
}

// Choice asks the leader to choose among the strategies that the cluster has already. Expect and Shadow are the
// numbers of the strategy and of the shadow that the choice is about.
type Choice struct {
	Op     ChoiceOp          `cbor:"0,keyasint"`
	Type   sharding.TypeName `cbor:"1,keyasint"`
	Expect uint64            `cbor:"2,keyasint"`
	Shadow uint64            `cbor:"3,keyasint"`
	Force  bool              `cbor:"4,keyasint,omitempty"` // as in a Proposal
}

// ChoiceOp names a choice.
type ChoiceOp string

// The choices.
const (
	ChoosePromote   ChoiceOp = "promote"    // the shadow comes into force
	ChooseRollback  ChoiceOp = "rollback"   // the strategy that worked before does
	ChooseEndShadow ChoiceOp = "end-shadow" // the shadow ends
)

// decoding reads what other nodes send.
var decoding = func() cbor.DecMode {
	m, err := cbor.DecOptions{DupMapKey: cbor.DupMapKeyEnforcedAPF, MaxNestedLevels: 16}.DecMode()
	if err != nil {
		panic(err) // constant options
	}
	return m
}()

// reply returns the leader's answer to a change.
func (c *ruleCheck) reply(err error) ([]byte, error) {
	if err != nil || len(c.warnings) == 0 {
		return nil, err
	}
	return cbor.Marshal(c.warnings)
}

// ask sends a change to the leader, and returns its warnings.
func (s *Service) ask(ctx context.Context, method string, change any) (warnings []problem.Finding, err error) {
	body, err := cbor.Marshal(change)
	if err == nil {
		body, err = s.cluster.AskLeader(ctx, method, body)
	}
	if err == nil && len(body) > 0 {
		err = decoding.Unmarshal(body, &warnings)
	}
	for _, f := range warnings {
		s.log.Warn("strategy warning: "+f.Message, "rule", f.Rule, "fix", f.Fix)
	}
	return warnings, err
}

// Serves says whether a call is one of this package's.
func Serves(method string) bool {
	return method == CallStatus || method == CallPropose || method == CallChoose
}

// Serve answers a call of another node, or of this one to itself as leader.
func (s *Service) Serve(ctx context.Context, method string, body []byte) ([]byte, error) {
	switch method {
	case CallStatus:
		return s.serveStatus()
	case CallPropose:
		var p Proposal
		if err := decoding.Unmarshal(body, &p); err != nil {
			return nil, fmt.Errorf("swap: %w", err)
		}
		check := &ruleCheck{typ: p.Type, force: p.Force, restores: p.Restores}
		err := s.decide(ctx, p, check)
		return check.reply(err)
	case CallChoose:
		var c Choice
		if err := decoding.Unmarshal(body, &c); err != nil {
			return nil, fmt.Errorf("change: %w", err)
		}
		check := &ruleCheck{typ: c.Type, force: c.Force, returns: c.Op == ChooseRollback}
		check.promotes = c.Op == ChoosePromote
		err := s.decideChoice(ctx, c, check)
		return check.reply(err)
	}
	return nil, fmt.Errorf("this node does not know the call %q: it runs another release", method)
}
