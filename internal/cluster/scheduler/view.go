package scheduler

import (
	"time"

	"github.com/droverhq/drover/internal/cluster/health"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
	"github.com/droverhq/drover/sharding/protocol"
)

// View is the cluster as the scheduler of one type sees it. The scheduler must not change what a method returns.
type View interface {
	Shards
	Nodes
	Leader
}

// Shards is the replicated state of the type.
type Shards interface {
	Name() sharding.TypeName
	NumShards() uint32
	// SurvivesMove is false for a type in memory, whose state a move discards.
	SurvivesMove() bool
	// HasReplicas reports whether the type keeps its state in the stores of nodes.
	HasReplicas() bool
	// Strategy returns the active strategy and its number. The number is 0 if there has never been one.
	Strategy() (seq uint64, spec *protocol.StrategySpec)
	// LastPass returns the log index, seed and time of the last rebalance.
	LastPass() (index, seed uint64, now int64)
	// Resharding reports whether the number of shards is changing.
	Resharding() bool
	StandbysWanted() int
	// HasStandbys reports whether any shard has ever had a second replica.
	HasStandbys() bool
	AnyServed() bool
	// HasRequire reports whether the type has the rule require.
	HasRequire() bool
	// HasPreference reports whether the type has the rule prefer.
	HasPreference() bool
	// LeastCounted returns how many replicas of each shard require wants on counted nodes, or 0.
	LeastCounted() int
	// Leading returns the scheduler of the type that this one is co-located with, or nil. This type has at least as
	// many shards, and that one follows no other.
	Leading() *Scheduler
	// Requirements completes the sentence "An owner must …".
	Requirements() string

	Shard(i uint32) Shard
	// Owners returns the slot of each shard's owner.
	Owners() []uint32
	// ShardsOf returns the shards that a node owns or is the target of, in ascending order.
	ShardsOf(slot uint32) []uint32
	// Replicas returns the replicas of a shard that has state.
	Replicas(i uint32) protocol.Copies
	// Settled reports whether a shard is served, and its in-sync set is exactly its owner and its standbys.
	Settled(i uint32) bool
	// Busy reports whether a shard is moving, or its new owner has not started it yet.
	Busy(i uint32) bool
	// Aborted reports whether the last decision about a shard was to abort its move, and why.
	Aborted(i uint32) (reason string, aborted bool)
	// InSplit reports whether a shard is the parent or the child of an unfinished split.
	InSplit(i uint32) bool
	// SplitDelay returns when a shard that has just been split may leave a draining node, or 0 if it may now.
	SplitDelay(i uint32) sharding.Instant
	// Parent returns the shard from which a shard is being split, if it does not serve its entities yet.
	Parent(i uint32) (parent uint32, splitting bool)
	// Held reports whether a pin or a split keeps a shard on its owner.
	Held(i uint32) bool
	// Inherited reports whether a shard's owner has it only until it can be copied away, if that node is forbidden.
	Inherited(i uint32) bool
	// Pin returns the node to which a shard is pinned. It is "" if there is none, or that node is forbidden.
	Pin(i uint32) sharding.NodeID
	// Pinned returns the pinned shards in ascending order.
	Pinned() []uint32
	// CheckMove returns why the log would refuse a move now.
	CheckMove(protocol.Move) error

	// Input describes the cluster to a strategy. members has the process of each of its nodes. Shards with state for
	// which held is true are shown as pinned.
	Input(candidates []sharding.Member, held func(shard uint32) bool) (
		in *pluginapi.Snapshot, members []sharding.Member,
	)
	// Layout calls a function for each shard that has an owner and has or had a standby, until that returns false. The
	// nodes are indices of stores, OtherNode or NoNode.
	Layout(stores []sharding.Incarnation, visit func(Placement) bool)
}

// Shard is the state of one shard.
type Shard struct {
	State    protocol.ShardState
	Owner    uint32 // a slot; 0: none
	Target   uint32 // likewise
	Epoch    sharding.Epoch
	HasState bool             // in the store of some node
	Copies   *protocol.Copies // nil if it has never had a second replica
}

// copying reports whether the shard is served while its state is copied to the target of a move.
func (s Shard) copying() bool { return s.State == protocol.Homed && s.Target != 0 }

// The nodes of a Placement that are not indices.
const (
	OtherNode = -1
	NoNode    = -2
)

// Placement has the nodes of a shard's replicas: see Shards.Layout.
type Placement struct {
	Shard    uint32
	Owner    int
	Standbys [protocol.MaxStandbys]int
	Settled  bool
}

// Nodes is what the log and the leader know of the nodes. A method that finds no node returns the zero Node.
type Nodes interface {
	// Slots returns those of the registered members, ordered by member.
	Slots() []uint32
	Node(slot uint32) *Node
	NodeOf(sharding.Member) *Node
	// NodeNamed returns the newest registered process of a node.
	NodeNamed(sharding.NodeID) *Node
	// NodeWith returns the registered process that has a store.
	NodeWith(store sharding.Incarnation) *Node
	// LastNodeWith returns the newest process of the node that had a store last. It may have another store now.
	LastNodeWith(store sharding.Incarnation) *Node
	// ShardCount returns how many shards of all types a node owns or is about to.
	ShardCount(slot uint32) int
	// Holders returns the slots of the nodes that could inherit a shard, by store.
	Holders() map[sharding.Incarnation]uint32
	// SuccessorOrder is how the log chooses among the replicas of a shard without an owner. Lower is better.
	SuccessorOrder(slot uint32) int

	// Living returns the members that have settled, hold a lease and are not leaving, in order.
	Living() []sharding.Member
	Session(sharding.Member) Session
	// Alive reports whether a member holds a lease and is not leaving.
	Alive(sharding.Member) bool
	// Registering reports whether some registration is on its way into the log.
	Registering() bool
	// LeftSince reports whether a node has left the cluster at a log index or later, and has not come back.
	LeftSince(index uint64) bool
	// Superseded reports whether a node with an empty store has joined since the node of a store was last heard.
	Superseded(store sharding.Incarnation) bool

	Health() *health.Detector
	// Full reports whether a member's store takes no new data.
	Full(sharding.Member) bool
	// FullNodes returns the living members whose stores take no new data.
	FullNodes() []sharding.Member
	// DiskSpace returns how many more bytes of standbys a member should get. It may be negative or infinite.
	DiskSpace(sharding.Member) float64
}

// Node is a process of a node, as it concerns one type. If it is not registered, it has only a Slot and a Member.
type Node struct {
	Slot       uint32
	Member     sharding.Member
	Registered bool

	Store      sharding.Incarnation
	Zone       string
	Capacity   uint64
	Conditions protocol.Conditions
	Severity   Severity

	Hosts     bool // it has the type, and its role
	Drains    bool // it gives up its shards and standbys of the type
	Ends      bool // it drains because its process is shutting down
	Departing bool // it drains, and has no time or no means to copy state first

	Forbidden    bool // by the rule require
	DrainsByRule bool // it drains only because it is forbidden, and an operator has confirmed that
	Counted      bool // by the term atleast of require
	Rank         int  // by the rule prefer; lower is better
}

// Eligible reports whether the log lets the node get a shard or a standby.
func (n *Node) Eligible() bool { return n.Hosts && !n.Drains && !n.Forbidden }

// Keeps reports whether the node is forbidden, but keeps what it has until an operator confirms that.
func (n *Node) Keeps() bool { return n.Forbidden && !n.Drains }

// Session is the leader's contact with a member.
type Session struct {
	Synced   bool // it has registered with this leader
	Survivor bool // it was registered when this leader's term began
	SettleAt sharding.Instant
}

// Leader is the leader itself: its time, its log and its output.
type Leader interface {
	Now() sharding.Instant
	// Version returns the active cluster version.
	Version() uint8
	// Index returns that of the last applied entry.
	Index() uint64
	Paused() bool
	LeaseTTL() time.Duration
	// Overdue reports whether expired leases are waiting to be committed. They come before all other work.
	Overdue() bool
	Random() uint64

	// Charge counts work against the time of this step.
	Charge(count int, each time.Duration)
	// HasTime reports whether background work may go on in this step.
	HasTime() bool
	// Fits reports whether work that cannot be sliced may be done in this step.
	Fits(count int, each time.Duration) bool

	// Propose appends an entry. done is called once, in a later step.
	Propose(e *protocol.Entry, done func(Result))
	// Ask starts a strategy call. Its end is given to Scheduler.Finish.
	Ask(*Call)
	Note(Note)
}

// Result is what became of a proposal.
type Result struct {
	Applied bool
	Unknown bool     // it was not appended, or leadership ended first
	Moved   []uint32 // the shards whose moves a PlanMoves has started
}

// Note is an event for the operator.
type Note struct {
	Kind    string
	Warning bool
	Shard   uint32
	Node    sharding.NodeID
	Count   int
	Text    string
}

// The kinds of Note.
const (
	NoteMoveAborted     = "move_aborted"
	NotePassPlanned     = "pass_planned"
	NoteStandbysPlanned = "standbys_planned"
	NoteCopiesDeferred  = "copies_deferred"
	NoteNoCandidates    = "no_candidates"
	NoteNoHome          = "no_home"
)
