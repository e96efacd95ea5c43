package coordinator

import (
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/droverhq/drover/sharding/protocol"
)

// Only hosts read the database, and a node that does not host the type may register first.
func TestSplitsAreAdoptedFromALaterNode(t *testing.T) {
	for _, filed := range []uint32{1, 2, 4} {
		w := newDropping(t, protocol.VersionOfSplits, "")
		w.restart("a", protocol.RegionInfo{Type: "db", NumShards: filed})
		w.restart("b", protocol.RegionInfo{Type: "db", NumShards: 4, InitialShards: 1, Persistence: "postgres"})
		w.reload()
		layout := w.s.Layout("db")
		assert.Equal(t, [2]uint32{1, 4}, [2]uint32{layout.Initial(), layout.Count()}, "shards = %d", filed)
	}
}
