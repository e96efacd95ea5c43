package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/api/endpoint"
	"github.com/droverhq/drover/sharding"
)

const (
	refreshInterval = time.Second
	mapTimeout      = 3 * time.Second
	// epochMemory is for how long an epoch is defended against older ones. A cluster that is rebuilt at the same
	// addresses starts its epochs again.
	epochMemory = 5 * time.Minute
)

// What a table knows about the keys of its type.
const (
	durabilityUnknown = iota
	durable
	notDurable
)

// table is the client's shard map of one type. It is only a hint, because every node checks who owns a shard.
type table struct {
	client     *Client
	typ        sharding.TypeName
	budget     *retryBudget
	loaded     chan struct{} // closed after the first fetch, even a failed one
	durability atomic.Int32
	cluster    atomic.Pointer[string] // the ID in the latest map
	refreshing atomic.Bool            // a fetch is running, or has just ended

	mu      sync.RWMutex
	nodes   []*node // the seeds, and then the nodes that maps have named
	shards  []shard // empty until a map has been fetched
	created time.Time

	separator string // ends the part of an ID that is hashed
}

type shard struct {
	owner  *node // nil: none
	epoch  sharding.Epoch
	hidden bool // it has an owner whose address is unusable
}

// tableOf returns the table of a type. The first calls wait for its first fetch.
func (c *Client) tableOf(ctx context.Context, typ sharding.TypeName, deadline time.Time) (*table, error) {
	if err := ctx.Err(); err != nil {
		return nil, fmt.Errorf("not sent to %s: %w", typ, err)
	}
	if typ == "" {
		return nil, fmt.Errorf("%w: its name is empty", sharding.ErrNoType)
	}
	found, ok := c.tables.Load(typ)
	if !ok {
		t := c.newTable(typ)
		if found, ok = c.tables.LoadOrStore(typ, t); !ok {
			go t.fetchAndRest(t.loaded)
		}
	}
	t := found.(*table)
	select {
	case <-t.loaded:
		return t, nil
	default:
	}
	select {
	case <-t.loaded:
		return t, nil
	case <-ctx.Done():
	case <-time.After(time.Until(deadline)):
	}
	err := notSent("not sent: no node has answered with the shard map of %s yet", typ).err
	if errors.Is(ctx.Err(), context.Canceled) {
		err = fmt.Errorf("%w: %w", err, context.Canceled)
	}
	return nil, err
}

// newTable returns a table that is not refreshed before its first fetch.
func (c *Client) newTable(typ sharding.TypeName) *table {
	t := &table{client: c, typ: typ, budget: newRetryBudget(), loaded: make(chan struct{})}
	for _, host := range c.seeds {
		t.nodes = append(t.nodes, t.newNode(host))
	}
	t.refreshing.Store(true)
	return t
}

func (t *table) newNode(host string) *node {
	n := &node{client: t.client, table: t, host: host, isSeed: slices.Contains(t.client.seeds, host)}
	n.direct.node, n.direct.typ, n.direct.isDirect = n, t.typ, true
	n.forwarded.node, n.forwarded.typ = n, t.typ
	return n
}

// route returns the node for the first attempt of a call, and whether that should ask for redirects.
func (t *table) route(id string) (n *node, direct bool) {
	t.mu.RLock()
	hasMap := len(t.shards) > 0
	var s shard
	if hasMap {
		s = t.shards[sharding.ShardOfEntity(id, t.separator, uint32(len(t.shards)))]
	}
	t.mu.RUnlock()
	switch n = s.owner; {
	case n != nil && n.isUp():
		return n, true
	case n == nil && hasMap:
		return t.anyNode(id, 0), !s.hidden
	}
	t.refresh()
	return t.anyNode(id, 0), false
}

// anyNode returns a node that is up if there is one. The first attempts for an entity go to the same seed, and each
// retry moves on to the next node.
func (t *table) anyNode(id string, retries int) *node {
	t.mu.RLock()
	defer t.mu.RUnlock()
	first := int(sharding.ShardOfEntity(id, "", uint32(len(t.client.seeds)))) + retries
	preferred := t.nodes
	if retries == 0 {
		preferred = t.nodes[:len(t.client.seeds)]
	}
	for _, candidates := range [][]*node{preferred, t.nodes} {
		for i := range candidates {
			if n := candidates[(first+i)%len(candidates)]; n.isUp() {
				return n
			}
		}
	}
	return t.nodes[first%len(t.nodes)]
}

// redirected applies a redirect and returns the node that it names, or nil if it is outdated or unusable.
func (t *table) redirected(r *problem) *node {
	t.mu.Lock()
	defer t.mu.Unlock()
	moved := r.Kind() == "moved"
	if moved {
		t.refresh() // shards seldom move alone
	}
	if r.Shard == nil || uint64(*r.Shard) >= uint64(len(t.shards)) || r.Epoch < t.shards[*r.Shard].epoch {
		return nil
	}
	n := t.nodeAt(r.HTTP)
	if moved {
		t.shards[*r.Shard] = shard{n, r.Epoch, n == nil}
	}
	return n
}

// nodeAt returns the node with an address, or nil if that is unusable. It requires t.mu.
func (t *table) nodeAt(host string) *node {
	if i := slices.IndexFunc(t.nodes, func(n *node) bool { return n.host == host }); i >= 0 {
		return t.nodes[i]
	}
	if !endpoint.IsHost(host) || isLoopback(host) && !t.client.isLocal {
		return nil
	}
	t.nodes = append(t.nodes, t.newNode(host))
	return t.nodes[len(t.nodes)-1]
}

// refresh fetches the map in the background, at most once in refreshInterval.
func (t *table) refresh() {
	needed := t.client.routing || t.durability.Load() == durabilityUnknown
	if needed && !t.refreshing.Load() && !t.refreshing.Swap(true) {
		go t.fetchAndRest(make(chan struct{}))
	}
}

func (t *table) fetchAndRest(fetched chan struct{}) {
	defer t.refreshing.Store(false)
	t.fetch()
	close(fetched)
	select {
	case <-time.After(refreshInterval):
	case <-t.client.life.Done():
	}
}

// shardMap is GET /cluster/map/{type}.
type shardMap struct {
	Cluster string `json:"cluster"`
	Shards  int    `json:"shards"`
	Nodes   []struct {
		Name    sharding.NodeID `json:"name"`
		HTTP    string          `json:"http"`
		Address string          `json:"address"` // of a worker
	} `json:"nodes"`
	Owners  []int            `json:"owners"`
	Epochs  []sharding.Epoch `json:"epochs"`
	Durable *bool            `json:"durable"`

	KeySeparator string `json:"key_separator"`
	Revision     uint64 `json:"revision"`

	Names []namedShard `json:"names"` // nil unless the shards have names
}

type namedShard struct {
	Name   string           `json:"name"`
	Shard  sharding.ShardID `json:"shard"`
	Owner  int              `json:"owner"`
	Epoch  sharding.Epoch   `json:"epoch"`
	Paused bool             `json:"paused"`
}

func (m *shardMap) valid() bool {
	return m.Shards > 0 && len(m.Owners) == m.Shards && len(m.Epochs) == m.Shards &&
		!slices.ContainsFunc(m.Owners, func(i int) bool { return i < -1 || i >= len(m.Nodes) }) &&
		!slices.ContainsFunc(m.Names, func(s namedShard) bool { return s.Owner >= len(m.Nodes) })
}

// fetch asks one node after the other until it has a map and knows whether the type is durable. Errors are left to the
// calls, which meet them too.
func (t *table) fetch() {
	asked := map[string]bool{}
	for n := t.unasked(asked); n != nil; n = t.unasked(asked) {
		asked[n.host] = true
		r := request{target: "/cluster/map/" + segment(string(t.typ))}
		body, f := n.get(t.client.life, r, time.Now().Add(mapTimeout))
		var m shardMap
		if f != nil || json.Unmarshal(body, &m) != nil || !m.valid() {
			continue
		}
		if t.apply(&m); t.durability.Load() != durabilityUnknown {
			return
		}
	}
}

// unasked returns a node that is not in asked, preferably one that is up, or nil.
func (t *table) unasked(asked map[string]bool) (found *node) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, n := range t.nodes {
		if !asked[n.host] && (found == nil || found.down.Load() && !n.down.Load()) {
			found = n
		}
	}
	return found
}

func (t *table) apply(m *shardMap) {
	switch {
	case m.Durable == nil:
	case *m.Durable:
		t.durability.Store(durable)
	default:
		t.durability.Store(notDurable)
	}
	if !t.client.routing {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	cluster := m.Cluster
	before := t.cluster.Swap(&cluster)
	if before == nil || *before != cluster || len(t.shards) != m.Shards || time.Since(t.created) > epochMemory {
		t.shards, t.created = make([]shard, m.Shards), time.Now()
	}
	t.separator = m.KeySeparator
	nodes := make([]*node, 1+len(m.Nodes)) // the first stands for -1
	for i, n := range m.Nodes {
		nodes[1+i] = t.nodeAt(n.HTTP)
	}
	owners := map[*node]bool{}
	for i := range t.shards {
		if m.Epochs[i] >= t.shards[i].epoch {
			owner := nodes[1+m.Owners[i]]
			t.shards[i] = shard{owner, m.Epochs[i], owner == nil && m.Owners[i] >= 0}
		}
		owners[t.shards[i].owner] = true
	}
	seeds := len(t.client.seeds)
	others := slices.DeleteFunc(t.nodes[seeds:], func(n *node) bool { return !owners[n] })
	t.nodes = t.nodes[:seeds+len(others)]
}
