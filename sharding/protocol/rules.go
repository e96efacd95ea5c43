package protocol

import "github.com/droverhq/drover/sharding"

// The names of the placement rules.
const (
	RuleRequire = "require"
	RulePrefer  = "prefer"
)

// SetRule replaces one placement rule of a type. Setting require, even to its present value, makes the nodes that it
// forbids give up their replicas.
type SetRule struct {
	Type sharding.TypeName `cbor:"0,keyasint"`
	Rule string            `cbor:"1,keyasint"`
	// Selectors has at most one for require. Without any, the rule is removed.
	Selectors []string `cbor:"2,keyasint,omitempty"`
	// Force accepts a require that leaves fewer hosts than a shard has replicas.
	Force bool `cbor:"3,keyasint,omitempty"`
}

// HasRules reports whether the node's file has a placement rule for the type.
func (g *RegionInfo) HasRules() bool { return g.Require != "" || len(g.Prefer) > 0 }
