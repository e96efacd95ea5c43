package httpapi

import (
	"context"
	"encoding/json"
	"iter"
	"time"

	"github.com/droverhq/drover/internal/api/entityadmin"
	"github.com/droverhq/drover/internal/base/digest"
	"github.com/droverhq/drover/internal/base/problem"
	"github.com/droverhq/drover/internal/base/tracing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/droverhq/drover/internal/strategy/trust"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// Node is what the handlers need of a node. Its methods are called from many
// goroutines at once. A method with a context returns when that ends.
//
// Errors: a *problem.Error says by its Kind which answer the client gets. Everything
// else is told apart by errors.Is: sharding.ErrUnavailable, ErrNoType, ErrBadMessage,
// ErrEntityID, *sharding.EntityError, and the context's errors. An error that is none
// of these is problem.Internal: it is logged, and the client learns no more than that.
type Node interface {
	Entities
	EntityWatcher
	EntityLister
	Routers
	Cluster
	Migrator
	Replicator
	HealthReporter
	Archivist
	TypeDropper
	Strategies
	Operator
	Upgrader
	Observer
	Watcher
	// EntityAdmin inspects and repairs durable entities.
	EntityAdmin() entityadmin.Admin
	// Deployer shows and changes the code of services.
	Deployer() Deployer
}

// Entities sends to entities.
type Entities interface {
	// Ask sends a message and waits for its answer, for 30 s where ctx has no deadline. The reply begins with its
	// sharding.Format, like the payload.
	Ask(ctx context.Context, m Message) (reply []byte, err error)
	// Tell sends a message, at most once. An error says that it surely was not sent.
	Tell(m Message) error
	// Start places an entity's shard and starts the entity.
	Start(ctx context.Context, t sharding.TypeName, entity string) error
	// AskBatch sends messages to entities of type t, in order, and does not wait for the replies. deliver gets at most
	// one result for each, on any goroutine, and must not block. If a message has failed, failure returns its error and
	// may block. A caller that stops waiting for results calls abandon. After an error nothing was sent.
	AskBatch(
		t sharding.TypeName, messages []Message, timeout time.Duration,
		deliver func(index int, payload []byte, failure func() error),
	) (abandon func(), err error)
	// Routing returns the owners of a type's shards. It is called for every direct request.
	Routing(t sharding.TypeName) (Routing, error)
}

// Message is a message for one entity. The payload begins with a sharding.Format.
type Message struct {
	Type    sharding.TypeName
	Entity  string // any 1 to sharding.MaxEntityID bytes
	Payload []byte
	Command protocol.Command // from Idempotency-Key; zero where the client gave none
	Trace   tracing.Context  // of a tell or a line of a batch; an ask has it in its context
}

// Cluster shows the cluster, as this node knows it.
type Cluster interface {
	// Members lists every member that Serf knows, by name.
	Members(ctx context.Context) (MembersView, error)
	// Leader gives the coordinator that this node follows. Where there is none
	// the error is a *problem.Error that says why.
	Leader(ctx context.Context) (LeaderView, error)
	// Shards shows the shards of a type that have a home, cluster-wide, by number. A
	// region that does not answer in time leaves its shards with Entities nil and Stale
	// set; that is no error. Without a type and with one type there is, it is that one's.
	// Rows may be set in place of the list.
	Shards(ctx context.Context, t sharding.TypeName) (ShardsView, error)
	// Types lists the types that have a region here, hosting or proxy, in order.
	Types() []sharding.TypeName
	// Explain says why a shard is where it is.
	Explain(ctx context.Context, t sharding.TypeName, s sharding.ShardID) (ExplainView, error)
}

// Strategies shows and changes the strategies of the types.
type Strategies interface {
	// Strategies lists the types' strategies, by type.
	Strategies(ctx context.Context) (StrategiesView, error)
	// Swap activates a strategy and gives its entry once this node has applied it. A step that
	// fails leaves the old one and is a *problem.Error: problem.RefusedStrategy with Findings,
	// problem.UnknownType, problem.UnknownModule (no node has the digest), problem.Conflict,
	// problem.Unavailable. With Shadow the strategy runs beside the active one, without effect.
	Swap(ctx context.Context, r SwapRequest) (SwapView, error)
	// Promote activates the shadow; where digest is not nil, only a shadow of that digest. Problems:
	// problem.Conflict (there is none, another one, or the strategy was changed meanwhile),
	// problem.UnknownType, problem.UnknownModule, problem.Unavailable. All of these give the type's new entry.
	Promote(ctx context.Context, t sharding.TypeName, want *digest.Digest) (StrategyView, error)
	// Rollback activates the strategy that worked before; where from is not
	// nil, only from a strategy of that digest. Problems as of Promote.
	Rollback(ctx context.Context, t sharding.TypeName, from *digest.Digest) (StrategyView, error)
	// EndShadow ends the shadow of a type; without one there is nothing to do.
	EndShadow(ctx context.Context, t sharding.TypeName) (StrategyView, error)
}

// Operator changes the cluster. A node that does not lead passes the request on
// to the one that does. Problems: problem.UnknownNode, problem.UnknownType,
// problem.UnknownShard, problem.Conflict, problem.Unavailable (no leader).
type Operator interface {
	// Drain begins (on) or ends a drain of a node; the empty name is this node.
	// It returns once that is recorded, not when the node is empty.
	Drain(ctx context.Context, node sharding.NodeID, on bool) error
	// DrainType does the same for one type. The node goes on hosting its other types.
	DrainType(ctx context.Context, node sharding.NodeID, t sharding.TypeName, on bool) error
	// Leave removes this node from raft, and after the answer drains it, takes it out of Serf and
	// ends its process. It returns once no raft server of this node is left. Where the voters
	// that would be left are no live majority it is problem.Conflict, and nothing is changed.
	Leave(ctx context.Context) error
	// Forget removes a dead node from raft and Serf; started again, it joins
	// anew. A node that is up is problem.Conflict.
	Forget(ctx context.Context, node sharding.NodeID) error
	// Pause stops all rebalancing (on), or lets it go on.
	Pause(ctx context.Context, on bool) error
	// MoveShard hands a shard to a node, whatever the strategy thinks. It returns once the move is recorded.
	MoveShard(ctx context.Context, t sharding.TypeName, s sharding.ShardID, to sharding.NodeID) error
	// PinShard keeps a shard on a node; the empty node lifts the pin.
	PinShard(ctx context.Context, t sharding.TypeName, s sharding.ShardID, node sharding.NodeID) error
	// RecoverShard gives up for lost what a disk had of which a shard waits for its state, and lets all shards that
	// it had begin anew. Where no node is missing it is problem.Conflict.
	RecoverShard(ctx context.Context, t sharding.TypeName, s sharding.ShardID) error
}

// Observer shows the state of this node.
type Observer interface {
	// Ready lists the conditions for serving, always the same ones in the same order.
	Ready() ReadyView
	// DeadLetters shows this node's dead letters, newest first.
	DeadLetters() DeadLettersView
	// Metrics gives this node's metrics.
	Metrics() prometheus.Gatherer
}

// MembersView is GET /cluster/members.
type MembersView struct {
	Members []MemberView `json:"members"`
	Paused  bool         `json:"paused"` // an operator has stopped all rebalancing
	// Warnings say what holds up the cluster though nobody has asked for it, and whether this answer may be old.
	Warnings []string `json:"warnings"`
	Active   uint32   `json:"active"` // the cluster's version: see UpgradeView
	// Next and WaitsFor are those of UpgradeView; Next is nil also where the coordinator did not tell in time.
	Next     *uint32    `json:"next"`
	WaitsFor []WaitView `json:"waitsFor"`
}

// MemberState is what a member is doing.
type MemberState string

// The states.
const (
	MemberJoining  MemberState = "joining" // in gossip, and not registered by the coordinator
	MemberUp       MemberState = "up"
	MemberDraining MemberState = "draining" // up, and its shards move away
	MemberFailed   MemberState = "failed"   // not heard of; it keeps its shards until its lease lapses
	MemberLeft     MemberState = "left"
)

func (s MemberState) String() string { return string(s) }

// MemberCondition is a fault of a member.
type MemberCondition struct {
	Cause   string            `json:"cause" oneOf:"partition,packet_loss,slow_disk,disk_fault,service,database"`
	Type    sharding.TypeName `json:"type,omitempty"` // the only one that is affected
	Message string            `json:"message"`
}

// Label is the state as people read it: a running member with conditions is unhealthy, not up or joining.
func (s MemberState) Label(conditions []MemberCondition) string {
	switch {
	case len(conditions) == 0 || s == MemberFailed || s == MemberLeft:
		return s.String()
	case s == MemberDraining:
		return "draining,unhealthy"
	}
	return "unhealthy"
}

// Describe returns a line about the condition of a node.
func (c MemberCondition) Describe(node sharding.NodeID) string {
	return "node " + string(node) + " is unhealthy (" + c.Cause + "): " + c.Message
}

// MemberView is one member.
type MemberView struct {
	Name        sharding.NodeID      `json:"name"`
	Address     string               `json:"address"` // of the transport
	HTTP        string               `json:"http"`    // where others reach its HTTP API, by its own word
	Incarnation sharding.Incarnation `json:"incarnation"`
	State       MemberState          `json:"state"`
	Roles       []string             `json:"roles"`
	Zone        string               `json:"zone"`
	Version     string               `json:"version"`
	Leader      bool                 `json:"leader"`
	Voter       bool                 `json:"voter"`  // counts for the majority that the cluster needs
	Shards      int                  `json:"shards"` // of all types
	// Messages are those that the routees of a node which drains, or has just left,
	// have yet, waiting or in hand; nil: it does neither, or did not tell in time.
	Messages *uint64 `json:"messages"`
	Reads    uint32  `json:"reads"` // the newest version that it reads; 0: not known, it has not registered
	// DrainingTypes are the types that it drains one by one, whatever State says.
	DrainingTypes []TypeDrainView `json:"drainingTypes,omitempty"`
	// Conditions are the faults that the leader attributes to it. A healthy member has none.
	Conditions []MemberCondition `json:"conditions,omitempty"`
}

// TypeDrainView is what a member still holds of a type that it drains.
type TypeDrainView struct {
	Type     sharding.TypeName `json:"type"`
	Shards   int               `json:"shards"`
	Standbys int               `json:"standbys"`
}

// LeaderView is GET /cluster/leader.
type LeaderView struct {
	Name    sharding.NodeID `json:"name"`
	Address string          `json:"address"` // of the transport
	Term    uint64          `json:"term"`
}

// ShardsView is GET /cluster/shards.
type ShardsView struct {
	Type      sharding.TypeName `json:"type"`
	Revision  sharding.Revision `json:"revision"`
	NumShards uint32            `json:"numShards"`
	Shards    []ShardView       `json:"shards"`  // by number; without those that have no home
	Regions   []RegionView      `json:"regions"` // by node
	// Warnings say why shards may be elsewhere by now: the node that answers is cut off from the coordinator.
	Warnings []string `json:"warnings"`
	// Rows gives the shards one at a time, where 100 000 of them would be too much in memory. Each holds until the next
	// one. It is called once, while the answer is written, and waits for nothing.
	Rows iter.Seq[*ShardView] `json:"-"`
}

// ShardView is one shard. State is homed, moving or waiting (protocol.ShardState.String).
type ShardView struct {
	Shard       sharding.ShardID     `json:"shard"`
	Node        sharding.NodeID      `json:"node"`
	Incarnation sharding.Incarnation `json:"incarnation"`
	Epoch       sharding.Epoch       `json:"epoch"`
	State       string               `json:"state"`
	Entities    *int                 `json:"entities"` // live ones; nil: the region did not answer
	// Resident says that the shard runs at its home. It is false where the shard is owned and asleep, or where
	// nothing is known.
	Resident bool `json:"resident"`
	Local    bool `json:"local"` // its home is the node that answers
	Stale    bool `json:"stale"` // the region did not answer in time
	// Standbys are the other nodes with an in-sync replica. Standby is the first of them.
	Standby  sharding.NodeID   `json:"standby,omitempty"`
	Standbys []sharding.NodeID `json:"standbys,omitempty"`
	// MinReplicas is the minimum that the shard enforces. It is 0 if none is recorded, which means 1.
	MinReplicas int `json:"minReplicas,omitempty"`
}

// RegionView is one node's region of the type.
type RegionView struct {
	Node        sharding.NodeID      `json:"node"`
	Incarnation sharding.Incarnation `json:"incarnation"`
	Proxy       bool                 `json:"proxy"` // routes, and hosts nothing
	Shards      int                  `json:"shards"`
	Entities    *int                 `json:"entities"`
	Stale       bool                 `json:"stale"`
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
	StrategyReverted  StrategyState = "reverted" // the one before, back after max_failures of its successor
)

func (s StrategyState) String() string { return string(s) }

// StrategyView is one type's strategy. Calls, failures, fuel and time are those of the coordinator since it leads.
type StrategyView struct {
	Type     sharding.TypeName `json:"type"`
	Name     string            `json:"name"`   // what the module calls itself
	Digest   string            `json:"digest"` // sha256:…
	Source   string            `json:"source"` // builtin:NAME, a file name or sha256:…, for people
	State    StrategyState     `json:"state"`
	Calls    uint64            `json:"calls"`
	Failures uint64            `json:"failures"`
	Fuel     FuelView          `json:"fuel"`
	Time     TimeView          `json:"time"`
	Shadow   *ShadowView       `json:"shadow"`
	// Worked says that it has given a decision since it came into force.
	Worked bool `json:"worked"`
	// LastFailure is of it, or of the one that it is the substitute of; nil: none that the coordinator knows of.
	LastFailure *FailureView `json:"lastFailure"`
	// Previous is what a rollback goes back to; nil: nothing.
	Previous *PreviousView `json:"previous"`
	// Drift lists the nodes whose files name another strategy, by node.
	Drift []DriftView `json:"drift"`
	// Config is [type.config] as it is in force; left out where there is none.
	Config json.RawMessage `json:"config,omitempty"`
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

// SwapView is the answer of a swap: the new strategy, and what is odd about it, which it was not refused for.
type SwapView struct {
	StrategyView
	Warnings []problem.Finding `json:"warnings"`
}

// FuelView is in units of the cost model. Last and P99 are nil before the first call, and Last after a trap.
type FuelView struct {
	Last  *uint64 `json:"last"`
	P99   *uint64 `json:"p99"`
	Limit uint64  `json:"limit"`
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
	From   sharding.NodeID  `json:"from"` // empty: it has no home
	To     sharding.NodeID  `json:"to"`   // empty: it names none
	Reason string           `json:"reason"`
}

// SwapRequest asks for a strategy: Module, or Digest (where not nil) of one that the cluster has;
// with neither, the present module stays. Config and Limits that are nil keep the present ones.
type SwapRequest struct {
	Type   sharding.TypeName
	Module []byte
	Digest *digest.Digest
	Source string          // for people: builtin:NAME or a file name; empty: the digest
	Config json.RawMessage // a JSON object
	Limits *Limits
	Shadow bool
	// Signatures are of the module, over trust.Message.
	Signatures []trust.Signature
}

// Limits are a strategy's limits; nil keeps the present one. Ranges are those of node.toml.
type Limits struct {
	Fuel         *uint64 // units of the cost model
	BudgetMillis *int64
	Memory       *uint64 // bytes
	MaxFailures  *uint32
	MovesPerPass *uint32
}

// ExplainView says why a shard is where it is.
type ExplainView struct {
	Type   sharding.TypeName `json:"type"`
	Shard  sharding.ShardID  `json:"shard"`
	Node   sharding.NodeID   `json:"node"` // empty: no home
	Epoch  sharding.Epoch    `json:"epoch"`
	State  string            `json:"state" oneOf:"homed,moving,waiting,unassigned"` // unassigned: no home
	Pinned sharding.NodeID   `json:"pinned,omitempty"`
	// Standbys are the other nodes with an in-sync replica. Standby is the first of them.
	Standby  sharding.NodeID   `json:"standby,omitempty"`
	Standbys []sharding.NodeID `json:"standbys,omitempty"`
	// MinReplicas is the minimum that the shard enforces. It is 0 if none is recorded, which means 1.
	MinReplicas int `json:"minReplicas,omitempty"`
	// Cause is explained in docs/reference/http.md. It is empty where nothing was decided yet.
	Cause protocol.Cause `json:"cause" oneOf:",contact,eager,membership,drain,rebalance,operator,stopped,lapsed,superseded,timeout,store,standby,aborted,health"`
	// Reason is in the strategy's own words.
	Reason string `json:"reason,omitempty"`
	// Strategy is the source of the strategy that decided. It is empty where the host did, or where the
	// strategy is no longer known.
	Strategy string `json:"strategy,omitempty"`
	// Digest is that of the strategy that decided. It is empty where the host did.
	Digest  string `json:"digest,omitempty"`
	Verdict string `json:"verdict,omitempty"`
	Record  string `json:"record,omitempty"` // digest of the input
	// Pass is the rebalance pass that it was decided in: the index of its entry in the log.
	Pass uint64 `json:"pass,omitempty"`
	// LastRebalance is the strategy's reason for its latest plan for the type, which may have moved nothing.
	LastRebalance string `json:"lastRebalance,omitempty"`
	// Deferred describes a move of this shard in that plan that waits for the copy budget.
	Deferred string `json:"deferred,omitempty"`
	// Unhosted is set if the shard waits for a node that is up, but does not host the type any more.
	Unhosted bool `json:"unhosted,omitempty"`
}

// ReadyView is GET /readyz.
type ReadyView struct {
	Ready      bool        `json:"ready"`
	Conditions []Condition `json:"conditions"`
	// Warnings say what a node cannot do at present though it may be ready.
	Warnings []string `json:"warnings"`
}

// Condition is one condition for serving. Why says what is missing.
type Condition struct {
	Name string `json:"name"` // stable: joined, leader, regions, lease, disk, serving, replicas, storage
	OK   bool   `json:"ok"`
	Why  string `json:"why,omitempty"`
}

// Joined is the condition that a node belongs to a cluster.
const Joined = "joined"

// DeadLettersView is GET /cluster/dead-letters, of one node.
type DeadLettersView struct {
	Total   uint64           `json:"total"`   // since the start
	Letters []DeadLetterView `json:"letters"` // the latest, newest first
}

// DeadLetterView is one message that reached no entity, or no routee: then Path
// is set, and Type, Shard and Entity are not. The payload is not kept.
type DeadLetterView struct {
	Time   string            `json:"time"` // RFC 3339, UTC
	Type   sharding.TypeName `json:"type"`
	Shard  *sharding.ShardID `json:"shard"`
	Entity string            `json:"entity"` // bytes that are no UTF-8 are replaced; empty for the read token
	Path   string            `json:"path"`   // of a router's message
	From   sharding.NodeID   `json:"from"`   // the node that sent it
	Reason string            `json:"reason"`
	Bytes  int               `json:"bytes"`
}
