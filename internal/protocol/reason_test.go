package protocol

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestReasonTravels(t *testing.T) {
	reply := Reply{Ask: 7, Status: StatusUnavailable, Reason: 200, Wait: 300, Payload: []byte("x")}
	frame, err := AppendFrame(nil, &reply)
	require.NoError(t, err)
	assert.Equal(t, []byte{2, 7, 2, 200, 0xac, 2, 'x'}, frame[2:])
	got, err := DecodeReply(frame)
	require.NoError(t, err)
	assert.Equal(t, reply, got)

	for n := range len(frame) - 1 {
		_, err = DecodeReply(frame[:n])
		assert.Error(t, err, "%d bytes", n)
	}
	_, err = decodeData(FrameReply, []byte{2, 7, 2, 0, 0})
	assert.Error(t, err, "the flag without a reason")
}
