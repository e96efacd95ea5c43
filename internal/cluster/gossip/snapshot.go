package gossip

import (
	"os"
	"strings"

	"github.com/droverhq/drover/sharding"
)

// LastAddress returns the latest gossip address of a node in Serf's snapshot file, or "" if it is unknown.
func LastAddress(snapshot string, node sharding.NodeID) (address string) {
	text, _ := os.ReadFile(snapshot) // the file is optional
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, "alive: "+string(node)+" "); ok && strings.HasSuffix(rest, "\n") {
			address = strings.TrimSpace(rest)
		}
	}
	return address
}
