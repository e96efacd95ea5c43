package spec

import (
	"encoding/json"
	"time"

	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/sharding"
)

// Strategies is GET /cluster/strategies.
var Strategies = declare[None, StrategiesView](Route{
	Method: "GET", Pattern: "/cluster/strategies", Access: Read,
	Summary:  "List the strategies with their fuel, time and failures",
	Problems: []problem.Kind{problem.Unavailable, problem.Left},
})

// Promote is POST /cluster/strategies/{type}/promote.
var Promote = declare[ChangeBody, SwapView](Route{
	Method: "POST", Pattern: "/cluster/strategies/{type}/promote", Access: Admin,
	Audit:    "strategy.promote",
	Summary:  "Activate the shadow of a type",
	Body:     changeBody("optional digest that the shadow must have"),
	Problems: changing,
	Timeout:  SwapTimeout,
})

// Rollback is POST /cluster/strategies/{type}/rollback.
var Rollback = declare[ChangeBody, StrategyView](Route{
	Method: "POST", Pattern: "/cluster/strategies/{type}/rollback", Access: Admin,
	Audit:    "strategy.rollback",
	Summary:  "Roll back to the previous working strategy",
	Body:     changeBody("optional digest that the active strategy must have"),
	Problems: changing,
	Timeout:  SwapTimeout,
})

// EndShadow is DELETE /cluster/strategies/{type}/shadow.
var EndShadow = declare[TypeRequest, StrategyView](Route{
	Method: "DELETE", Pattern: "/cluster/strategies/{type}/shadow", Access: Admin,
	Audit:    "strategy.end-shadow",
	Summary:  "Remove the shadow of a type",
	Problems: []problem.Kind{problem.UnknownType, problem.Conflict, problem.Unavailable, problem.UnknownOutcome},
})

var changing = []problem.Kind{
	problem.UnknownType, problem.UnknownModule, problem.RefusedStrategy, problem.Untrusted,
	problem.Conflict, problem.TooLarge, problem.Unavailable, problem.UnknownOutcome,
}

func changeBody(doc string) *Body {
	return &Body{Doc: doc, Name: "a request about a strategy", Hint: `want {"digest":"sha256:…"}, or no body`}
}

// ChangeBody is the request of a promote and of a rollback.
type ChangeBody struct {
	Type sharding.TypeName `json:"-" path:"type,known"`
	// Digest makes sure of what is meant: the shadow to promote, or the active strategy to go back from.
	Digest string `json:"digest,omitempty"`
	// Revision, unless it is 0, must be that of the type's strategy. Unlike Digest, it also covers the configuration.
	Revision uint64 `json:"revision,omitempty"`
	// Force promotes a shadow despite its findings, and lets shards leave the Require and the hard limits of the active
	// policy.
	Force bool `json:"force,omitempty"`
}

// Check implements Checker.
func (b *ChangeBody) Check(Types) error {
	if _, err := digest.Parse(b.Digest); b.Digest != "" && err != nil {
		return badRequest("digest: "+err.Error(), "")
	}
	return nil
}

// Expected returns the digest of a checked request, or nil if it has none.
func (b *ChangeBody) Expected() *digest.Digest {
	if d, err := digest.Parse(b.Digest); err == nil {
		return &d
	}
	return nil
}

// SwapTimeout bounds a swap: the node that is asked and the leader compile the
// module, and each of them compiles one after another.
const SwapTimeout = 5 * time.Minute

// SwapBody is the JSON body of PUT /cluster/strategies/{type}: one of Digest and Module,
// or neither to change configuration and limits alone. What is left out stays as it is.
type SwapBody struct {
	Digest string          `json:"digest,omitempty"` // sha256:… of a module that the cluster has
	Module []byte          `json:"module,omitempty"` // base64
	Config json.RawMessage `json:"config,omitempty"` // an object, handed to the strategy
	Limits *SwapLimits     `json:"limits,omitempty"`
	// Signature is of the module, base64 of the 64 bytes of ed25519; the header
	// Drover-Signature carries it beside a module that is a body of its own.
	Signature string `json:"signature,omitempty"`
	// Force activates the strategy despite its findings, and lets shards leave the Require and the hard limits of the
	// active policy. It travels as the parameter force.
	Force bool `json:"-"`
}

// SignatureHeader carries the signature of a module.
const SignatureHeader = "Drover-Signature"

// SwapLimits has the names, units and ranges of node.toml.
type SwapLimits struct {
	Fuel         *uint64 `json:"fuel,omitempty"`
	Budget       *string `json:"budget,omitempty"`
	Memory       *string `json:"memory,omitempty"`
	MaxFailures  *uint32 `json:"max_failures,omitempty"`
	MovesPerPass *uint32 `json:"moves_per_pass,omitempty"`
}

// StrategiesView is GET /cluster/strategies.
type StrategiesView struct {
	Strategies []StrategyView `json:"strategies"`
}

// StrategyState is how a type's strategy is doing.
type StrategyState string

// The states.
const (
	StrategyActive StrategyState = "active"
	// fetched and compiled at present; if that takes long, hash gives homes and nothing moves, unless it is a
	// built-in one
	StrategyPreparing StrategyState = "preparing"
	StrategyMissing   StrategyState = "missing"  // the module cannot be had; hash gives homes and nothing moves
	StrategyReverted  StrategyState = "reverted" // the one before, back after failures or a finding of its successor
)

func (s StrategyState) String() string { return string(s) }

// StrategyView is one type's strategy. Calls, failures, fuel and time are those of the coordinator since it leads.
type StrategyView struct {
	Type     sharding.TypeName `json:"type"`
	Name     string            `json:"name"`   // what the module calls itself
	Digest   string            `json:"digest"` // sha256:…
	Source   string            `json:"source"` // builtin:NAME, a file name or sha256:…, for people
	State    StrategyState     `json:"state"`
	Revision uint64            `json:"revision,omitempty"` // grows with each change of the strategy or its shadow
	Calls    uint64            `json:"calls"`
	Failures uint64            `json:"failures"`
	Fuel     FuelView          `json:"fuel"`
	Time     TimeView          `json:"time"`
	Shadow   *ShadowView       `json:"shadow"`
	// MemoryLimit is in bytes.
	MemoryLimit uint64 `json:"memoryLimit,omitempty"`
	// Worked says that it has given a decision since it came into force.
	Worked bool `json:"worked"`
	// Idle says that it has nothing to decide at present, for example because the type has no shards to place.
	Idle bool `json:"idle,omitempty"`
	// LastFailure is of it, or of the one that it is the substitute of; nil: none that the coordinator knows of.
	LastFailure *FailureView `json:"lastFailure"`
	// Previous is what a rollback goes back to; nil: nothing.
	Previous *PreviousView `json:"previous"`
	// Drift lists the nodes whose files name another strategy, by node.
	Drift []DriftView `json:"drift"`
	// Config is [type.config] as it is in force; left out where there is none.
	Config json.RawMessage `json:"config,omitempty"`
	// Findings is the harm that the leader sees in its decisions at present.
	Findings []StrategyFindingView `json:"findings,omitempty"`
	// Rejected lists the nodes whose changed strategy file did not take effect.
	Rejected []RejectedFileView `json:"rejected,omitempty"`
	// Goal is left out if the strategy states none, or this leader has not rebalanced the type yet.
	Goal *GoalView `json:"goal,omitempty"`
}

// GoalView says how far a type was from the goal of its strategy at a recent rebalance.
type GoalView struct {
	Summary string `json:"summary"` // for people
	Measure string `json:"measure"` // shards, traffic, bytes, costs, none, or metric "NAME"
	// Distance is the part of the measure, from 0 to 1, that must move until no node is above its share.
	Distance   float64            `json:"distance"`
	Shares     map[string]float64 `json:"shares,omitempty"` // by node, as parts of 1
	Uneven     bool               `json:"uneven"`           // the shares do not follow the capacities
	Violations []string           `json:"violations,omitempty"`
	Error      string             `json:"error,omitempty"` // of the call; distance and violations are then unknown
	AgeSeconds int                `json:"ageSeconds"`      // it grows while the type is not rebalanced
}

// StrategyFindingView is one way in which a strategy does harm.
type StrategyFindingView struct {
	Name   string `json:"name"`
	Detail string `json:"detail"`
}

// RejectedFileView says why a node's changed strategy file was rejected.
type RejectedFileView struct {
	Node   sharding.NodeID `json:"node"`
	Reason string          `json:"reason"`
}

// PreviousView is the strategy that worked before the present one.
type PreviousView struct {
	Digest string `json:"digest"`
	Source string `json:"source"`
}

// DriftView is a node whose file names another strategy than the one in force.
type DriftView struct {
	Node    sharding.NodeID `json:"node"`
	Source  string          `json:"source"`  // as its file has it
	Digest  string          `json:"digest"`  // sha256:…, of the module that it names
	Differs []string        `json:"differs"` // of module, config, limits: those that are not as in force
}

// FailureView is a strategy's latest call that gave no decision.
type FailureView struct {
	Digest  string `json:"digest"` // of the strategy that failed
	Source  string `json:"source"`
	Verdict string `json:"verdict"` // trap, fuel, …; empty: a former coordinator's, of which the text is left
	Text    string `json:"text"`
}

// SwapView is the reply to a swap or a promotion: the new strategy, and the warnings about it.
type SwapView struct {
	StrategyView
	Warnings []problem.Finding `json:"warnings"`
}

// FuelView is in units of the cost model. Last and P99 are nil before the first call, and Last after a trap.
type FuelView struct {
	Last  *uint64 `json:"last"`
	P99   *uint64 `json:"p99"`
	Limit uint64  `json:"limit"` // of a rebalance; by default, an allocation gets more
}

// TimeView is in microseconds. Last and P99 are nil before the first call.
type TimeView struct {
	Last  *uint64 `json:"last"`
	P99   *uint64 `json:"p99"`
	Limit uint64  `json:"limit"` // the budget
}

// ShadowState is how a shadow is doing at the coordinator.
type ShadowState string

// The states.
const (
	ShadowRunning   ShadowState = "running"
	ShadowPreparing ShadowState = "preparing" // fetched and compiled at present
	ShadowMissing   ShadowState = "missing"   // the module cannot be had
)

func (s ShadowState) String() string { return string(s) }

// ShadowView is a candidate that runs beside the active strategy without effect. Every figure is the coordinator's
// own, of the questions that it has put since Since: another coordinator, or another active strategy, begins anew.
// What a strategy asks for and does not get it asks for again at each interval, and each time counts.
type ShadowView struct {
	Name     string      `json:"name"` // what the module calls itself
	Digest   string      `json:"digest"`
	Source   string      `json:"source"`
	State    ShadowState `json:"state"`
	Set      string      `json:"set"`   // when it became the shadow; RFC 3339, UTC
	Since    *string     `json:"since"` // the first question of this comparison; nil: there was none yet
	Calls    uint64      `json:"calls"`
	Failures uint64      `json:"failures"`
	// Skipped counts the questions that it was not asked, because its last call was still under way or its
	// module not ready.
	Skipped     uint64          `json:"skipped"`
	Compared    uint64          `json:"compared"` // questions that both answered
	Differed    uint64          `json:"differed"` // of these, answered otherwise
	Agreed      uint64          `json:"agreed"`   // of these, answered alike since they last differed
	Moves       BothCounts      `json:"moves"`    // asked for in all compared rebalances
	Fuel        FuelView        `json:"fuel"`
	Time        TimeView        `json:"time"`
	Last        *DifferenceView `json:"last"` // when they last differed; nil: they have not
	LastFailure *FailureView    `json:"lastFailure"`
}

// BothCounts is one number of each.
type BothCounts struct {
	Active uint64 `json:"active"`
	Shadow uint64 `json:"shadow"`
}

// DifferenceView is a question that the shadow answered otherwise: the moves of
// both; of an allocate, the homes that differ.
type DifferenceView struct {
	Op     string     `json:"op" oneOf:"allocate,rebalance"`
	At     string     `json:"at"`     // RFC 3339, UTC
	Counts BothCounts `json:"counts"` // how many each has; the lists hold at most 1 000
	Active []MoveView `json:"active"`
	Shadow []MoveView `json:"shadow"`
	// Standbys is there if the answers differ in standbys.
	Standbys *StandbyDifferenceView `json:"standbys,omitempty"`
}

// StandbyDifferenceView has the standby moves, or placements, that only one of the two answers has: at most 1 000 each.
type StandbyDifferenceView struct {
	Active []MoveView `json:"active"`
	Shadow []MoveView `json:"shadow"`
}

// MoveView is a move that a strategy asks for.
type MoveView struct {
	Shard  sharding.ShardID `json:"shard"`
	Name   string           `json:"name,omitempty"` // in a named type
	From   sharding.NodeID  `json:"from"`           // empty: it has no home
	To     sharding.NodeID  `json:"to"`             // empty: it names none
	Reason string           `json:"reason"`
}
