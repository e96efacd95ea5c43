package protocol

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A reply reads the same by DecodeReply as by DecodeFrame, costs nothing, and whatever is no reply is refused by both.
func TestDecodeReply(t *testing.T) {
	replies := 0
	for _, c := range dataCases() {
		frame, err := AppendFrameUnder(Version, nil, c.m)
		require.NoError(t, err)
		got, err := DecodeReply(frame)
		want, is := c.m.(*Reply)
		if !is {
			assert.Error(t, err, "%T", c.m)
			continue
		}
		replies++
		require.NoError(t, err)
		same, err := DecodeFrame(frame)
		require.NoError(t, err)
		assert.Equal(t, same, &got)
		assert.Equal(t, want.Ask, got.Ask)
		for n := range frame {
			got, err := DecodeReply(frame[:n])
			same, sameErr := DecodeFrame(frame[:n])
			assert.Equal(t, sameErr, err)
			if err == nil {
				assert.Equal(t, same, &got)
			}
		}
	}
	assert.NotZero(t, replies)

	frame, err := AppendFrame(nil, &Reply{Ask: 1 << 60, Payload: []byte("yes")})
	require.NoError(t, err)
	assert.Zero(t, testing.AllocsPerRun(100, func() { _, _ = DecodeReply(frame) }))
}
