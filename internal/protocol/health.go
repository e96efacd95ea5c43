package protocol

import (
	"slices"

	"github.com/droverhq/drover/sharding"
)

// Fault is a kind of partial failure. Its value appears in the HTTP API and in metrics.
type Fault string

// The faults.
const (
	FaultPartition  Fault = "partition"   // the node cannot exchange messages with some running nodes
	FaultPacketLoss Fault = "packet_loss" // many of its messages arrive late
	FaultSlowDisk   Fault = "slow_disk"   // its disk syncs far more slowly than those of its peers
	FaultDisk       Fault = "disk_fault"  // its embedded store is full or fails
	FaultService    Fault = "service"     // the service of a type does not answer this node
	FaultDatabase   Fault = "database"    // the database of a type does not answer this node

	// FaultClock says that the node's time of day has jumped, or differs from that of its peers. It needs
	// VersionOfRecovery.
	FaultClock Fault = "clock"

	// FaultUnresponsive says that the node seems to have crashed or stopped. It exists only while short leases are on.
	FaultUnresponsive Fault = "unresponsive"
)

// OfNetwork reports whether the fault affects the node's messages, including those that it only forwards.
func (f Fault) OfNetwork() bool { return f == FaultPartition || f == FaultPacketLoss }

// Condition is a fault that the leader has attributed to a member.
type Condition struct {
	Fault   Fault             `cbor:"0,keyasint"`
	Type    sharding.TypeName `cbor:"1,keyasint,omitempty"` // empty: the whole node
	Message string            `cbor:"2,keyasint,omitempty"`
	// FromLeader says that a partition separates the member from the leader, so that it can serve no shard at all.
	FromLeader bool `cbor:"3,keyasint,omitempty"`
	// OfLog says that a disk fault affects the Raft log, so that the member cannot vote.
	OfLog bool `cbor:"4,keyasint,omitempty"`
}

// Conditions is the health of a member. It is empty for a healthy one. Values are shared, and never modified.
type Conditions []Condition

// Has reports whether a condition has one of the faults.
func (cs Conditions) Has(faults ...Fault) bool {
	return slices.ContainsFunc(cs, func(c Condition) bool { return slices.Contains(faults, c.Fault) })
}

// Connected reports whether the member has no network fault, so that clients should use it.
func (cs Conditions) Connected() bool { return !cs.Has(FaultPartition, FaultPacketLoss) }

// Unresponsive reports whether the member's shards fail over.
func (cs Conditions) Unresponsive() bool { return cs.Has(FaultUnresponsive) }

// Prompt reports whether commits, of Raft or of a shard, can depend on the member without being delayed.
func (cs Conditions) Prompt() bool { return cs.Connected() && !cs.Has(FaultSlowDisk) }

// SetHealth replaces the conditions of a member. They end with its registration.
type SetHealth struct {
	Member     sharding.Member `cbor:"0,keyasint"`
	Conditions Conditions      `cbor:"1,keyasint,omitempty"`
}

// HealthReport is what a node observes. It sends one to the leader every second, and after each change.
type HealthReport struct {
	Links []LinkReport `cbor:"0,keyasint,omitempty"`
	// SyncMicros is the median time of the last few syncs of its disk; 0: unknown.
	SyncMicros uint64 `cbor:"1,keyasint,omitempty"`
	// DiskFault says why its embedded store takes no new data, or is empty.
	DiskFault    string             `cbor:"2,keyasint,omitempty"`
	Dependencies []DependencyReport `cbor:"3,keyasint,omitempty"`
	// LogFault says why its Raft log takes no entries, or is empty.
	LogFault string `cbor:"4,keyasint,omitempty"`
	// ClockFault says why the node does not use its own clock, or is empty.
	ClockFault string `cbor:"5,keyasint,omitempty" since:"10"`
}

// FrameKind implements Message.
func (*HealthReport) FrameKind() FrameKind { return FrameHealthReport }

// LinkReport describes the round trips to one peer.
type LinkReport struct {
	Peer   sharding.Member `cbor:"0,keyasint"`
	Silent bool            `cbor:"1,keyasint,omitempty"` // an answer is long overdue
	Lossy  bool            `cbor:"2,keyasint,omitempty"` // Late has reached its threshold, and has not recovered
	Late   uint8           `cbor:"3,keyasint,omitempty"` // percent of recent answers
	Down   bool            `cbor:"4,keyasint,omitempty"` // the peer refuses connections, or has been silent for long
}

// DependencyReport describes the service or the database of a type, as seen from one node.
type DependencyReport struct {
	Type  sharding.TypeName `cbor:"0,keyasint"`
	Fault Fault             `cbor:"1,keyasint"` // FaultService or FaultDatabase: what its failure would be
	// Starting says that the outcome of the first request is not known yet.
	Starting bool   `cbor:"2,keyasint,omitempty"`
	Error    string `cbor:"3,keyasint,omitempty"`
	// IdleMillis is the time since it last answered, if there is no Error.
	IdleMillis uint32 `cbor:"4,keyasint,omitempty"`
}
