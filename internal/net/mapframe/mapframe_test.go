package mapframe

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// mapPart returns a part of a map whose shards have two standbys among their owner's neighbors.
func mapPart(nodes, shards int) *protocol.ShardMapUpdate {
	random := rand.New(rand.NewPCG(1, 2))
	id := func() (id sharding.Incarnation) {
		binary.BigEndian.PutUint64(id[:], random.Uint64())
		binary.BigEndian.PutUint64(id[8:], random.Uint64())
		return id
	}
	var members []sharding.Member
	var stores []sharding.Incarnation
	for n := range nodes {
		members = append(members, sharding.Member{Node: sharding.NodeID(fmt.Sprint("node-", n)), Incarnation: id()})
		stores = append(stores, id())
	}
	delta := protocol.TypeDelta{Type: "t", NumShards: 100_000}
	for shard := range sharding.ShardID(shards) {
		n, index := random.IntN(nodes), 1000+random.Uint64N(50_000)
		first, second := stores[(n+1+random.IntN(8))%nodes], stores[(n+nodes-1-random.IntN(8))%nodes]
		delta.Shards = append(delta.Shards, protocol.ShardRecord{
			Shard: shard, State: protocol.Homed, Owner: members[n], Epoch: 1, Chain: 1, Granted: 9 + uint64(shard/1024),
			Copies: &protocol.Copies{
				Set: []sharding.Incarnation{stores[n], first, second}, Standby: first, Second: second,
				Number: index, Task: index, Min: 2,
			},
		})
	}
	return &protocol.ShardMapUpdate{Term: 1, Full: true, Types: []protocol.TypeDelta{delta}}
}

func TestOnlyLargeUpdatesAreCompressed(t *testing.T) {
	for _, c := range []struct {
		shards     int
		compressed bool
	}{{8192, true}, {10, false}} {
		u := mapPart(1000, c.shards)
		plain, err := protocol.AppendFrame(nil, u)
		require.NoError(t, err)
		frame, err := Encode(u)
		require.NoError(t, err)
		if c.compressed {
			t.Logf("%d bytes a shard instead of %d", len(frame)/c.shards, len(plain)/c.shards)
			require.Less(t, len(frame), len(plain)/4)
		} else {
			require.Equal(t, plain, frame)
		}
		got, err := Decode(frame)
		require.NoError(t, err)
		require.Equal(t, u, got)
	}
}

func TestExpansionIsBounded(t *testing.T) {
	e, err := encoder()
	require.NoError(t, err)
	_, err = Decode(e.EncodeAll(make([]byte, protocol.MaxFrame+1), []byte{since, kind}))
	require.ErrorContains(t, err, "decompress")
}
