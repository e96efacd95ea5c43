//go:build linux

package e2e

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	goclient "github.com/droverhq/drover/client"
	"github.com/droverhq/drover/durable"
	"github.com/droverhq/drover/sharding"
)

func TestFollowersThroughAKill(t *testing.T) {
	beside(t)
	followThroughAKill(t, 20, 400)
}

func TestLongFollowersThroughAKill(t *testing.T) { followThroughAKill(t, 1000, 10_000) }

// followThroughAKill posts to one room, and kills its owner halfway. Every follower must get every post once, in order,
// and at the position that its writer was told.
func followThroughAKill(t *testing.T, followers, posts int) {
	module := absolute(t, "../sdk/rust/conformance/conformance.wasm")
	c := serviceCluster(t, map[string][2]string{"room": {module, module}})
	api := newLogClient(t, c)
	ctx, cancel := context.WithTimeout(t.Context(), 10*patience)
	defer cancel()

	var readers sync.WaitGroup
	defer readers.Wait()
	defer cancel()
	var texts sync.Map // by position, from whoever has seen it first
	agree := func(position uint64, text string) bool {
		first, _ := texts.LoadOrStore(position, text)
		return assert.Equal(t, first, text, "position %d", position)
	}
	for range followers {
		readers.Go(func() {
			next := uint64(1)
			for e, err := range api.Follow(ctx, "room", "a", 0) {
				if !assert.NoError(t, err) || !assert.Equal(t, next, e.Position) || !agree(next, string(e.Value)) ||
					next == uint64(posts) {
					return
				}
				next++
			}
		})
	}

	var posted atomic.Int64
	postUpTo := func(last int, meanwhile func()) {
		var writers sync.WaitGroup
		var once sync.Once
		for range 16 {
			writers.Go(func() {
				for n := posted.Add(1); n <= int64(last); n = posted.Add(1) {
					text, position := fmt.Sprintf("%0200d", n), uint64(0)
					err := api.Call(durable.WithKey(ctx, text), "room", "a", map[string]string{"post": text}, &position)
					if !assert.NoError(t, err) || !agree(position, strconv.Quote(text)) {
						return
					}
					once.Do(meanwhile)
				}
			})
		}
		writers.Wait()
		posted.Store(int64(last))
		require.False(t, t.Failed())
		for _, n := range c.live() {
			t.Logf("after %d posts, node %s has %.0f goroutines, a heap goal of %.0f MiB, and %.0f MiB resident", last,
				n.name, n.metric("go_goroutines"), n.metric("go_memstats_next_gc_bytes")/(1<<20),
				n.metric("process_resident_memory_bytes")/(1<<20))
		}
	}
	postUpTo(posts/4, func() {})
	postUpTo(posts/2, func() {})
	owner := ownerInSync(c, "room", "a")
	postUpTo(posts*3/4, owner.kill)
	postUpTo(posts, func() {})
	readers.Wait()

	// A retried wait finds the entry of its first attempt, although the log has grown since.
	for _, key := range []string{"x", "y", "x"} {
		var position uint64
		e, err := api.CallAndWait(durable.WithKey(ctx, key), "room", "a", map[string]string{"post": key}, &position,
			func(goclient.Entry) bool { return true })
		require.NoError(t, err)
		require.Equal(t, goclient.Entry{Position: position, Value: []byte(strconv.Quote(key))}, e)
	}
	page, err := api.ReadLog(ctx, "room", "a", goclient.LogQuery{Before: goclient.LogEnd, Limit: 3})
	require.NoError(t, err)
	require.EqualValues(t, posts+2, page.Last)
	require.EqualValues(t, posts, page.Entries[0].Position)
}

func newLogClient(t *testing.T, c *cluster) *goclient.Client {
	config := goclient.Config{HTTPClient: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}}}
	for _, n := range c.nodes {
		config.Addresses = append(config.Addresses, n.http)
	}
	api, err := goclient.New(config)
	require.NoError(t, err)
	t.Cleanup(func() { api.Close() })
	return api
}

// ownerInSync returns an entity's owner once its shard has both standbys.
func ownerInSync(c *cluster, kind, id string) (owner *node) {
	eventually(c.t, "the shard has both standbys", func() error {
		var m shardMap
		if err := c.nodes[0].get("/cluster/shards?type="+kind, &m); err != nil {
			return err
		}
		s := m.by()[sharding.ShardOf(id, m.NumShards)]
		if s.State != "homed" || len(s.Standbys) < 2 {
			return fmt.Errorf("it is %+v", s)
		}
		owner = c.node(s.Node)
		return nil
	})
	return owner
}
