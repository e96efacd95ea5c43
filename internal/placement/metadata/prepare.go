package metadata

import (
	"slices"

	"github.com/droverhq/drover/internal/protocol"
)

// A worker that has registered for it loads a shard while the old owner still serves it:
//
//	Homed ──PlanMoves──▶ Homed, with a target ──Prepared──▶ Moving ──Stopped──▶ Homed, at the target
//	  ▲                          │
//	  └──Aborted, or no target───┘
//
// The target has no grant meanwhile, so preparing does not affect who may hold the shard (I47). The leader decides
// when a preparation ends (internal/placement/fleet). If the owner loses the shard first, the target gets it.

// Prepares reports whether the member in a slot is a worker that prepares shards.
func (t *Type) Prepares(slot uint32) bool {
	reg := t.cluster.slots[slot].reg
	return reg.isWorker() && reg.Info.Prepares
}

// AnyPrepares reports whether one of the type's workers prepares shards.
func (t *Type) AnyPrepares() bool { return slices.ContainsFunc(t.workerIndex.slots, t.Prepares) }

// MayAwaitTarget reports whether a shard's owner can go on serving it while the target prepares it.
func (t *Type) MayAwaitTarget(i uint32) bool {
	owner := t.Node(t.owner[i])
	return !owner.Severity.Sheds() && !owner.Forbidden && t.Resizing() == 0 && (!owner.Ends || owner.KeepFor == 0)
}

// Starting reports whether a worker has been granted a shard, and has not reported it as running yet.
func (t *Type) Starting(i uint32) bool {
	_, is := t.starting[i]
	return is
}

// preparedTarget returns the target of a shard if that prepares it and may have it, or else 0.
func (t *Type) preparedTarget(i uint32) uint32 {
	if n := t.target[i]; n != t.owner[i] && t.Prepares(n) && t.Node(n).Eligible() && t.MayHold(i, n) {
		return n
	}
	return 0
}

func (t *Type) endPreparations(c *protocol.WorkerChanges) {
	for k, mv := range slices.Concat(c.Prepared, c.Aborted) {
		i := uint32(mv.Shard)
		switch {
		case !t.Owns(i, mv.Epoch) || !t.IsCopying(i) || t.cluster.slots[t.target[i]].member != mv.Target:
			continue
		case k >= len(c.Prepared):
			t.abortMove(i, mv.Reason)
		case t.preparedTarget(i) == 0:
			t.abortMove(i, "it may no longer get shards")
		default:
			t.state[i] = protocol.Moving
		}
		t.touch(i)
	}
}
