package protocol

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestLimitOfAReply(t *testing.T) {
	payload := make([]byte, MaxReply+1)
	frame, err := AppendFrame(nil, &Reply{Payload: payload[:MaxReply]})
	require.NoError(t, err)
	r, err := DecodeReply(frame)
	require.NoError(t, err)
	assert.Equal(t, MaxReply, len(r.Payload))

	_, err = DecodeReply(append(frame, 0))
	assert.ErrorContains(t, err, "above the limit")
	_, err = AppendFrame(nil, &Reply{Payload: payload})
	assert.ErrorContains(t, err, "above the limit")
}
