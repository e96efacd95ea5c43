package client_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/droverhq/drover/client"
	"github.com/droverhq/drover/sharding"
)

// setWorker gives the only shard to a worker, or to none for "". The epoch is the revision.
func (c *cluster) setWorker(name string, revision int) {
	c.set(func() {
		c.shardMap = fmt.Sprintf(`{"cluster":"one","shards":1,"revision":%d,"epochs":[%[1]d],"owners":[%d],
			"nodes":[{"name":%q,"http":"","address":"%[3]s:9"}]}`, revision, min(len(name), 1)-1, name)
	})
}

func nameOf(owner client.Owner, err error) string {
	if err != nil {
		return err.Error()
	}
	return string(owner.Name)
}

func TestOwnerIsCachedUntilRefreshed(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		ctx := t.Context()
		c.setWorker("w1", 5)
		owner, err := c.Owner(ctx, "t", "key")
		require.NoError(t, err)
		assert.Equal(t, client.Owner{Name: "w1", Address: "w1:9", Epoch: 5}, owner)

		c.setWorker("w2", 7)
		assert.Equal(t, "w1", nameOf(c.Owner(ctx, "t", "key")))
		began := time.Now()
		var all sync.WaitGroup
		for range 100 {
			all.Go(func() { assert.Equal(t, "w2", nameOf(c.RefreshOwner(ctx, "t", "key"))) })
		}
		all.Wait()
		assert.Equal(t, 200*time.Millisecond, time.Since(began), "they share one fetch")

		c.setWorker("w1", 6)
		assert.Equal(t, "w2", nameOf(c.RefreshOwner(ctx, "t", "key")), "a node that lags")

		c.setWorker("w3", 8)
		advance(11 * time.Second)
		assert.Equal(t, "w2", nameOf(c.Owner(ctx, "t", "key")))
		advance(time.Second)
		assert.Equal(t, "w3", nameOf(c.Owner(ctx, "t", "key")), "an old map is fetched in the background")

		c.set(func() { c.shardMap = "broken" })
		advance(time.Hour)
		assert.Equal(t, "w3", nameOf(c.Owner(ctx, "t", "key")))
		_, err = c.RefreshOwner(ctx, "t", "key")
		assert.Error(t, err)
	})
}

func TestOwnerWaitsForOne(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		c.setWorker("", 5)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := c.Owner(ctx, "t", "key")
		assert.ErrorIs(t, err, sharding.ErrUnavailable)

		time.AfterFunc(5*time.Second, func() { c.setWorker("w1", 6) })
		assert.Equal(t, "w1", nameOf(c.Owner(t.Context(), "t", "key")))
		c.Close()
		_, err = c.Owner(t.Context(), "t", "key")
		assert.ErrorIs(t, err, sharding.ErrUnavailable)
	})
}

func TestOwnerOfAnEntityFollowsItsShardKey(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		c.set(func() {
			c.shardMap = `{"shards":2,"key_separator":"/","owners":[1,0],"epochs":[3,4],"durable":true,
				"nodes":[{"name":"a","http":"a:1"},{"name":"b","http":"b:1"}]}`
		})
		for k := range 10 {
			owner, err := c.Owner(t.Context(), "t", fmt.Sprint("user-42/", k))
			require.NoError(t, err)
			assert.Equal(t, client.Owner{Name: "a", Address: "a:1", Shard: 1, Epoch: 4}, owner)
		}
	})
}

func TestOwnerOfANamedShard(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, c *cluster) {
		setNames := func(revision int, names string) {
			c.set(func() {
				c.shardMap = fmt.Sprintf(`{"shards":1,"owners":[-1],"epochs":[0],"revision":%d,"names":[%s],
					"nodes":[{"name":"w1","http":"","address":"w1:9"}]}`, revision, names)
			})
		}
		setNames(1, "")
		_, err := c.Owner(t.Context(), "t", "new")
		assert.ErrorIs(t, err, client.ErrNoShard)

		setNames(2, `{"name":"new","shard":7,"owner":0,"epoch":3},{"name":"starting","shard":1,"owner":-1},
			{"name":"paused","shard":2,"owner":-1,"paused":true}`)
		owner, err := c.Owner(t.Context(), "t", "new")
		require.NoError(t, err)
		assert.Equal(t, client.Owner{Name: "w1", Address: "w1:9", Shard: 7, Epoch: 3}, owner)
		for name, want := range map[string]error{
			"paused": client.ErrNoShard, "other": client.ErrNoShard, "starting": sharding.ErrUnavailable,
		} {
			began := time.Now()
			_, err = c.Owner(t.Context(), "t", name)
			assert.ErrorIs(t, err, want)
			assert.Equal(t, name == "starting", time.Since(began) > 200*time.Millisecond, "%s waits", name)
		}
	})
}
