package region

import (
	"time"

	"github.com/droverhq/drover/internal/placement/session"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// Mutations names the rules that a mutation test can take out of a region.
type Mutations struct {
	EpochCheck bool // serve whatever arrives for a shard that was ever owned, and let effects of an old epoch pass
	Holds      bool // deliver a sender's direct messages at once after a move
	Lease      bool // never suspend
	Refusal    bool // keep asks for an unreachable owner until their deadline
	SplitOrder bool // let direct messages to a child overtake those sent to its parent
}

// Event happens to a Region. The events that come from the session are declared in its package.
type Event interface{ session.RegionEvent }

// Command is what a Region wants done.
type Command interface{ command() }

// Config configures the region of one type on one node.
type Config struct {
	Self         sharding.Member
	Type         sharding.TypeName
	NumShards    uint32
	KeySeparator string        // see sharding.ShardOfEntity
	Hosts        bool          // false: proxy region
	Budget       Budget        // bounds the buffers; default: one of its own, of MaxMessages and MaxBytes
	MaxMessages  int           // default 100 000
	MaxBytes     int           // default 64 MiB
	AskHomeEvery time.Duration // repeat GetShardHome for buffered shards, and unanswered reports; default 500 ms
	// HoldFor bounds a hold whose end got lost with some third node's stream; default 5 s. Then order is kept and what
	// comes late is dropped.
	HoldFor time.Duration
	// ShortLease must cover each reply, in addition to the long lease. nil: the type needs none.
	ShortLease interface{ Covers(sharding.Instant) bool }
	Off        Mutations
}

// Events of a Region. Of those that each message brings (Submitted, Arrived, EffectReady) there are direct calls too:
// Region.Submit, Region.Arrive and Region.Answer.
type (
	// Ticked carries the time, at least every 50 ms.
	Ticked struct{}
	// Submitted is a message of this node's own senders. Deadline 0: none. Payload must not change until the message
	// has left.
	Submitted struct {
		Mode     protocol.Mode
		Ask      uint64
		Deadline sharding.Instant
		Command  protocol.Command
		Waiting  protocol.Chain
		Trace    string
		Entity   string
		Payload  []byte
	}
	// Arrived is a Deliver from a peer. The region owns and changes it from here on.
	Arrived struct {
		From    sharding.Member
		Deliver *protocol.Deliver
	}
	// SenderMovedArrived and SenderDoneArrived: see protocol.
	SenderMovedArrived struct {
		From    sharding.Member
		Message protocol.SenderMoved
	}
	SenderDoneArrived struct {
		From    sharding.Member
		Message protocol.SenderDone
	}
	// PeerClosed: the data stream FROM this member has ended; what it carried and has not arrived never will.
	PeerClosed struct{ Peer sharding.Member }
	// PeerDown: no data stream TO this member stands now. PeerUp: one does. A member is taken to be up until
	// PeerDown; the shell says that of each one to which it has no stream, before any record names it as an owner. So
	// no message is given to a connection that has yet to be made.
	PeerDown struct{ Peer sharding.Member }
	// PeerUnreachable is PeerDown on a node that is partitioned from the peer, whose shards will not move for that.
	// Until the next PeerUp or PeerDown, asks for them are refused, so that their callers can try another node.
	PeerUnreachable struct{ Peer sharding.Member }
	PeerUp          struct{ Peer sharding.Member }
	// ShardStopped: every entity of the shard has ended its Stop, durably, or was killed.
	ShardStopped struct {
		Shard sharding.ShardID
		Epoch sharding.Epoch
	}
	// EffectReady: entity code of (Shard, Epoch) wants a reply (or, later, a tell or append) to leave.
	EffectReady struct {
		Shard sharding.ShardID
		Epoch sharding.Epoch
		To    sharding.Member
		Reply protocol.Reply
	}
	// HomeWanted: a ShardRef was taken; the shard is placed if it has no home.
	HomeWanted struct{ Shard sharding.ShardID }
	// ShortLeaseRenewed says that Config.ShortLease holds again, after a check has failed. The region holds its
	// replies back until then.
	ShortLeaseRenewed struct{}
	// Forsaken: this node ends, and nobody is left who could take a shard. Whoever waits here for an answer hears at
	// once that his message was not begun. Nothing ends that.
	Forsaken struct{}
)

func (Ticked) RegionEvent()             {}
func (Submitted) RegionEvent()          {}
func (Arrived) RegionEvent()            {}
func (SenderMovedArrived) RegionEvent() {}
func (SenderDoneArrived) RegionEvent()  {}
func (PeerClosed) RegionEvent()         {}
func (PeerUnreachable) RegionEvent()    {}
func (PeerDown) RegionEvent()           {}
func (PeerUp) RegionEvent()             {}
func (ShardStopped) RegionEvent()       {}
func (EffectReady) RegionEvent()        {}
func (HomeWanted) RegionEvent()         {}
func (ShortLeaseRenewed) RegionEvent()  {}
func (Forsaken) RegionEvent()           {}

// Commands of a Region. *Transmit and *DeliverLocal are pointers, which the region uses again where it can: see
// Submit.
type (
	// Transmit sends a data frame to a member (never this one), in order. Frames for a member without a stream may be
	// dropped.
	Transmit struct {
		To      sharding.Member
		Message protocol.Message // *Deliver, *Reply, *SenderMoved, *SenderDone
	}
	// Reach: something waits for a stream to this member; begin to make one, unless that is under way. It is repeated
	// while it matters.
	Reach struct{ To sharding.Member }
	// DeliverLocal gives a message to an entity of (Shard, Epoch), in order. The runtime begins none of it once the
	// shard's lease has passed. Entity aliases the frame that brought it: clone it to keep it.
	DeliverLocal struct {
		Shard   sharding.ShardID
		Epoch   sharding.Epoch
		Deliver *protocol.Deliver
	}
	// StartLocal: the shard is owned and covered; entities may start. ExtendLocal follows and tells until when.
	StartLocal struct {
		Shard sharding.ShardID
		Epoch sharding.Epoch
	}
	// ExtendLocal: the lease of the started shards named holds until Until, and those that were suspended go on.
	// SuspendLocal: it has lapsed or was taken; begin nothing, keep what is in memory. The region never changes
	// such a list, and gives the same one again while the shards stay the same.
	ExtendLocal struct {
		Shards []protocol.ShardEpoch
		Until  sharding.Instant
	}
	SuspendLocal struct{ Shards []protocol.ShardEpoch }
	// StopLocal: let the entities of the shard handle what is in their mailboxes, then stop each; answer ShardStopped.
	// In a handoff they handle only what they can within a grace period, and the rest is Returned.
	StopLocal struct {
		Shard sharding.ShardID
		Epoch sharding.Epoch
		// HandOff says that the shard gets another owner, so messages that were not handled may be Returned.
		HandOff bool
	}
	// KillLocal: drop the entities without Stop, nothing of theirs leaves; no answer.
	KillLocal struct {
		Shard sharding.ShardID
		Epoch sharding.Epoch
	}
	// ReplyLocal ends an Ask of this node.
	ReplyLocal struct{ Reply protocol.Reply }
	// DeadLetter: a Tell that will not be delivered; or (late) any repeated or overtaken frame, of which no one knows
	// whether it was.
	DeadLetter struct {
		Deliver *protocol.Deliver
		Reason  string // one of the Dead reasons
	}
	// DropClaim: what a peer said of a sender's numbers did not count: the map does not have that sender, and the peer
	// has spoken for too many such. The shell counts it.
	DropClaim struct{ From, Sender sharding.Member }
	// ToCoordinator sends a control message to the leader, if there is one; the region repeats it while it matters.
	ToCoordinator struct{ Message protocol.Message }
	// RenewNow asks the session for a renewal at once (a grant is not covered yet).
	RenewNow struct{}
	// OwnedChanged: the shards that have been started and not ended, for Register and introspection.
	OwnedChanged struct{ Shards []protocol.ShardEpoch }
)

// Reasons of a DeadLetter; stable, metric labels.
const (
	DeadBufferFull = "buffer_full"
	DeadHops       = "hops" // forwarded MaxHops times already
	// sent to a node that never owned the shard under that epoch: forwarding would go to and fro
	DeadMisrouted = "misrouted"
	DeadBadFrame  = "bad_frame" // shard, entity id, number or sender do not fit
	// the map does not have its sender, and whoever brought it has brought too many such
	DeadUnknownSender = "unknown_sender"
	DeadDeadline      = "deadline" // ran out while buffered
	// its number is not above the last one put into a mailbox: repeated, or overtaken after a fault
	DeadLate      = "stale_sender"
	DeadOvertaken = "overtaken" // sent to a former owner, and one in between may have started what was sent later
	DeadWaiting   = "waiting"   // the shard's state is on a store that is away
	DeadForsaken  = "forsaken"  // see Forsaken
)

func (*Transmit) command()     {}
func (Reach) command()         {}
func (*DeliverLocal) command() {}
func (StartLocal) command()    {}
func (ExtendLocal) command()   {}
func (SuspendLocal) command()  {}
func (StopLocal) command()     {}
func (KillLocal) command()     {}
func (ReplyLocal) command()    {}
func (DeadLetter) command()    {}
func (DropClaim) command()     {}
func (ToCoordinator) command() {}
func (RenewNow) command()      {}
func (OwnedChanged) command()  {}
