package consensus

import (
	"fmt"

	"github.com/hashicorp/raft"
)

// A follower that installs a snapshot deletes its log, but Raft still remembers the last entry. If that was an
// uncommitted one at or after the snapshot's index, the follower rejects all further entries, and the leader sends it
// the snapshot again and again (hashicorp/raft#697). Only a restart corrects Raft's memory, so the node ends.

// staleTailGuard is a log that detects this deletion.
type staleTailGuard struct {
	*store
	snapshots raft.SnapshotStore
}

// DeleteRange implements raft.LogStore.
func (g staleTailGuard) DeleteRange(from, to uint64) error {
	stale := g.leavesStaleTail(from, to)
	err := g.store.DeleteRange(from, to)
	if err == nil && stale {
		g.fatal(fmt.Errorf("a snapshot from the leader has replaced the raft entries up to %d, and raft "+
			"cannot continue from there: no data is lost; start the node again", to))
	}
	return err
}

// leavesStaleTail reports whether a deletion removes the whole log for a snapshot that does not cover its last entry.
func (g staleTailGuard) leavesStaleTail(from, to uint64) bool {
	if first, err := g.FirstIndex(); err != nil || first != from {
		return false
	}
	var last raft.Log
	if index, err := g.LastIndex(); err != nil || index != to || g.WAL.GetLog(to, &last) != nil {
		return false
	}
	list, err := g.snapshots.List() // the newest is first
	if err != nil || len(list) == 0 {
		return false
	}
	newest := list[0]
	return newest.Index < to || newest.Index == to && newest.Term != last.Term
}
