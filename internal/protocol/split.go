package protocol

import "github.com/droverhq/drover/sharding"

// Doubling a type's shards from N to 2N splits each parent s: the entities that hash to s+N go to that child. Until
// its split has switched, a child is an alias, and its parent serves its entities. docs/internals/resharding.md
// describes the protocol.

// SplitState is the progress of the split that creates a child. From SplitSwitched on it only advances, unless an
// operator gives up the child's last replica in that very state.
type SplitState uint8

// The states of a split.
const (
	SplitNone      SplitState = iota // not started, or aborted; also a shard that no split has created
	SplitPreparing                   // the parent's owner has the empty child, which waits for its standbys
	SplitFilling                     // the owner copies the departing entities
	SplitSwitched                    // the child serves them
	SplitLive                        // the child has committed its marker, so the parent deletes their rows
	SplitCleaned                     // both shards stay in place until all senders know of the switch
	SplitDone
)

// String returns the name that HTTP uses.
func (s SplitState) String() string {
	names := [...]string{"pending", "preparing", "copying", "switched", "cleaning", "settling", "done"}
	if int(s) < len(names) {
		return names[s]
	}
	return "unknown"
}

// Reshard doubles a type's shards until it has Shards, or pauses or resumes that.
type Reshard struct {
	Type   sharding.TypeName `cbor:"0,keyasint"`
	Shards uint32            `cbor:"1,keyasint"`
	Paused bool              `cbor:"2,keyasint,omitempty"`
}

// SplitStep advances one split to the state To. SplitNone aborts an attempt. SplitFilling only reports a delay.
type SplitStep struct {
	Child sharding.ShardID `cbor:"0,keyasint"`
	// Epoch is the child's. For SplitPreparing and SplitCleaned it is the parent's.
	Epoch sharding.Epoch `cbor:"1,keyasint"`
	To    SplitState     `cbor:"2,keyasint"`
	Why   string         `cbor:"3,keyasint,omitempty"` // of an abort or a delay
}

// AdvanceSplits is both an owner's request, which it repeats until the map shows the outcome, and the log entry.
type AdvanceSplits struct {
	Type  sharding.TypeName `cbor:"0,keyasint"`
	Steps []SplitStep       `cbor:"1,keyasint"`
}

// SenderSplit precedes a sender's first message to a child. Seq is the last number that it has sent to the parent.
type SenderSplit struct {
	Type  sharding.TypeName
	Child sharding.ShardID
	Seq   uint64
}

func (*AdvanceSplits) FrameKind() FrameKind { return FrameAdvanceSplits }
func (*SenderSplit) FrameKind() FrameKind   { return FrameSenderSplit }
