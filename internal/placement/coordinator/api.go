package coordinator

import (
	"time"

	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/fleet"
	"github.com/droverhq/drover/internal/placement/health"
	"github.com/droverhq/drover/internal/placement/lease"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/placement/scheduler"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// HomesPerQuestion bounds the shards of one allocate call, so that its fuel and its time do not grow with the type.
const HomesPerQuestion = scheduler.ShardsPerCall

// Config holds what the machine cannot take from the log. Times are limits of this coordinator, not of the cluster.
type Config struct {
	Self              sharding.Member
	RebalanceInterval time.Duration // default 2 s
	MoveCooldown      time.Duration // after a move, before the strategy is asked again; default 2 s
	Settle            time.Duration // before a new node is a candidate; default 1 s
	HandOffTimeout    time.Duration // default 10 s
	// ReplaceAfter is how long a shard with enough other replicas waits for an absent one; default 2 minutes.
	ReplaceAfter time.Duration
	// CopyBudget is the part of a type's state, in per cent, that its strategy may copy in an hour; 0: no limit.
	CopyBudget int
	// CopyRate is the most bytes a second that a node sends as snapshots; 0: an aborted copy is charged in full.
	CopyRate int64
	// SplitSettle is how long both shards of a split stay in place after the switch; default 5 s.
	SplitSettle time.Duration
	// MapPart is how many shards one part of a map update holds at most. With the default, 8 192, and the
	// longest names a part fits into a frame of the transport.
	MapPart int
	// StartWindow is the most StartShard that a member has unanswered; default 1 024. Each waits for
	// the lease, which one renewal brings for all of them, so a second sees many windows; and one
	// fits into a fraction of the queue to the member, where its lease's acknowledgements wait too.
	StartWindow int
	// LongLeaseOnly switches short leases, and so fast failover, off while this coordinator leads.
	LongLeaseOnly bool
	Seed          uint64 // source of the passes' seeds; the answer is in the log
	// Off switches one safety rule off. Only the simulation's mutation tests set it, to see the simulation fail.
	Off Mutations

	// MonitorStrategies has the leader report and enforce findings. It is not part of a Capture: a prediction must show
	// what a strategy does, not its rollback.
	MonitorStrategies bool `cbor:"-" json:"-"`
}

// Mutations names the rules that a mutation test can take out of the coordinator.
type Mutations struct {
	Barrier      bool // act as leader before the barrier has passed
	LeaseMargin  bool // take a lease as lapsed without the margin, and do not wait for the longest TTL as a new leader
	RecheckApply bool // apply plans and homes without checking them again
	Shadow       bool // ask the shadow in the place of the strategy in force, and take what it says at apply too
	AskAll       bool // activate a version though not everybody reads it
	SettleTTL    bool // take a longer lease TTL for settled at once
	Stores       bool // give a shard with state to a member that does not have it
	OldStores    bool // take a store that has gone back to an old state
	LostStores   bool // take a store that was given up for lost
	StaleSets    bool // C2: change a set on a request that is outdated
	Inherit      bool // C3: give a shard to a copy that is not in the set yet
	StaleSplits  bool // switch on the request of an earlier attempt
	Fence        bool // give a shard to its target once that has caught up, without a handoff
	ShardLimit   bool // register a type of any size; the strategy simulator needs that too

	Health  health.Mutations
	Lease   lease.Mutations
	Rules   scheduler.Mutations
	Workers fleet.Mutations
	Names   metadata.NameMutations
}

// Event is what happens to the machine. Events are past tense.
type Event interface{ event() }

// Command is what the machine wants done. Commands are imperative; the shell carries them out in order.
type Command interface{ command() }

type (
	// Ticked carries the time: at least every 100 ms. Wall is ms since 1970.
	Ticked struct{ Wall int64 }
	// Elected: this raft server became leader in Term.
	Elected struct{ Term uint64 }
	// Deposed: it is leader no more.
	Deposed struct{}
	// BarrierDone: everything committed before Term's barrier has been applied here.
	BarrierDone struct{ Term uint64 }
	// Committed is the next entry of the log, on every raft server, in order. Term is the raft log entry's own. More:
	// the next one follows at once, and what is to be done and told because of both waits for it.
	Committed struct {
		Index, Term uint64
		Entry       *protocol.Entry
		More        bool
	}
	// ProposalFailed: raft gave up the entry with this command id.
	ProposalFailed struct {
		Command protocol.Command
		Reason  string
		Refused bool // raft never took it. Else it may be in the log, and be committed yet
	}
	// Received is a control message from an authenticated peer.
	Received struct {
		From    sharding.Member
		Message protocol.Message
	}
	// MemberSeen is Serf's present view of a member: a hint. It is sent when anything changes.
	MemberSeen struct {
		Member sharding.Member
		Status MemberStatus
		Coord  pluginapi.Coord // zero: not known
	}
	// VotersSeen has the servers that vote in Raft's committed configuration. It is sent when they change.
	VotersSeen struct{ Servers []sharding.Incarnation }
	// StrategyAnswered ends an AskStrategy. Homes (allocate) or Plan (rebalance) counts,
	// unless Failure is set. Node indices are those of the Input asked with. The shell
	// has checked the output's shape; the machine checks each home and move again.
	StrategyAnswered struct {
		Ask     uint64
		Homes   pluginapi.Homes
		Plan    pluginapi.Plan
		Failure *StrategyFailure
		Record  [32]byte // digest of the input, to find the record
		// Terms are those of a policy with a Require for the same input, even if the call has failed. It may be nil.
		Terms *constraint.Terms
		// MostShards is how many shards the strategy offers to allocate in one call, or 0.
		MostShards int
	}
	// Requested is an operator's or a node's request, answered by Answer with the same ID.
	Requested struct {
		ID      uint64
		Request Request
	}
)

func (Ticked) event()           {}
func (Elected) event()          {}
func (Deposed) event()          {}
func (BarrierDone) event()      {}
func (Committed) event()        {}
func (ProposalFailed) event()   {}
func (Received) event()         {}
func (VotersSeen) event()       {}
func (MemberSeen) event()       {}
func (StrategyAnswered) event() {}
func (Requested) event()        {}

// MemberStatus is Serf's word on a member.
type MemberStatus uint8

// The statuses.
const (
	MemberUp MemberStatus = iota
	MemberSuspect
	MemberFailed
	MemberLeft
)

// String gives the name that HTTP uses.
func (s MemberStatus) String() string {
	switch s {
	case MemberUp:
		return "up"
	case MemberSuspect:
		return "unreachable"
	case MemberFailed:
		return "failed"
	case MemberLeft:
		return "left"
	}
	return "unknown"
}

// StrategyFailure says why a strategy gave no decision. Clock verdicts (budget) are counted apart and never roll back.
type StrategyFailure struct {
	Verdict string // trap, fuel, depth, output, budget, missing (module not here)
	Detail  string
}

// String gives verdict and detail on one line.
func (f *StrategyFailure) String() string { return f.Verdict + ": " + f.Detail }

// Request is one of the request types below.
type Request interface{ request() }

type (
	// CreateCluster makes the first entry of a new log.
	CreateCluster struct{ Body protocol.CreateCluster }
	// DrainNode starts or ends a drain of a node by name.
	DrainNode struct {
		Node sharding.NodeID
		On   bool
		// Persist makes the drain outlast restarts of the node. It needs cluster version 10.
		Persist bool
	}
	// DrainType starts or ends a drain of one type from a node. The node's other types are not affected.
	DrainType struct {
		Node sharding.NodeID
		Type sharding.TypeName
		On   bool
	}
	// SwapStrategy activates Spec. The shell has stored the module on a majority of the
	// voters before. Expect is the number (Seq) of the strategy to replace, nil: whichever
	// is in force when the request comes in. A swap that was overtaken answers conflict.
	SwapStrategy struct {
		Type   sharding.TypeName
		Spec   protocol.StrategySpec
		Expect *uint64
		Cause  protocol.Cause
	}
	// SetShadow runs Spec beside the strategy of a type, without effect; a Spec without a module ends that.
	// The shell has stored the module on a majority of the voters before. Expect and Shadow are the numbers
	// of the strategy and of the shadow that the request is about, nil: whichever there are when it comes in.
	SetShadow struct {
		Type           sharding.TypeName
		Spec           protocol.StrategySpec
		Expect, Shadow *uint64
	}
	// PromoteShadow activates the shadow; Expect and Shadow as in SetShadow.
	PromoteShadow struct {
		Type           sharding.TypeName
		Expect, Shadow *uint64
	}
	// RollBack activates the strategy that worked before the one in force; Expect as in SwapStrategy.
	RollBack struct {
		Type   sharding.TypeName
		Expect *uint64
	}
	// MoveShard moves one shard to a node, whatever the strategy thinks. To its owner: a move that is being copied
	// ends.
	MoveShard struct {
		Type  sharding.TypeName
		Shard sharding.ShardID
		To    sharding.NodeID
		Name  string // of a named shard, instead of Shard
	}
	// PinShard keeps a shard on a node; the empty node lifts the pin.
	PinShard struct {
		Type  sharding.TypeName
		Shard sharding.ShardID
		Node  sharding.NodeID
		Name  string // of a named shard, instead of Shard
		// Restored marks a pin from a backup, whose worker may not have joined yet.
		Restored bool
	}
	// RecoverShard gives up for lost the store that a shard waits for, with all that it has. Its shards go on from
	// the best copy there is, or begin anew.
	RecoverShard struct {
		Type  sharding.TypeName
		Shard sharding.ShardID
	}
	// SetMinReplicas sets a type's min_replicas.
	SetMinReplicas struct {
		Type sharding.TypeName
		Min  uint8
	}
	// Pause pauses or resumes all rebalancing.
	Pause struct{ On bool }
	// PutServer and RemoveServer note raft servers.
	PutServer    struct{ Body protocol.PutServer }
	RemoveServer struct{ Body protocol.RemoveServer }
	// ForgetNode drops a dead node's regions once its lease has lapsed; until
	// then it answers refused and says how long that takes.
	ForgetNode struct{ Node sharding.NodeID }
	// Configure changes the cluster-wide settings.
	Configure struct{ Settings protocol.Settings }
	// ActivateVersion lets everything be written that a version has brought. Servers are all in raft's
	// configuration, which the shell keeps as it is until the answer: a server that came in meanwhile would have
	// been asked by nobody.
	ActivateVersion struct {
		Version uint8
		Servers []sharding.Incarnation
	}
)

func (CreateCluster) request()   {}
func (DrainNode) request()       {}
func (DrainType) request()       {}
func (SwapStrategy) request()    {}
func (SetShadow) request()       {}
func (PromoteShadow) request()   {}
func (RollBack) request()        {}
func (MoveShard) request()       {}
func (PinShard) request()        {}
func (RecoverShard) request()    {}
func (SetMinReplicas) request()  {}
func (Pause) request()           {}
func (PutServer) request()       {}
func (RemoveServer) request()    {}
func (ForgetNode) request()      {}
func (Configure) request()       {}
func (ActivateVersion) request() {}

type (
	// Propose appends an entry to the log (leader only). The shell answers with Committed or ProposalFailed.
	Propose struct{ Entry *protocol.Entry }
	// Barrier asks raft for a barrier in Term; the shell answers BarrierDone, or Deposed.
	Barrier struct{ Term uint64 }
	// Send sends a control message to a member, this node included.
	Send struct {
		To      sharding.Member
		Message protocol.Message
	}
	// Broadcast sends Leading to every member that Serf knows as up, this node included.
	Broadcast struct{ Message protocol.Message }
	// AskStrategy runs a strategy call; Input is complete (candidates, owners,
	// busy, pins, loads, coordinates, config).
	AskStrategy struct {
		Ask    uint64
		Type   sharding.TypeName
		Spec   protocol.StrategySpec
		Op     pluginapi.Op
		Input  *pluginapi.Snapshot
		Shards []uint32 // allocate
		Class  string   // the selector of the names that the call is about; each has its own memo
		// Classes has the selectors of all classes that have a name to run.
		Classes []string
		// Shadow is the same question to the type's shadow; nil: there is none. Nothing
		// that comes of it is an event of this machine, so that it has no effect.
		Shadow *ShadowAsk
		// Term is the leader's, and Seq the number of the active strategy. A memo lasts until one of them changes.
		Term, Seq uint64
	}
	// PrepareStrategy: a strategy became active (told on every server), or this server leads
	// now: the shell fetches, compiles and warms it. Where it can't be had, AskStrategy is
	// answered with the failure "missing": then nothing moves, and hash gives homes unless it may have a Require.
	PrepareStrategy struct {
		Type sharding.TypeName
		Spec protocol.StrategySpec
	}
	// PrepareShadow: likewise, of a shadow; a Spec without a module: the type has none any more.
	PrepareShadow struct {
		Type sharding.TypeName
		Spec protocol.StrategySpec
	}
	// TransferLeadership asks Raft to make the first voter among To the leader, because this node is unfit to lead.
	TransferLeadership struct {
		To       []sharding.Incarnation // empty: any voter
		Why      string
		Optional bool // only if To has a majority of the voters
		Urgent   bool // its disk delays commits so much that workers are about to lose their leases
	}
	// Answer ends a Requested. Err "" is success.
	Answer struct {
		ID   uint64
		Err  string
		Code string // "" or one of the Code… constants

		Edit *EditOutcome // of an EditNames that has succeeded
	}
	// Note tells of something that people want to see: events, log, metrics. Only the leader's machine makes notes.
	Note struct {
		Kind  string // stable, one of the Note… constants
		Level NoteLevel
		Type  sharding.TypeName
		Shard sharding.ShardID
		Node  sharding.NodeID
		Count int    // of shards or moves, where a kind is about several
		Text  string // a sentence
	}
)

// ShadowAsk is a question to a shadow. Term, Against and Seq tell which comparison it belongs
// to: a new leader, another strategy in force and another shadow each begin a new one.
type ShadowAsk struct {
	Term    uint64 // of the leader that asks
	Against uint64 // number of the strategy in force
	Seq     uint64 // number of the shadow
	Spec    protocol.StrategySpec
	Input   *pluginapi.Snapshot // the same but for the shadow's configuration and its moves_per_pass
}

// Kinds of Note.
const (
	NoteShardsHomed      = "shards_homed" // Text says how many and why
	NoteShardMoved       = "shard_moved"  // Node is the new owner
	NoteHandOffStarted   = "handoff_started"
	NoteHandOffTimedOut  = "handoff_timed_out"
	NoteShardFenced      = "shard_fenced"
	NoteShardReleased    = "shard_released" // a fenced shard is free
	NoteShardsFreed      = "shards_freed"   // the owner is gone or has stopped
	NoteMemberRegistered = "member_registered"
	NoteMemberGone       = "member_gone"
	NoteMemberUnhealthy  = "member_unhealthy"
	NoteMemberHealthy    = "member_healthy"
	NoteTypeDropped      = "type_dropped"
	NoteReshard          = "reshard" // started, paused or complete; Count is the number of shards
	NoteSplitAborted     = "split_aborted"
	NoteStoreGivenUp     = "store_given_up"          // Node had it
	NoteMoveAborted      = scheduler.NoteMoveAborted // Node keeps the shard
	NoteCopyFailed       = "copy_failed"             // Node had it, or was to get it
	NoteStandbysPromoted = "standbys_promoted"       // Node owned the shards
	NoteMinReplicasSet   = "min_replicas_set"        // Count is the new value
	NoteRuleSet          = "rule_set"
	NoteStoreEvicted     = "store_evicted" // Node has come back with an outdated disk
	NoteLeaseLapsed      = "lease_lapsed"
	NoteStrategySet      = "strategy_set"
	NoteStrategyFailed   = "strategy_failed"
	NoteStrategyFinding  = "strategy_finding"
	NoteStrategyReverted = "strategy_reverted"
	NoteShadowSet        = "shadow_set"
	NoteShadowEnded      = "shadow_ended"
	NotePassPlanned      = scheduler.NotePassPlanned
	NoteStandbysPlanned  = scheduler.NoteStandbysPlanned
	NoteCopiesDeferred   = scheduler.NoteCopiesDeferred // by the copy budget
	NoteVersionActivated = "version_activated"
	NoteSettingsChanged  = "settings_changed"
	NoteEntryRefused     = "entry_refused"            // a proposal of this leader changed nothing when it was applied
	NoteNoCandidates     = scheduler.NoteNoCandidates // no node may be the home of a shard that needs one
	NoteNoHome           = scheduler.NoteNoHome       // the strategy leaves shards without one
)

// NoteLevel grades a Note.
type NoteLevel uint8

// The levels.
const (
	Info NoteLevel = iota
	Warn
)

func (Propose) command()            {}
func (Barrier) command()            {}
func (Send) command()               {}
func (Broadcast) command()          {}
func (AskStrategy) command()        {}
func (PrepareStrategy) command()    {}
func (PrepareShadow) command()      {}
func (TransferLeadership) command() {}
func (Answer) command()             {}
func (Note) command()               {}
