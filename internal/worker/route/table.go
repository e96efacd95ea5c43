package route

import (
	"context"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/api/endpoint"
	"github.com/droverhq/drover/internal/api/spec"
	"github.com/droverhq/drover/sharding"
)

// maxWaiting bounds the requests that wait, and with maxHeaderBytes and maxBodies their memory.
const maxWaiting = 10_000

// table is the router's copy of the map. A change costs what it changes, and wakes only the requests that it concerns.
type table struct {
	waiting atomic.Int64 // requests
	missed  atomic.Bool  // a request has had to wait; the follower resets it

	mu         sync.RWMutex
	cluster    string
	revision   uint64    // 0 until there is a map
	confirmed  time.Time // when a node last answered
	shards     []target
	separator  string
	names      map[string]sharding.ShardID // nil unless the type is named
	serving    map[string]int              // the number of shards at each usable address that has any
	registered map[string]bool             // the addresses of all workers
	waits      map[topic]*signal
}

// target is the result of a lookup.
type target struct {
	name    string
	address string // HOST:PORT
	epoch   string
	err     error // nil, or why there is no address: errUnavailable, errUnknownName, errPaused or errAddress
}

// topic is what a request waits for: a name, a numbered shard, or if it is zero, any change.
type topic struct {
	name   string
	number int // the shard's, plus 1
}

// signal is shared by the requests that wait for a topic.
type signal struct {
	changed chan struct{}
	waiters int
}

func (t *table) version() (cluster string, revision uint64) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.cluster, t.revision
}

// isGone reports whether no worker of the cluster has an address.
func (t *table) isGone(address string) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return !t.registered[address]
}

// find returns the server of a key, or any server for "". It also returns when a node last confirmed that.
func (t *table) find(key string) (target, time.Time) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	to, _ := t.findLocked(key)
	return to, t.confirmed
}

func (t *table) findLocked(key string) (target, topic) {
	switch {
	case key == "" || t.revision == 0:
		for address := range t.serving { // in random order
			return target{address: address}, topic{}
		}
		return target{err: errUnavailable}, topic{}
	case t.names == nil:
		shard := sharding.ShardOfEntity(key, t.separator, uint32(len(t.shards)))
		return t.shards[shard], topic{number: int(shard) + 1}
	}
	if shard, known := t.names[key]; known {
		return t.shards[shard], topic{name: key}
	}
	return target{err: errUnknownName}, topic{name: key}
}

// await returns when the target of a key may differ from seen, or after timeout.
func (t *table) await(ctx context.Context, key string, seen target, timeout time.Duration) error {
	defer t.waiting.Add(-1)
	if t.waiting.Add(1) > maxWaiting {
		return errOverloaded
	}
	t.missed.Store(true)
	t.mu.Lock()
	defer t.mu.Unlock()
	to, about := t.findLocked(key)
	if to != seen && (key != "" || seen.err != nil) { // any other server is no reason to skip a backoff
		return nil
	}
	s := t.waits[about]
	if s == nil {
		s = &signal{changed: make(chan struct{})}
		t.waits[about] = s
	}
	s.waiters++
	t.mu.Unlock()
	select {
	case <-s.changed:
	case <-time.After(timeout):
	case <-ctx.Done():
	}
	t.mu.Lock()
	s.waiters--
	if s.waiters == 0 && t.waits[about] == s {
		delete(t.waits, about)
	}
	return ctx.Err()
}

func (t *table) wake(about topic) {
	if s := t.waits[about]; s != nil {
		close(s.changed)
		delete(t.waits, about)
	}
}

// apply notes the answer of a node: valid changes since the table's revision, a whole map, or nil for no change.
func (t *table) apply(v *spec.RoutingView) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.confirmed = time.Now() // machine clock: only intervals count
	if v == nil {
		return
	}
	c := v.Changes
	if c.Since == 0 {
		t.shards, t.names, t.serving = nil, nil, map[string]int{}
		if c.Named {
			t.names = map[string]sharding.ShardID{}
		}
		for about := range t.waits {
			t.wake(about)
		}
	}
	t.cluster, t.revision, t.separator = v.Cluster, v.Revision, v.KeySeparator
	for len(t.shards) < int(v.Shards) {
		t.shards = append(t.shards, target{err: errUnavailable})
	}
	if c.Addresses != nil {
		t.registered = map[string]bool{}
		for _, address := range c.Addresses {
			t.registered[hostPort(address)] = true
		}
	}
	addresses := make([]string, len(v.Nodes))
	for i, n := range v.Nodes {
		addresses[i] = hostPort(n.Address)
	}
	for _, s := range c.Shards {
		to := target{name: s.Name}
		switch {
		case s.Paused:
			to.err = errPaused
		case s.Owner < 0:
			to.err = errUnavailable
		case addresses[s.Owner] == "":
			to.err = errAddress
		default:
			to.address, to.epoch = addresses[s.Owner], strconv.FormatUint(uint64(s.Epoch), 10)
		}
		t.set(s.Shard, to)
	}
	if len(t.serving) > 0 {
		t.wake(topic{})
	}
}

func (t *table) set(shard sharding.ShardID, to target) {
	old := t.shards[shard]
	t.shards[shard] = to
	if old.err == nil {
		t.serving[old.address]--
		if t.serving[old.address] == 0 {
			delete(t.serving, old.address)
		}
	}
	if to.err == nil {
		t.serving[to.address]++
	}
	t.wake(topic{number: int(shard) + 1})
	if old.name != "" && t.names[old.name] == shard { // it may have come back under a lower number
		delete(t.names, old.name)
		t.wake(topic{name: old.name})
	}
	if to.name != "" && t.names != nil {
		t.names[to.name] = shard
		t.wake(topic{name: to.name})
	}
}

// hostPort returns a worker's address as it is dialled, or "" if it is not one for plain HTTP.
func hostPort(address string) string {
	address = strings.TrimSuffix(strings.TrimPrefix(address, "http://"), "/")
	if _, port, _ := net.SplitHostPort(address); port == "" || !endpoint.IsHost(address) {
		return ""
	}
	return address
}
