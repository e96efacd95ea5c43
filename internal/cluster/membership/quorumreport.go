package membership

import (
	"fmt"

	"github.com/droverhq/drover/sharding"
)

const discardHint = "on machines that are discarded, set leave_on_shutdown"

// quorumReport describes the voters that remain after a node has shut down, and what to do.
func quorumReport(name sharding.NodeID, voters, up int, votes bool) (text, hint string) {
	text = "this node is stopping, and is not a voter"
	if votes {
		text = "this node is stopping, and remains a voter"
	}
	text = fmt.Sprintf("%s: %d of %d voters stay up", text, up, voters)
	spare := up - (voters/2 + 1)
	if spare < 0 {
		text += ", which is not a majority: until there is one, no shard is allocated or moved, and shards are " +
			"suspended"
		return text, "start this node again, or another voter that is down; if they are running, this node's gossip " +
			"does not reach them: check the network and the gossip keys; docs/operations/recovery.md says what to " +
			"do; " + discardHint
	}
	if spare > 0 {
		return fmt.Sprintf("%s, and %d more may be lost", text, spare), "no action is needed"
	}
	text += ", and one more failure loses the quorum"
	if votes {
		return text, "start this node again, or another coordinator, before the next one stops; if neither comes: " +
			"drover cluster forget " + string(name) + "; " + discardHint
	}
	return text, "start another coordinator before the next one stops"
}
