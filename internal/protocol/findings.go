package protocol

// FindingPolicy says what follows when a strategy is found to do harm. The zero value warns of every finding.
type FindingPolicy struct {
	Enforce bool     `cbor:"0,keyasint,omitempty"` // refuse the change, or roll it back
	Allow   []string `cbor:"1,keyasint,omitempty"` // the names of findings that are intended
	// Stated means that the file sets on_finding, so Enforce is not the default.
	Stated bool `cbor:"2,keyasint,omitempty" since:"14"`
}

// IsZero reports whether the policy is the default.
func (p FindingPolicy) IsZero() bool { return !p.Enforce && !p.Stated && len(p.Allow) == 0 }

// Rejection says why the last change of a node's strategy file did not take effect. The zero value is none.
type Rejection struct {
	Reason string `cbor:"0,keyasint,omitempty"`
	// Unread is set if the change could not be read, so RegionInfo.Strategy is what the file said before.
	Unread bool `cbor:"1,keyasint,omitempty"`
}

// StrategyFinding is harm that the leader has observed in a strategy's decisions.
type StrategyFinding struct {
	Name   string `cbor:"0,keyasint"`
	Detail string `cbor:"1,keyasint"`
	Revert bool   `cbor:"2,keyasint,omitempty"` // activate the strategy that worked before
}
