package node

import (
	"fmt"
	"os"

	"github.com/droverhq/drover/internal/base/datadir"
	"github.com/droverhq/drover/internal/storage/pebblestore"
)

// A node ends if the replicated log is older than its store. Such a log grows, and would soon look new enough to a node
// that is started again and again. So the node leaves a mark, and does not start while that is there.
const oldLogMark = "OLD-LOG"

func (n *Node) markOldLog(why string) {
	if err := datadir.WriteFile(n.dir.Path(pebblestore.DirName, oldLogMark), []byte(why+"\n")); err != nil {
		n.log.Error("the store cannot be marked: do not start this node again", "error", err)
	}
}

func (n *Node) checkOldLogMark() error {
	path := n.dir.Path(pebblestore.DirName, oldLogMark)
	if _, err := os.Stat(path); err == nil {
		return noStore(fmt.Errorf("node %s found that the replicated log is older than its store", n.self.Node),
			"stop all nodes, and take their state to a new cluster: drover cluster salvage --help; or restore the "+
				"voters' current disks, and remove "+path)
	}
	return nil
}
