package protocol

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A reply above MaxPayload is sent only once every node can read it.
func TestLargeRepliesNeedVersion4(t *testing.T) {
	payload := make([]byte, MaxReply+1)
	for active := uint8(OldestVersion); active < VersionOfDelivery; active++ {
		_, err := AppendFrameUnder(active, nil, &Reply{Payload: payload[:MaxPayload]})
		require.NoError(t, err)
		_, err = AppendFrameUnder(active, nil, &Reply{Payload: payload[:MaxPayload+1]})
		require.ErrorIs(t, err, ErrInactive)
	}
	frame, err := AppendFrameUnder(VersionOfDelivery, nil, &Reply{Payload: payload[:MaxReply]})
	require.NoError(t, err)
	r, err := DecodeReply(frame)
	require.NoError(t, err)
	assert.Equal(t, MaxReply, len(r.Payload))

	_, err = DecodeReply(append(frame, 0))
	assert.ErrorContains(t, err, "above the limit")
	_, err = AppendFrameUnder(VersionOfDelivery, nil, &Reply{Payload: payload})
	assert.ErrorContains(t, err, "above the limit")
}
