package spec

import (
	"strings"

	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Rules is GET /cluster/rules.
var Rules = declare[None, RulesView](Route{
	Method: "GET", Pattern: "/cluster/rules", Access: Read,
	Summary:  "List the placement rules of each type, and the nodes that violate them",
	Problems: []problem.Kind{problem.Unavailable},
})

// SetRule is POST /cluster/types/{type}/rules/{rule}.
var SetRule = declare[SetRuleRequest, TypeRulesView](Route{
	Method: "POST", Pattern: "/cluster/types/{type}/rules/{rule}", Access: Admin,
	Audit:   "cluster.set-rule",
	Summary: "Change the rule `require`, `prefer` or colocate_with of a type, and show what has to move",
	Query: []Param{
		{Name: "value", Doc: "a selector; for prefer several, separated by semicolons; for colocate_with a type; " +
			"omit it to remove the rule"},
		{Name: "dry_run", Doc: "1: check the request, but change nothing", OneOf: onlyOne},
		{Name: "force", Doc: "1: accept a require that leaves fewer than standby + 1 hosts", OneOf: onlyOne},
	},
	Problems: operating(problem.UnknownType),
})

// SetRuleRequest changes a placement rule.
type SetRuleRequest struct {
	Type   sharding.TypeName `path:"type,known"`
	Rule   string            `path:"rule"`
	Value  string            `query:"value"`
	DryRun bool              `query:"dry_run"`
	Force  bool              `query:"force"`
}

// RuleSetting names a rule as a cluster-wide setting.
func RuleSetting(t sharding.TypeName, rule string) string { return "type." + string(t) + "." + rule }

// ParseRuleSetting is the inverse of RuleSetting.
func ParseRuleSetting(name string) (t sharding.TypeName, rule string, ok bool) {
	rule = name[strings.LastIndex(name, ".")+1:]
	t = sharding.TypeName(strings.TrimSuffix(strings.TrimPrefix(name, "type."), "."+rule))
	return t, rule, name == RuleSetting(t, rule) && IsRule(rule)
}

// IsRule reports whether there is a placement rule of that name.
func IsRule(name string) bool {
	return name == protocol.RuleRequire || name == protocol.RulePrefer || name == protocol.RuleColocate
}

// RulesView is GET /cluster/rules.
type RulesView struct {
	Types []TypeRulesView `json:"types"` // that have a key separator, or a rule in the cluster or a file, by name

	Pins []PinsView `json:"pins,omitempty"` // of the types that have some, except named ones
}

// MostPins bounds PinsView.Shards.
const MostPins = 1000

// PinsView counts the pinned shards of a type, and lists the first ones.
type PinsView struct {
	Type   sharding.TypeName  `json:"type"`
	Count  int                `json:"count"`
	Shards []sharding.ShardID `json:"shards"`
}

// TypeRulesView has the placement rules of a type.
type TypeRulesView struct {
	Workers bool `json:"workers,omitempty"` // it is a worker type, so all names are those of workers

	Type    sharding.TypeName `json:"type"`
	Require string            `json:"require"`
	Prefer  []string          `json:"prefer"`
	// InheritedRequire is the require of the leading type, which applies because this type has none.
	InheritedRequire string `json:"inheritedRequire,omitempty"`
	// Hosts may get owners and standbys. Preferred are those of them that have the best rank.
	Hosts     []sharding.NodeID `json:"hosts"`
	Preferred []sharding.NodeID `json:"preferred"`
	// Unpreferred counts the shards that are not pinned, and whose owners are other hosts than those.
	Unpreferred int             `json:"unpreferred"`
	Violations  []ViolationView `json:"violations"`
	// BelowCount counts the shards with fewer in-sync replicas on matching nodes than atleast asks for.
	BelowCount int `json:"belowCount,omitempty"`
	// Unmatched are the entries of Prefer that no host matches.
	Unmatched []string `json:"unmatched,omitempty"`
	// UnmatchedNames counts the names, other than paused ones, that none of Hosts may run. Only SetRule has it.
	UnmatchedNames int `json:"unmatchedNames,omitempty"`
	// RequireDrift and PreferDrift list the nodes whose files have another value.
	RequireDrift []FiledView `json:"requireDrift,omitempty"`
	PreferDrift  []FiledView `json:"preferDrift,omitempty"`

	KeySeparator string `json:"key_separator,omitempty"`
	// ColocateWith is the leading type. ColocateInactive says why that rule is not in force, if it is not.
	ColocateWith     sharding.TypeName `json:"colocate_with,omitempty"`
	ColocateInactive string            `json:"colocateInactive,omitempty"`
	ColocateDrift    []FiledView       `json:"colocateDrift,omitempty"`
	// Apart counts the shards whose owner is not that of their leading shard. ApartShards has the first 100.
	Apart       int                `json:"apart,omitempty"`
	ApartShards []sharding.ShardID `json:"apartShards,omitempty"`
}

// ViolationView is what a node still has of a type, although it does not match require.
type ViolationView struct {
	Node     sharding.NodeID `json:"node"`
	Shards   int             `json:"shards"`
	Standbys int             `json:"standbys"`
	Pins     int             `json:"pins"` // they are ignored
	// Draining is false if the node keeps its replicas until an operator confirms the rule.
	Draining bool `json:"draining"`
	// Stale is an upper bound of the replicas that are no longer in sync, but still on the node's disk.
	Stale int `json:"stale,omitempty"`
}
