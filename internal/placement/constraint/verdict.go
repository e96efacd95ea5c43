package constraint

import (
	"fmt"

	"github.com/droverhq/drover/sharding"
)

// Kind identifies a constraint. If several refuse a node, the verdict has the lowest.
type Kind uint8

// The kinds, in the order of their effects.
const (
	None           Kind = iota // no constraint refuses the node
	TypeRule                   // the require of the type
	NameRule                   // the require of the shard's name
	PolicyRule                 // a Require of the policy
	Quarantine                 // the shard may kill its worker, so it runs only on the spare
	MaxShards                  // worker.max_shards
	HardLimit                  // a hard limit of the policy
	UnknownTerms               // the policy has not been evaluated for the node
	UnknownFigures             // a new leader lacks the figures of the node's shards
	SlowStart                  // the shard has no figure, and the worker has enough such shards
	NumKinds
)

// Effect says what would change a verdict.
type Effect uint8

// The effects.
const (
	// Permitted says that the shard may go to the node now.
	Permitted Effect = iota
	// Forbidden lasts until a rule or a label changes. A shard that is on such a node should leave it.
	Forbidden
	// NoCapacity may end when other shards leave the node. Check never says so of a node that has the shard already.
	NoCapacity
	// Pending ends by itself, once the leader knows more. A source may choose such a node, and its choice then waits.
	Pending
)

// kinds describes each Kind. In a text, the arguments are the node, such as "worker w1", and Verdict.Rule.
var kinds = [NumKinds]struct {
	name   string
	effect Effect
	text   string
	remedy string // what an operator can do about it
}{
	None: {"none", Permitted, "%[1]s may take it", ""},
	TypeRule: {"type rule", Forbidden, "%s does not match the type's require = %q",
		"change the rule with drover cluster set"},
	NameRule: {"name rule", Forbidden, "%s does not match the name's require = %q",
		"put the name with another rule"},
	PolicyRule: {"policy rule", Forbidden, "the policy's %[2]s forbids %[1]s",
		"swap the policy"},
	Quarantine: {"quarantine", NoCapacity, "the shard is in quarantine, and %[1]s is not an empty spare",
		"start it with drover shard move"},
	MaxShards: {"max_shards", NoCapacity, "%[1]s is at worker.max_shards",
		"raise that setting"},
	HardLimit: {"hard limit", NoCapacity, "%s has no room for it under the policy's hard %s",
		"raise the limit"},
	UnknownTerms: {"unknown terms", Pending, "the leader has yet to read whether the strategy permits %[1]s",
		"see drover strategy list, and try again"},
	UnknownFigures: {"unknown figures", Pending, "the leader is new, and waits for the figures of %[1]s",
		"try again in a few seconds"},
	SlowStart: {"slow start", Pending, "it has no figure for the policy's hard %[2]s, so it waits until the newest " +
		"shards of %[1]s have been measured", "declare its load"},
}

// String returns the kind's name.
func (k Kind) String() string { return kinds[k].name }

// Verdict says whether a shard may go to a node. The zero value permits it.
type Verdict struct {
	Kind Kind
	// Rule is the selector or the label of the term that refuses the node, if the kind has one.
	Rule string
	// Trap says why the policy cannot be evaluated for the node, if that is the cause.
	Trap string
	Node sharding.NodeID

	noun string // "node" or "worker"
}

// Effect returns the effect of the verdict's kind.
func (v Verdict) Effect() Effect { return kinds[v.Kind].effect }

// Permits reports whether the shard may go to the node now.
func (v Verdict) Permits() bool { return v.Kind == None }

// Forbids reports whether the effect is Forbidden, so that waiting would not help.
func (v Verdict) Forbids() bool { return v.Effect() == Forbidden }

// Excludes reports whether it is Forbidden or NoCapacity, so that a source has to choose another node.
func (v Verdict) Excludes() bool { return v.Effect() == Forbidden || v.Effect() == NoCapacity }

// String returns the reason, as a clause for an operator.
func (v Verdict) String() string {
	node := v.noun + " " + string(v.Node)
	if v.Trap != "" {
		return fmt.Sprintf("the policy's %s fails for %s (%s)", v.Rule, node, v.Trap)
	}
	return fmt.Sprintf(kinds[v.Kind].text, node, v.Rule)
}

// Remedy returns what an operator can do about a refusal, as an imperative.
func (v Verdict) Remedy() string {
	if v.Trap != "" {
		return "correct its labels, or fix the policy"
	}
	return kinds[v.Kind].remedy
}
