//go:build linux

package e2e

import (
	"path/filepath"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/cluster/consensus"
)

// baseEpoch returns the epoch from which the shards of a node's cluster count. Only the Raft log has it.
func (n *node) baseEpoch() uint64 {
	n.c.t.Helper()
	for _, other := range append([]*node{n}, n.c.nodes...) {
		state, _ := consensus.ReadStopped(filepath.Join(other.data(), datadir.RaftDir)) // its end may be in flux
		if state.Created() {
			return uint64(state.BaseEpoch())
		}
	}
	n.c.t.Fatal("no node has a Raft log")
	return 0
}
