package control

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/net/mapframe"
	"github.com/droverhq/drover/internal/protocol"
)

func TestMembersShareTheFramesOfAnUpdate(t *testing.T) {
	var u mapUpdates
	send := func(parts []*protocol.ShardMapUpdate) (frames [][]byte) {
		var encoders []encoder
		for _, part := range parts {
			require.Nil(t, encoders)
			encoders = u.gather(part)
		}
		require.Len(t, encoders, len(parts))
		for n, encode := range encoders {
			frame, err := encode()
			require.NoError(t, err)
			got, err := mapframe.Decode(frame)
			require.NoError(t, err)
			require.Equal(t, parts[n], got)
			frames = append(frames, frame)
		}
		return frames
	}
	update := func(shards int) []*protocol.ShardMapUpdate {
		delta := protocol.TypeDelta{Type: "t", NumShards: 9, Shards: make([]protocol.ShardRecord, shards)}
		return (&protocol.ShardMapUpdate{Term: uint64(shards), Types: []protocol.TypeDelta{delta}}).Parts(2)
	}
	large := update(6)
	require.Same(t, &send(large)[2][0], &send(large)[2][0])
	send(update(4))
	send(large)
}
