package protocol

import "github.com/droverhq/drover/sharding"

// VersionOfIdleMoves brings AskIdle, ShardsIdle, RegionInfo.KeepFor, CompleteHandOff.Unreleased, and the return of
// drained shards that have no embedded state.
const VersionOfIdleMoves = 12

// AskIdle asks the owner of a proxy's shards which of them may move now. It is repeated while their moves wait.
type AskIdle struct {
	Term uint64            `cbor:"0,keyasint"`
	Type sharding.TypeName `cbor:"1,keyasint"`
	// Shards may move once they are idle, or have waited for the owner's proxy.move_wait.
	Shards []ShardEpoch `cbor:"2,keyasint,omitempty"`
	// Returns may move only if that closes no connection, however long they have waited.
	Returns []ShardEpoch `cbor:"3,keyasint,omitempty"`
}

// ShardsIdle answers AskIdle. The shards in Idle may move within the next second.
type ShardsIdle struct {
	Type  sharding.TypeName `cbor:"0,keyasint"`
	Idle  []ShardEpoch      `cbor:"1,keyasint,omitempty"`
	InUse []ShardInUse      `cbor:"2,keyasint,omitempty"`
}

// ShardInUse is a shard whose move has to wait.
type ShardInUse struct {
	Shard sharding.ShardID `cbor:"0,keyasint"`
	Epoch sharding.Epoch   `cbor:"1,keyasint"`
	Left  uint32           `cbor:"2,keyasint,omitempty"` // ms until it may move anyway; 0 for a return
}

// FrameKind implements Message.
func (*AskIdle) FrameKind() FrameKind { return FrameAskIdle }

// FrameKind implements Message.
func (*ShardsIdle) FrameKind() FrameKind { return FrameShardsIdle }

// DirectiveTerm implements Directive.
func (m *AskIdle) DirectiveTerm() uint64 { return m.Term }
