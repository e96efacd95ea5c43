package ordering

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

func TestOnlyTheNewestSuccessorsAreKept(t *testing.T) {
	var f Forwarder
	var all []Successor
	for e := range sharding.Epoch(2 * maxSuccessors) {
		s, found := f.Successor(e, &protocol.ShardRecord{Owner: self, Epoch: e + 1}, true, 0)
		require.True(t, found)
		all = append(all, s)
		assert.Equal(t, all[max(len(all)-maxSuccessors, 0):], f.Recent(0))
	}
}
