package node

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/droverhq/drover/internal/problem"
)

// Whoever is told that a change is done sees it where he was told so. The leader answers an operation with the index
// up to which it has applied the log by then. The node that was asked answers once its own raft server is as far; a
// node without one remembers the index, and believes no server that lags behind it.

const (
	applyPatience = 5 * time.Second // how long this node may lag behind what the leader has done
	applyPoll     = 5 * time.Millisecond
)

// appliedNow is the leader's answer to an operation that is done.
func (n *Node) appliedNow() []byte {
	n.plane.View(func() {}) // the index is noted after the entry that it is of has been answered
	return binary.BigEndian.AppendUint64(nil, n.plane.Applied())
}

// awaitDone waits until this node shows what the leader has done. A leader of an older release tells no index.
func (n *Node) awaitDone(ctx context.Context, answer []byte) error {
	if len(answer) != 8 {
		return nil
	}
	index := binary.BigEndian.Uint64(answer)
	for old := n.done.Load(); old < index && !n.done.CompareAndSwap(old, index); old = n.done.Load() {
	}
	if n.plane == nil || n.leaving.Load() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, applyPatience)
	defer cancel()
	for n.plane.Applied() < index {
		select {
		case <-ctx.Done():
			return &problem.Error{Kind: problem.UnknownOutcome,
				Detail: "the change is made, and this node has not applied it yet: it shows the old state",
				Hint:   "see whether it is cut off from the others: drover cluster members"}
		case <-time.After(applyPoll):
		}
	}
	return nil
}
