package protocol

import "github.com/droverhq/drover/sharding"

// The names of the placement rules.
const (
	RuleRequire  = "require"
	RulePrefer   = "prefer"
	RuleColocate = "colocate_with"
)

// SetRule replaces one placement rule of a type. Setting require, even to its present value, makes the nodes that it
// forbids give up their replicas.
type SetRule struct {
	Type sharding.TypeName `cbor:"0,keyasint"`
	Rule string            `cbor:"1,keyasint"`
	// Selectors has at most one for require, and for colocate_with the name of a type. Without any, the rule is
	// removed.
	Selectors []string `cbor:"2,keyasint,omitempty"`
	// Force accepts a require that leaves fewer hosts than a shard has replicas.
	Force bool `cbor:"3,keyasint,omitempty"`
}

// RefusedKeySeparator is the code of a Refusal: the node's file has another key separator than the type.
const RefusedKeySeparator = "key_separator"

// HasRules reports whether the node's file gives the type a placement rule or shard keys.
func (g *RegionInfo) HasRules() bool {
	return g.Require != "" || len(g.Prefer) > 0 || g.ColocateWith != "" || g.KeySeparator != ""
}

// RequireStatus says whether a strategy is a policy with a Require.
type RequireStatus uint8

// The values are in the log.
const (
	RequireUnknown  RequireStatus = iota // no leader has read the module yet
	RequireAbsent                        // it has none
	RequirePresent                       // it has one
	RequireNotFound                      // it exports no terms, and its goal has shown none on the hosts so far
	RequireLimited                       // it has none, but a hard limit, which each leader has to read too
)

// Possible reports whether the strategy has a Require, or has not been read.
func (s RequireStatus) Possible() bool { return s == RequireUnknown || s == RequirePresent }

// MayBind reports whether the strategy has a Require or a hard limit, or has not been read.
func (s RequireStatus) MayBind() bool { return s.Possible() || s == RequireLimited }
