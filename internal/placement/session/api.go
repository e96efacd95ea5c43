package session

import (
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Config configures the node's session with the coordinator.
type Config struct {
	Self       sharding.Member
	Info       protocol.NodeInfo
	Regions    []protocol.RegionInfo
	Offers     map[sharding.TypeName]TypeOffer // of Regions; the zero value changes nothing
	Supersedes []sharding.Incarnation
	// of the cluster this node has been part of (data_dir); zero: the first RegisterAck tells
	ClusterID     sharding.Incarnation
	RegisterEvery time.Duration // default 5 s
	// Seen is the index of the newest map under which an earlier process has written to the node's store.
	Seen uint64
	// Confirmed is the count of the latest ConfirmStore to an earlier process.
	Confirmed protocol.ConfirmedCount
}

// Event happens to a Session.
type Event interface{ event() }

// Command is what a Session wants done.
type Command interface{ command() }

// Events of the Session.
type (
	// Ticked carries the time, at least every 50 ms.
	Ticked struct{}
	// DirectiveReceived is a control message that came over a connection of an authenticated peer.
	DirectiveReceived struct {
		From        sharding.Member
		Coordinator bool // the peer may be a coordinator (role in its certificate, or keyed handshake)
		Message     protocol.Directive
	}
	// LeaderHinted is what raft (on a raft server) says of the leader: it helps to register sooner and grants nothing.
	LeaderHinted struct {
		Leader sharding.Member
		Term   uint64
	}
	// MembershipChanged: Serf saw a change. The session registers again.
	MembershipChanged struct{}
	// StrategyFiled: this node's file names another strategy for a type now. The session registers again, so that the
	// cluster knows.
	StrategyFiled struct {
		Type      sharding.TypeName
		Strategy  protocol.StrategySpec
		Findings  protocol.FindingPolicy
		Rejection protocol.Rejection
		TypeOffer
	}
	// SettingsFiled has the regions of a reloaded file. The session takes their rules, min_replicas and worker
	// settings, and registers again if one has changed.
	SettingsFiled struct{ Regions []protocol.RegionInfo }
	// TagsChanged replaces the node's tags. The session registers again.
	TagsChanged struct{ Tags map[string]string }
	// LoadMeasured is what the next renewal reports.
	LoadMeasured struct{ Load protocol.NodeLoad }
	// StoreCounted: the node's store has come as far as that. The shell tells it before any other event, so that a
	// renewal covers whatever has left the node before.
	StoreCounted struct{ Count protocol.StoreCount }
	// OwnedReported is what the regions serve, all types; the shell sends it after OwnedChanged. The next Register
	// tells it.
	OwnedReported struct{ Owned []protocol.TypeShards }
	// RenewRequested passes on a region's RenewNow.
	RenewRequested struct{}
	// StopRequested begins leaving: with Drain all shards are handed off first; without, the regions stop where they
	// are. Both end with Drained, and the node goes on routing until then.
	StopRequested struct{ Drain bool }
)

func (Ticked) event()            {}
func (DirectiveReceived) event() {}
func (LeaderHinted) event()      {}
func (MembershipChanged) event() {}
func (StrategyFiled) event()     {}
func (SettingsFiled) event()     {}
func (TagsChanged) event()       {}
func (LoadMeasured) event()      {}
func (StoreCounted) event()      {}
func (OwnedReported) event()     {}
func (RenewRequested) event()    {}
func (StopRequested) event()     {}

// Commands of the Session.
type (
	// SendLeader sends a control message to the present leader.
	SendLeader struct {
		To      sharding.Member
		Message protocol.Message
	}
	// ToRegion hands an event to the region of a type (every region where Type is empty).
	ToRegion struct {
		Type  sharding.TypeName
		Event RegionEvent
	}
	// DropDirective: an order that did not count; the shell counts it by Reason and logs it at WARN.
	DropDirective struct {
		From   sharding.Member
		Kind   protocol.FrameKind
		Term   uint64
		Reason DropReason
	}
	// MapAdvanced: ShardMapChanged on this node.
	MapAdvanced struct{ Revision sharding.Revision }
	// RegionRefused: the coordinator refuses a region, with the reason (numbers of shards differ, …), or the whole
	// node. The node ends with it, but for RefusedOldStore: the session goes on asking.
	RegionRefused struct{ Refusal protocol.Refusal }
	// BeginStore has the node's store begin under a number, durably. StoreCounted tells once it has. Until then the
	// session asks for no lease.
	BeginStore struct{ Start uint64 }
	// ConfirmStore has the node's store persist a count that the log has recorded. Nothing waits for that.
	ConfirmStore struct{ Count protocol.ConfirmedCount }
	// LeaderChanged: the session follows another leader now; zero: none.
	LeaderChanged struct {
		Leader sharding.Member
		Term   uint64
	}
	// Registered: RegisterAck came; the node is part of the cluster with this ID.
	Registered struct {
		ClusterID sharding.Incarnation
		Term      uint64
	}
	// Drained: what StopRequested began has ended, nothing is owned or served any more.
	Drained struct{}
)

func (SendLeader) command()    {}
func (ToRegion) command()      {}
func (DropDirective) command() {}
func (MapAdvanced) command()   {}
func (RegionRefused) command() {}
func (BeginStore) command()    {}
func (ConfirmStore) command()  {}
func (LeaderChanged) command() {}
func (Registered) command()    {}
func (Drained) command()       {}

// DropReason says why a directive did not count.
type DropReason uint8

// The reasons.
const (
	DropNotCoordinator DropReason = iota // peer may not be a coordinator
	DropNotLeader                        // not the leader of that term
	DropStaleTerm
	DropIncarnation
	DropCluster // of another cluster
	DropRenewal // acknowledges no renewal of this node that is still open
)

// String returns the metric label.
func (r DropReason) String() string {
	switch r {
	case DropNotCoordinator:
		return "not_coordinator"
	case DropNotLeader:
		return "not_leader"
	case DropStaleTerm:
		return "stale_term"
	case DropIncarnation:
		return "incarnation"
	case DropCluster:
		return "cluster"
	case DropRenewal:
		return "renewal"
	}
	return "unknown"
}
