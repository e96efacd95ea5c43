package main

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	goclient "github.com/droverhq/drover/client"
	"github.com/droverhq/drover/sharding"
)

// droverFailover is a cluster with one counter in each shard, and the Go client with its default options.
type droverFailover struct {
	droverCluster
	byShard []int // keys
}

func newDroverFailover(program string, shards int, config ...string) *droverFailover {
	c := &droverFailover{
		droverCluster: droverCluster{program: program, shards: shards, config: config, options: &goclient.Config{}},
		byShard:       make([]int, shards),
	}
	for key, missing := 1, shards; missing > 0; key++ {
		shard := sharding.ShardOfEntity(counterID(key), "", uint32(shards)) //nolint:gosec // small
		if c.byShard[shard] == 0 {
			c.byShard[shard] = key
			missing--
		}
	}
	return c
}

func (c *droverFailover) keys() []int { return c.byShard }

func (c *droverFailover) increment(key int, had int64) (int64, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patient)
	defer cancel()
	var reply struct{ Value int64 }
	err := c.client.Call(ctx, "counter", counterID(key), json.RawMessage(addMessage), &reply)
	if err == nil && reply.Value != had+1 {
		err = fmt.Errorf("counter %s is %d after %d acknowledged writes", counterID(key), reply.Value, had+1)
	}
	return reply.Value, err
}

// victim selects the leader, or the follower with more shards. It must own at least half of an even share. Two thirds
// of the writers use its shards; the others use shards that it may replicate.
func (c *droverFailover) victim(leader bool) (victim, error) {
	owned, err := c.keysByOwner()
	if err != nil {
		return victim{}, err
	}
	chosen, leaders := -1, 0.0
	for i, d := range c.nodes {
		m, err := d.metrics()
		if err != nil {
			return victim{}, err
		}
		if m["drover_member_unhealthy"] > 0 {
			return victim{}, fmt.Errorf("node %s lists an unhealthy member", d.name)
		}
		leaders += m["drover_leader"]
		if (m["drover_leader"] == 1) == leader && (chosen < 0 || len(owned[i]) > len(owned[chosen])) {
			chosen = i
		}
	}
	if leaders != 1 {
		return victim{}, fmt.Errorf("there are %g leaders", leaders)
	}
	own := owned[chosen]
	if len(own) < c.shards/clusterSize/2 {
		return victim{}, fmt.Errorf("node %s owns only %d shards", c.nodes[chosen].name, len(own))
	}
	others := evenly(slices.Concat(slices.Delete(owned, chosen, chosen+1)...), failoverWriters/3)
	return victim{c.servers[chosen], append(others, evenly(own, failoverWriters-len(others))...), len(own)}, nil
}

// evenly picks up to n keys at even distances, with the first and the last, since shards may fail over in order.
func evenly(keys []int, n int) (some []int) {
	n = min(n, len(keys))
	for i := range n {
		some = append(some, keys[i*(len(keys)-1)/max(n-1, 1)])
	}
	return some
}

// keysByOwner returns the keys of each node. It fails while a shard moves.
func (c *droverFailover) keysByOwner() ([][]int, error) {
	r, err := c.nodes[0].get("/cluster/shards?type=counter")
	if err != nil {
		return nil, err
	}
	text, err := body(r)
	if err != nil {
		return nil, err
	}
	var view struct {
		Shards []struct {
			Shard       sharding.ShardID
			Node, State string
		}
	}
	if err := json.Unmarshal(text, &view); err != nil {
		return nil, err
	}
	owned := make([][]int, len(c.nodes))
	for _, s := range view.Shards {
		i := slices.IndexFunc(c.nodes, func(d *daemon) bool { return d.name == s.Node })
		if i < 0 || s.State != "homed" {
			return nil, fmt.Errorf("shard %d is %s", s.Shard, s.State)
		}
		owned[i] = append(owned[i], c.byShard[s.Shard])
	}
	return owned, nil
}

// postgresFailover keeps its counters in a PostgreSQL server, which no fault hits.
type postgresFailover struct {
	*droverFailover
	stopDatabase func() error
}

func (c *postgresFailover) start(dir string) error {
	_, url, stop, err := startPostgres(settings{})
	if err != nil {
		return err
	}
	c.stopDatabase, c.config = stop, append(c.config, "[postgres]", fmt.Sprintf("url = %q", url))
	return c.droverFailover.start(dir)
}

func (c *postgresFailover) stop() {
	c.droverFailover.stop()
	if c.stopDatabase != nil {
		_ = c.stopDatabase() // the results do not depend on it
	}
}
