//go:build unix

package node

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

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

// A node whose map lags asks the former owner, and must not pass its empty list on.
func TestShardEntitiesWithAStaleMap(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := newPantry(t, "")
		kind := keyedType{shards: 1, inMemory: true}
		former := p.start(p.keyed("a", kind))
		p.settled()
		require.NoError(t, former.StartEntity(t.Context(), "jar", "x"))
		successor, stale := p.start(p.keyed("b", kind)), p.start(p.config("c"))
		p.settled()
		bubble.Sleep(time.Second)
		stale.faults.Drop(transport.Where{Class: transport.Control}, 1)
		defer stale.faults.Heal()
		_, err := client.Call(t.Context(), former.api(t), spec.MoveShard, spec.PlaceRequest{Type: "jar", Node: "b"})
		require.NoError(t, err)
		require.Eventually(t, func() bool { return former.data.Home("jar", 0).Owner == successor.self }, patience, poll)
		require.Equal(t, former.self, stale.data.Home("jar", 0).Owner)
		_, err = client.Call(t.Context(), stale.api(t), spec.ShardEntities, spec.ShardRequest{Type: "jar"})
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

// A proxy type lists its active keys. A start neither adds one nor ends one.
func TestShardEntitiesOfAProxyType(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, r := startRooms(t, nil)
		require.NoError(t, s.machines[0].api.Start(s.ctx, simRoomType, "a", patience))
		request := spec.ShardRequest{Type: simRoomType, Shard: sharding.ShardOf("a", uint32(s.shards))}
		bubble.Sleep(time.Second)
		started, err := client.Call(s.ctx, s.machines[0].api, spec.ShardEntities, request)
		require.NoError(t, err)
		require.NotEmpty(t, started.Node)
		require.Empty(t, started.IDs)
		for via := range 3 {
			r.mustEdit(via, "a")
			require.NoError(t, s.machines[via].api.Start(s.ctx, simRoomType, "a", patience))
			bubble.Sleep(time.Second)
			v, err := client.Call(s.ctx, s.machines[via].api, spec.ShardEntities, request)
			require.NoError(t, err)
			require.Equal(t, []string{"a"}, v.IDs)
		}
	})
}
