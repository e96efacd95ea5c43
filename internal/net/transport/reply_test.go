package transport

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// The data plane relies on two things: the largest reply fits into a frame, and a full queue is recognizable.
func TestContractForReplies(t *testing.T) {
	name := strings.Repeat("x", protocol.MaxName)
	frame, err := protocol.AppendFrameUnder(protocol.Version, nil, &protocol.Reply{
		Ask:     math.MaxUint64,
		Home:    &protocol.MovedTo{Type: sharding.TypeName(name), Owner: sharding.Member{Node: sharding.NodeID(name)}},
		Payload: make([]byte, protocol.MaxReply),
	})
	require.NoError(t, err)
	assert.LessOrEqual(t, len(frame), MaxFrame)
	assert.Implements(t, (*interface{ QueueFull() })(nil), ErrBackPressure)
}
