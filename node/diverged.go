package node

import (
	"errors"
	"fmt"
	"os"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/internal/storage/pebblestore"
	"github.com/droverhq/drover/sharding"
)

// exitDiverged marks a store that has writes which the cluster has lost, and ends the node. The error is not one of
// the configuration, so a supervisor starts the node again.
func (n *Node) exitDiverged(r protocol.Refusal) {
	if n.rejected.Swap(true) {
		return
	}
	err := datadir.WriteFile(n.dir.Path(pebblestore.DirName, pebblestore.DivergedFile), []byte(r.Code+"\n"))
	n.life.Fail(noStore(errors.Join(errors.New(r.Detail), err), "start the node again: it sets the store aside for "+
		"drover cluster salvage, and rejoins with an empty one"))
}

// lockDataDir opens data_dir, and sets aside a store that exitDiverged has marked.
func (n *Node) lockDataDir() (*datadir.Dir, error) {
	dir, err := datadir.Open(n.cfg.DataDir, sharding.NodeID(n.cfg.Name))
	if err != nil || !pebblestore.HasDiverged(dir.Path(pebblestore.DirName)) {
		return dir, err
	}
	store, raft := dir.Path(pebblestore.DirName), dir.Path(datadir.RaftDir)
	code, err := os.ReadFile(dir.Path(pebblestore.DirName, pebblestore.DivergedFile))
	keepLog := err != nil || string(code) != protocol.RefusedDiverged+"\n"
	if keepLog {
		raft = ""
	}
	var to string
	if err = dir.SetStore(sharding.NewIncarnation()); err == nil { // or the cluster would refuse it for being empty
		to, err = pebblestore.SetAside(store, raft)
	}
	if err != nil {
		err = fmt.Errorf("%s has writes that the cluster has lost, and cannot be set aside: %w", store, err)
		return nil, errors.Join(noStore(err, "move the contents of that directory elsewhere, keep them for drover "+
			"cluster salvage, and see docs/operations/recovery.md for the raft log"), dir.Close())
	}
	n.log.Error("the store has writes that the cluster has lost, and was set aside", "node", n.cfg.Name,
		"moved_to", to, "hint", "recover them with drover cluster salvage, then remove that directory")
	if keepLog {
		n.log.Warn("the raft log may have diverged too, and is kept because the quorum needs this node's vote",
			"node", n.cfg.Name, "hint", "once all nodes are ready, move data_dir/raft aside and restart this node")
		return dir, nil
	}
	if err := dir.Close(); err != nil {
		return nil, err
	}
	return datadir.Open(n.cfg.DataDir, sharding.NodeID(n.cfg.Name)) // without its log, it is a new Raft server
}
