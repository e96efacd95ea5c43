package metadata

import (
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// These reasons say more about a shard whose last cause is a drain. The log stores them, so their wording must not
// change.
const (
	// ReasonKept is that of a proxy's shard that waits for its node to restart.
	ReasonKept = "it waits for this node, because of proxy.keep_for"
	// ReasonKeptForWorker is the same for a worker type.
	ReasonKeptForWorker = "it waits for this worker, because of worker.keep_for"
	// reasonUnreleased replaces the reason of a drain's handoff that reports Unreleased.
	reasonUnreleased = "its previous server did not release all keys, so it will not return there by itself"
)

// PreviousOwner returns the node to which a shard may return, or "". That is the one from which the shard was drained,
// if that was its last move and all its keys were released. After a fence, the cause is no longer the drain.
func (t *Type) PreviousOwner(i uint32) sharding.NodeID {
	if t.source[i] == 0 || t.LastCause(i) != protocol.CauseDrain || t.reasons[i] == reasonUnreleased {
		return ""
	}
	previous := t.cluster.slots[t.source[i]].member.Node
	if t.IsKept(i) || t.state[i] == protocol.Homed && previous != t.cluster.slots[t.owner[i]].member.Node {
		return previous
	}
	return ""
}

// IsKept reports whether a shard was handed to nobody, so that its previous owner can have it again.
func (t *Type) IsKept(i uint32) bool {
	return t.state[i] == protocol.Unassigned && (t.reasons[i] == ReasonKept || t.workers != nil &&
		t.reasons[i] == ReasonKeptForWorker) && t.LastCause(i) == protocol.CauseDrain
}

// LongestKeepFor returns the longest proxy.keep_for among the type's hosts, or its worker.keep_for.
func (t *Type) LongestKeepFor() (longest time.Duration) {
	if t.workers != nil {
		return time.Duration(t.workers.Settings.KeepFor) * time.Millisecond
	}
	for _, n := range t.cluster.Slots() {
		longest = max(longest, t.Node(n).KeepFor)
	}
	return longest
}
