package node

import (
	"errors"
	"fmt"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/internal/api/client"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/internal/net/transport"
	"github.com/droverhq/drover/internal/testkit/bubble"
	"github.com/droverhq/drover/sharding"
)

// A node that does not host the type returns the largest list. It reports a truncation, and a silent owner.
func TestShardEntitiesOfAnotherNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := newPantry(t, "")
		owner := p.start(p.keyed("a", keyedType{shards: 1, inMemory: true}))
		p.settled()
		other := p.start(p.config("b"))
		p.settled()
		api, request := other.api(t), spec.ShardRequest{Type: "jar"}
		for i := range sharding.MaxStatsIDs {
			require.NoError(t, owner.StartEntity(t.Context(), "jar", fmt.Sprintf("%0*d", sharding.MaxEntityID, i)))
		}
		for extra := range 2 {
			v, err := client.Call(t.Context(), api, spec.ShardEntities, request)
			require.NoError(t, err)
			require.Equal(t, sharding.MaxStatsIDs, len(v.IDs))
			require.Equal(t, sharding.MaxStatsIDs+extra, v.Entities)
			require.Equal(t, extra > 0, v.Truncated)
			require.NoError(t, api.Start(t.Context(), "jar", "extra", patience))
		}
		other.faults.Partition(transport.Where{Peer: owner.self.Node})
		defer other.faults.Heal()
		_, err := client.Call(t.Context(), api, spec.ShardEntities, request)
		var refusal *client.Error
		require.ErrorAs(t, err, &refusal)
		require.Equal(t, http.StatusServiceUnavailable, refusal.Status)
	})
}

// A child that is not split yet is refused, since an empty list would hide the entities in its parent.
func TestShardEntitiesDuringAReshard(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := newPantry(t, "")
		p.start(p.keyed("a", keyedType{shards: 8}))
		p.settled()
		p.fillKeyed()
		api := p.client()
		_, err := client.Call(t.Context(), api, spec.Reshard,
			spec.ReshardRequest{Type: "jar", Shards: 16, Confirm: true})
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			_, err := client.Call(t.Context(), api, spec.ShardEntities, spec.ShardRequest{Type: "jar", Shard: 15})
			refusal, ok := errors.AsType[*client.Error](err)
			return ok && refusal.Status == http.StatusConflict
		}, patience, poll)
	})
}

// A proxy type lists its keys, and a key that was started still serves requests.
func TestShardEntitiesOfAProxyType(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, r := startRooms(t, nil)
		require.NoError(t, s.machines[0].api.Start(s.ctx, simRoomType, "a", patience))
		request := spec.ShardRequest{Type: simRoomType, Shard: sharding.ShardOf("a", uint32(s.shards))}
		for via := range 3 {
			v, err := client.Call(s.ctx, s.machines[via].api, spec.ShardEntities, request)
			require.NoError(t, err)
			require.Equal(t, []string{"a"}, v.IDs)
			r.mustEdit(via, "a")
		}
	})
}
