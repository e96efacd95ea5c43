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

// ErrNoShard is the error of [Client.Owner] for a named shard that is unknown or paused.
var ErrNoShard = errors.New("the shard is unknown or paused")

var errNoOwner = errors.New("the key's shard has no owner")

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
// While the shard has no owner, or a worker starts or stops it, Owner waits until the deadline of ctx, or for 30
// seconds. The error is then [sharding.ErrUnavailable].
//
// If the type has named shards, the key is the name. The error is [ErrNoShard] if a fresh map does not have that name,
// or has it paused.
func (c *Client) Owner(ctx context.Context, t sharding.TypeName, key string) (Owner, error) {
	o := c.ownersOf(t)
	if m := o.current.Load(); m != nil && c.life.Err() == nil {
		if time.Since(m.checked) > ownersMaxAge {
			o.refresh()
		}
		if owner, err := m.owner(t, key); err == nil {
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
	began, why := time.Now(), "no node has answered with the shard map"
	for {
		f := o.refresh()
		select {
		case <-f.done:
			if f.err != nil {
				return Owner{}, f.err
			}
			m := o.current.Load()
			owner, err := m.owner(t, key)
			if err == nil || errors.Is(err, ErrNoShard) && !m.checked.Before(began) { // an earlier fetch may miss a put
				return owner, err
			}
			why = err.Error()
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
	names   map[string]namedShard
	fetched time.Time
	checked time.Time // the start of the last fetch that succeeded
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

// owner returns errNoOwner if there may soon be one, and otherwise an error that matches ErrNoShard.
func (m *ownerMap) owner(t sharding.TypeName, key string) (Owner, error) {
	s, known := m.names[key]
	switch {
	case m.Names == nil:
		s.Shard = sharding.ShardOfEntity(key, m.KeySeparator, uint32(m.Shards))
		s.Owner, s.Epoch = m.Owners[s.Shard], m.Epochs[s.Shard]
	case !known:
		return Owner{}, &callError{fmt.Sprintf("type %s has no shard %q: put it first", t, key), ErrNoShard}
	case s.Paused:
		return Owner{}, &callError{fmt.Sprintf("shard %q of type %s is paused: resume it", key, t), ErrNoShard}
	}
	if s.Owner < 0 {
		return Owner{}, errNoOwner
	}
	n := m.Nodes[s.Owner]
	return Owner{n.Name, cmp.Or(n.Address, n.HTTP), s.Shard, s.Epoch}, nil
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
	began, r := time.Now(), request{target: "/cluster/map/" + segment(string(o.typ))}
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
	next := &ownerMap{m, make(map[string]namedShard, len(m.Names)), time.Now(), began}
	for _, s := range m.Names {
		next.names[s.Name] = s
	}
	if old := o.current.Load(); old != nil && m.isOlderThan(old.shardMap) && time.Since(old.fetched) < epochMemory {
		next.shardMap, next.names, next.fetched = old.shardMap, old.names, old.fetched
	}
	o.current.Store(next)
	return nil
}

func (m *shardMap) isOlderThan(o *shardMap) bool {
	return m.Cluster == o.Cluster && m.Revision < o.Revision
}
