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
	"github.com/droverhq/drover/internal/protocol"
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
		requireNoList(t, api, 0, http.StatusServiceUnavailable)
	})
}

// A node whose map lags asks the former owner, and must not pass its empty list on. That node's map may lag too.
func TestShardEntitiesWithAStaleMap(t *testing.T) {
	for _, lag := range []time.Duration{0, 300 * time.Millisecond} {
		t.Run(lag.String(), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { testShardEntitiesWithAStaleMap(t, lag) })
		})
	}
}

func testShardEntitiesWithAStaleMap(t *testing.T, lag time.Duration) {
	p := newPantry(t, "")
	kind := keyedType{shards: 1, inMemory: true}
	leader := p.start(p.keyed("a", kind))
	p.settled()
	require.NoError(t, leader.StartEntity(t.Context(), "jar", "x"))
	former, stale := p.start(p.keyed("b", kind)), p.start(p.config("c"))
	p.settled()
	moveTo := func(to sharding.Member) {
		_, err := client.Call(t.Context(), leader.api(t), spec.MoveShard, spec.PlaceRequest{Type: "jar", Node: to.Node})
		require.NoError(t, err)
		require.Eventually(t, func() bool { return leader.data.Record("jar", 0).Owner == to }, patience, poll)
		require.NoError(t, leader.StartEntity(t.Context(), "jar", "x"))
	}
	moveTo(former.self)
	bubble.Sleep(time.Second)

	stale.faults.Drop(transport.Where{Class: transport.Control}, 1)
	defer stale.faults.Heal()
	former.faults.Delay(transport.Where{Class: transport.Control, Direction: transport.In}, lag)
	defer former.faults.Heal()
	moveTo(leader.self)
	require.Equal(t, former.self, stale.data.Record("jar", 0).Owner)
	if lag > 0 {
		require.Equal(t, former.self, former.data.Record("jar", 0).Owner)
	}
	_, err := stale.ShardStats(t.Context(), "jar", 0)
	require.ErrorIs(t, err, sharding.ErrUnavailable)
	requireNoList(t, stale.api(t), 0, http.StatusServiceUnavailable)
}

// A shard that has moved away and back has the owner that a stale map expects, but another epoch.
func TestShardEntitiesAfterAMissedReturn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := newPantry(t, "")
		kind := keyedType{shards: 1, inMemory: true}
		leader := p.start(p.keyed("a", kind))
		p.settled()
		require.NoError(t, leader.StartEntity(t.Context(), "jar", "x"))
		other, stale := p.start(p.keyed("b", kind)), p.start(p.config("c"))
		p.settled()
		_, err := stale.ShardStats(t.Context(), "jar", 0)
		require.NoError(t, err)

		stale.faults.Drop(transport.Where{Class: transport.Control}, 1)
		defer stale.faults.Heal()
		for _, to := range []sharding.Member{other.self, leader.self} {
			move := spec.PlaceRequest{Type: "jar", Node: to.Node}
			_, err = client.Call(t.Context(), leader.api(t), spec.MoveShard, move)
			require.NoError(t, err)
			require.Eventually(t, func() bool { return leader.data.Record("jar", 0).Owner == to }, patience, poll)
		}
		require.Equal(t, leader.self, stale.data.Record("jar", 0).Owner)
		_, err = stale.ShardStats(t.Context(), "jar", 0)
		require.ErrorIs(t, err, sharding.ErrUnavailable)
		require.ErrorContains(t, err, "has changed")
	})
}

func requireNoList(t *testing.T, api *client.Client, shard sharding.ShardID, status int) {
	t.Helper()
	_, err := client.Call(t.Context(), api, spec.ShardEntities, spec.ShardRequest{Type: "jar", Shard: shard})
	var refusal *client.Error
	require.ErrorAs(t, err, &refusal)
	require.Equal(t, status, refusal.Status)
}

// An owner that has lost its lease still has the shard in memory, under the epoch that a stale map expects.
func TestShardEntitiesOfADeposedOwner(t *testing.T) {
	for name, ids := range map[string][]string{"idle": nil, "with an entity": {"old"}} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { testShardEntitiesOfADeposedOwner(t, ids) })
		})
	}
}

func testShardEntitiesOfADeposedOwner(t *testing.T, ids []string) {
	p := newPantry(t, "")
	kind := keyedType{shards: 1, inMemory: true}
	leader := p.start(p.keyed("a", kind))
	p.settled()
	require.NoError(t, leader.StartEntity(t.Context(), "jar", "x"))
	former, stale := p.start(p.keyed("b", kind)), p.start(p.config("c"))
	p.settled()
	_, err := client.Call(t.Context(), leader.api(t), spec.MoveShard, spec.PlaceRequest{Type: "jar", Node: "b"})
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		stats, err := stale.ShardStats(t.Context(), "jar", 0)
		return err == nil && stats.Owner == former.self && stats.Resident && stats.Entities == 0
	}, patience, poll)
	for _, id := range ids {
		require.NoError(t, stale.StartEntity(t.Context(), "jar", id))
	}
	stats, err := stale.ShardStats(t.Context(), "jar", 0)
	require.NoError(t, err)
	require.Equal(t, ids, stats.IDs)

	stale.faults.Drop(transport.Where{Class: transport.Control}, 1)
	defer stale.faults.Heal()
	former.faults.Drop(transport.Where{Class: transport.Control}, 1)
	defer former.faults.Heal()
	require.Eventually(t, func() bool { return leader.data.Record("jar", 0).Owner == leader.self }, patience, poll)
	require.NoError(t, leader.StartEntity(t.Context(), "jar", "x"))
	for _, asked := range []*member{stale, former} {
		_, err = asked.ShardStats(t.Context(), "jar", 0)
		require.ErrorIs(t, err, sharding.ErrUnavailable)
		requireNoList(t, asked.api(t), 0, http.StatusServiceUnavailable)
	}
}

// A shard that waits for its former owner's volume keeps its epoch.
func TestShardEntitiesOfAWaitingShard(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := newPantry(t, "")
		unreplicated := func(name string) *Config {
			c := p.keyed(name, keyedType{shards: 1})
			c.Types[0].Standby = 0
			return c
		}
		leader := p.start(unreplicated("a"))
		p.settled()
		require.NoError(t, leader.StartEntity(t.Context(), "jar", "x"))
		former := p.start(unreplicated("b"))
		p.settled()
		_, err := client.Call(t.Context(), leader.api(t), spec.MoveShard, spec.PlaceRequest{Type: "jar", Node: "b"})
		require.NoError(t, err)
		require.Eventually(t, func() bool { return leader.data.Record("jar", 0).Owner == former.self }, patience, poll)
		require.NoError(t, former.StartEntity(t.Context(), "jar", "x"))
		epoch := leader.data.Record("jar", 0).Epoch

		former.faults.Drop(transport.Where{Class: transport.Control}, 1)
		defer former.faults.Heal()
		require.Eventually(t, func() bool {
			return leader.data.Record("jar", 0).State == protocol.Waiting
		}, patience, poll)
		current, err := client.Call(t.Context(), leader.api(t), spec.ShardEntities, spec.ShardRequest{Type: "jar"})
		require.NoError(t, err)
		require.Equal(t, epoch, current.Epoch)
		require.Empty(t, current.IDs)
		_, err = former.ShardStats(t.Context(), "jar", 0)
		require.ErrorIs(t, err, sharding.ErrUnavailable)
		requireNoList(t, former.api(t), 0, http.StatusServiceUnavailable)
	})
}

// A leader that has lost its majority may have a successor, so it confirms nothing, even before it steps down.
func TestShardEntitiesWithADeposedLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := newPantry(t, "")
		leader := p.start(p.keyed("a", keyedType{shards: 1, inMemory: true}))
		p.settled()
		p.start(p.config("b"))
		p.start(p.config("c"))
		p.settled()
		awaitVoters(p.fleet, leader, 3)
		require.NoError(t, leader.StartEntity(t.Context(), "jar", "x"))
		_, err := leader.ShardStats(t.Context(), "jar", 0)
		require.NoError(t, err)

		leader.faults.Partition(transport.Where{})
		defer leader.faults.Heal()
		_, err = leader.ShardStats(t.Context(), "jar", 0)
		require.ErrorIs(t, err, sharding.ErrUnavailable)
	})
}

// A node that has missed a shard's allocation must not call it empty.
func TestShardEntitiesAfterAMissedAllocation(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := newPantry(t, "")
		owner := p.start(p.keyed("a", keyedType{shards: 1, inMemory: true}))
		p.settled()
		stale := p.start(p.config("b"))
		p.settled()
		api, request := stale.api(t), spec.ShardRequest{Type: "jar"}
		unassigned, err := client.Call(t.Context(), api, spec.ShardEntities, request)
		require.NoError(t, err)
		require.Empty(t, unassigned.Node)

		stale.faults.Drop(transport.Where{Class: transport.Control}, 1)
		defer stale.faults.Heal()
		require.NoError(t, owner.StartEntity(t.Context(), "jar", "x"))
		require.Zero(t, stale.data.Record("jar", 0).Owner)
		requireNoList(t, api, 0, http.StatusServiceUnavailable)
	})
}

// Nor may it call that shard's child empty before the split.
func TestShardEntitiesAfterAMissedAllocationOfTheParent(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		p := newPantry(t, "")
		owner := p.start(p.keyed("a", keyedType{shards: 64, inMemory: true}))
		p.settled()
		stale := p.start(p.config("b"))
		p.settled()
		// A reshard allocates the parents just after it has doubled the type.
		stale.faults.Delay(transport.Where{Class: transport.Control, Direction: transport.In}, 300*time.Millisecond)
		defer stale.faults.Heal()
		_, err := client.Call(t.Context(), owner.api(t), spec.Reshard,
			spec.ReshardRequest{Type: "jar", Shards: 128, Confirm: true})
		require.NoError(t, err)
		_, err = client.Call(t.Context(), owner.api(t), spec.PauseReshard, spec.ReshardTarget{Type: "jar"})
		require.NoError(t, err)
		require.Eventually(t, func() bool {
			shards, _ := stale.NumShards("jar")
			return shards == 128
		}, patience, time.Millisecond)
		const child = 127 // the last to be split
		var id string
		for i := 0; id == "" || sharding.ShardOf(id, 128) != child; i++ {
			id = fmt.Sprint(i)
		}

		stale.faults.Drop(transport.Where{Class: transport.Control}, 1)
		require.NoError(t, owner.StartEntity(t.Context(), "jar", id))
		require.EqualValues(t, child-64, owner.data.Record("jar", child).Shard)
		require.Zero(t, stale.data.Record("jar", child).Owner)
		_, err = stale.ShardStats(t.Context(), "jar", child)
		require.ErrorIs(t, err, sharding.ErrUnavailable)
		requireNoList(t, stale.api(t), child, http.StatusConflict)
		_, err = owner.ShardStats(t.Context(), "jar", child)
		require.ErrorContains(t, err, "has not split shard 127")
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
