package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/sharding"
)

const (
	// ownersInterval is the least time between two fetches of a map for Owner.
	ownersInterval = 200 * time.Millisecond
	// ownersMaxAge is the age from which a use of that map has it fetched again, in the background.
	ownersMaxAge = 10 * time.Second
)

// Owner is the worker or node that owns a shard.
type Owner struct {
	Name    sharding.NodeID
	Address string // as a worker has given it, which may be empty; or the HTTP address of a node
	Shard   sharding.ShardID
	Epoch   sharding.Epoch
}

// Owner returns the owner of a key's shard, for a type of any kind. It answers from a cached map, also while no node
// does, so the owner may have changed: if it refuses a request or is unreachable, call [Client.RefreshOwner].
//
// While the shard has no owner, Owner waits until the deadline of ctx, or for 30 seconds. The error is then
// [sharding.ErrUnavailable].
func (c *Client) Owner(ctx context.Context, t sharding.TypeName, key string) (Owner, error) {
	o := c.ownersOf(t)
	if m := o.current.Load(); m != nil && c.life.Err() == nil {
		if time.Since(m.checked) > ownersMaxAge {
			o.refresh()
		}
		if owner, found := m.owner(key); found {
			return owner, nil
		}
	}
	return c.RefreshOwner(ctx, t, key)
}

// RefreshOwner is [Client.Owner], but fetches the map first. Concurrent calls share a fetch, and there are at most five
// a second. The result may be the same owner, until the cluster has noticed its failure.
func (c *Client) RefreshOwner(ctx context.Context, t sharding.TypeName, key string) (Owner, error) {
	o := c.ownersOf(t)
	expired := time.After(time.Until(deadlineOf(ctx)))
	why := "no node has answered with the shard map"
	for {
		f := o.refresh()
		select {
		case <-f.done:
			if f.err != nil {
				return Owner{}, f.err
			}
			owner, found := o.current.Load().owner(key)
			if found {
				return owner, nil
			}
			why = fmt.Sprintf("shard %d has no owner", owner.Shard)
			continue
		case <-ctx.Done():
		case <-expired:
		}
		if errors.Is(ctx.Err(), context.Canceled) {
			return Owner{}, ctx.Err()
		}
		return Owner{}, notSent("type %s: %s", t, why).err
	}
}

// owners caches the map of one type. Unlike a table, it never connects to an owner.
type owners struct {
	client  *Client
	typ     sharding.TypeName
	current atomic.Pointer[ownerMap]

	mu      sync.Mutex
	running *ownersFetch // or nil
	readyAt time.Time    // for the next fetch
	fetches int
}

type ownerMap struct {
	*shardMap
	fetched time.Time
	checked time.Time // when a node last had nothing newer
}

type ownersFetch struct {
	done chan struct{}
	err  error
}

func (c *Client) ownersOf(t sharding.TypeName) *owners {
	found, ok := c.owners.Load(t)
	if !ok {
		found, _ = c.owners.LoadOrStore(t, &owners{client: c, typ: t})
	}
	return found.(*owners)
}

func (m *ownerMap) owner(key string) (owner Owner, found bool) {
	owner.Shard = sharding.ShardOfEntity(key, m.KeySeparator, uint32(m.Shards))
	index := m.Owners[owner.Shard]
	if index < 0 {
		return owner, false
	}
	n := m.Nodes[index]
	return Owner{n.Name, cmp.Or(n.Address, n.HTTP), owner.Shard, m.Epochs[owner.Shard]}, true
}

// refresh starts a fetch unless one is running, and returns it.
func (o *owners) refresh() *ownersFetch {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.running != nil {
		return o.running
	}
	f := &ownersFetch{done: make(chan struct{})}
	o.running = f
	o.fetches++
	delay, spread := time.Until(o.readyAt), o.client.keyPrefix+strconv.Itoa(o.fetches) // one node may lag
	go func() {
		time.Sleep(delay)
		f.err = o.fetch(spread)
		o.mu.Lock()
		defer o.mu.Unlock()
		o.running, o.readyAt = nil, time.Now().Add(ownersInterval)
		close(f.done)
	}()
	return f
}

func (o *owners) fetch(spread string) error {
	r := request{target: "/cluster/map/" + segment(string(o.typ))}
	m, err := getPage(context.Background(), o.client, o.typ, spread, r, func(body []byte) *shardMap {
		var m shardMap
		if json.Unmarshal(body, &m) != nil || !m.valid() {
			return nil
		}
		return &m
	})
	if err != nil {
		return err
	}
	next := &ownerMap{m, time.Now(), time.Now()}
	if old := o.current.Load(); old != nil && m.isOlderThan(old.shardMap) && time.Since(old.fetched) < epochMemory {
		next.shardMap, next.fetched = old.shardMap, old.fetched
	}
	o.current.Store(next)
	return nil
}

func (m *shardMap) isOlderThan(o *shardMap) bool {
	return m.Cluster == o.Cluster && m.Revision < o.Revision
}
