package scheduler

import (
	"slices"
	"time"

	"github.com/droverhq/drover/internal/placement/constraint"
	"github.com/droverhq/drover/internal/placement/health"
	"github.com/droverhq/drover/internal/placement/metadata"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/pluginapi"
	"github.com/droverhq/drover/sharding"
)

// View is the cluster as the scheduler of one type sees it. The scheduler must not change what a method returns.
type View struct {
	*metadata.Type       // what the log says
	Leader               // what only the leader knows
	Fleet          Fleet // and knows of its workers; nil unless it is a worker type

	config      *Config         // set by New
	constraints *constraint.Set // likewise

	offer       offer // set by Scheduler.Finish
	awaitsTerms bool  // an owner has been refused for lack of the policy's terms
}

// Session is the leader's contact with a member.
type Session struct {
	Synced   bool // it has registered with this leader
	Survivor bool // it was registered when this leader's term began
	SettleAt sharding.Instant
}

// Leader is the leader itself: its time, its contact with the members, its log and its output.
type Leader interface {
	Now() sharding.Instant
	// Swapping reports whether an entry is on its way into the log that may activate another strategy.
	Swapping() bool
	// Overdue reports whether expired leases are waiting to be committed. They come before all other work.
	Overdue() bool
	Random() uint64

	// Leading returns the scheduler of the type that this one is co-located with, or nil. This type has at least as
	// many shards, and that one follows no other.
	Leading() *Scheduler
	// SplitDelay returns when a shard that has just been split may leave a draining node, or 0 if it may now.
	SplitDelay(i uint32) sharding.Instant
	// Age returns for how long a shard has had its owner, or has been kept without one, and the cluster version of
	// the entry that began it. If this server has not applied that entry, it returns a lower bound and 0.
	Age(i uint32) (age time.Duration, version uint8)
	// Size returns the larger of a shard's measured and declared figures for a metric, or protocol.NoFigure.
	Size(metric string, i uint32) protocol.Figure
	// ForgetMetrics makes the metrics of a shard unknown.
	ForgetMetrics(i uint32)
	// Input describes the cluster to a strategy. members has the process of each of its nodes. Shards with state for
	// which held is true are shown as pinned.
	Input(candidates []sharding.Member, held func(shard uint32) bool) (
		in *pluginapi.Snapshot, members []sharding.Member,
	)

	// Living returns the members that have settled, hold a lease and are not leaving, in order.
	Living() []sharding.Member
	Session(sharding.Member) Session
	// Alive reports whether a member holds a lease and is not leaving.
	Alive(sharding.Member) bool
	// Registering reports whether some registration is on its way into the log.
	Registering() bool
	// Superseded reports whether a node with an empty store has joined since the node of a store was last heard.
	Superseded(store sharding.Incarnation) bool

	Health() *health.Detector
	// Full reports whether a member's store takes no new data.
	Full(sharding.Member) bool
	// FullNodes returns the living members whose stores take no new data.
	FullNodes() []sharding.Member
	// DiskSpace returns how many more bytes of standbys a member should get. It may be negative or infinite.
	DiskSpace(sharding.Member) float64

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
	// AskIdle completes and sends a question. The answer is given to Scheduler.OwnerAnswered.
	AskIdle(owner sharding.Member, ask *protocol.AskIdle)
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

func (v *View) ownerOf(i uint32) *metadata.Node { return v.Node(v.Owners()[i]) }

// isAbsent reports whether no registered node has a store. It is false for a vacant place.
func (v *View) isAbsent(store sharding.Incarnation) bool {
	return !store.IsZero() && !v.NodeWith(store).Registered
}

// hasAbsentReplica reports whether one of a shard's in-sync replicas is absent.
func (v *View) hasAbsentReplica(i uint32) bool {
	c := v.Shard(i).Copies
	return c != nil && slices.ContainsFunc(c.Set, v.isAbsent)
}

func (v *View) rankOf(who sharding.Member) int { return v.NodeOf(who).Rank }

// grade returns a member's severity. It includes a full or faulty store, of which the leader knows before the
// log does.
func (v *View) grade(who sharding.Member) (grade metadata.Severity) {
	if !v.config.Off.Candidates && (v.Fleet == nil || !v.Fleet.SharesFault(who)) {
		grade = v.NodeOf(who).Severity
	}
	if v.HasReplicas() && v.Full(who) {
		grade |= metadata.Unwritable
	}
	return grade
}

func (v *View) severityOf(conditions protocol.Conditions) metadata.Severity {
	return metadata.SeverityOf(v.Name(), v.SurvivesMove(), v.HasReplicas(), conditions)
}

// mustLeave reports whether a shard has to leave its owner. A forbidden node that has inherited it was only to copy it
// away.
func (v *View) mustLeave(owner *metadata.Node, i uint32) bool {
	return owner.Drains || owner.Forbidden && (v.Inherited(i) || v.config.OffRules.Keep)
}

// hasToLeave reports whether a shard is being drained or evacuated.
func (v *View) hasToLeave(i uint32) bool {
	owner := v.ownerOf(i)
	return v.mustLeave(owner, i) || owner.Severity.Sheds()
}

// needsCopy reports whether an intent has a target, which lacks the shard's state.
func (v *View) needsCopy(in *Intent) bool {
	shard := v.Shard(in.Shard)
	return !in.Target.IsZero() && shard.HasState && !shard.Copies.Has(v.NodeOf(in.Target).Store)
}

// hasModule reports whether there is a strategy to ask.
func (v *View) hasModule() bool {
	seq, spec := v.Strategy()
	return seq != 0 && spec.Digest != [32]byte{}
}

// nextInterval returns when to try again what no event will make possible.
func (v *View) nextInterval() sharding.Instant {
	return v.Now().Add(v.config.RebalanceInterval)
}
