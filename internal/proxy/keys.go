package proxy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptrace"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/entity"
	"github.com/droverhq/drover/internal/entity/splitter"
	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

const (
	keyIdleTimeout = 10 * time.Minute
	finishPoll     = 10 * time.Millisecond
	// failingTimeout replaces the handoff timeout while the server fails its health check.
	failingTimeout = time.Second
	// maxReleases bounds the concurrent calls of proxy.release, since a drain stops all keys at once.
	maxReleases = 32
	// quickRelease is how long a call of proxy.release may take without being a sign of overload.
	quickRelease = 500 * time.Millisecond
)

// activate is the only message of a key, and its own codec. It is false if it has come through the HTTP API.
type activate bool

func (*activate) UnmarshalJSON([]byte) error     { return nil }
func (activate) Encode(activate) ([]byte, error) { return nil, nil }
func (activate) Decode([]byte) (activate, error) { return true, nil }

// location is the reply to activate.
type location struct {
	Owner sharding.Member `cbor:"0,keyasint"`
	Epoch sharding.Epoch  `cbor:"1,keyasint"`
	Full  bool            `cbor:"2,keyasint,omitempty"` // the owner has max_entities other keys
}

var (
	activatePayload = []byte{byte(sharding.FormatCodec)}
	codecs          sharding.Codecs[activate, location]
)

// lease is an entity.Handle.
type lease interface {
	sharding.Lease
	Context() context.Context
	Leaving() bool
	Splitting() bool
	Count()
	AddConnections(int)
	AddSent(bytes int)
	Touch()
}

// key is the entity of a key. It is active while it is in Proxy.keys.
type key struct {
	proxy   *Proxy
	id      string
	shard   sharding.ShardID
	epoch   sharding.Epoch
	lease   lease
	unwatch func() bool   // ends the watch of its shard; nil until it is active
	stopped chan struct{} // closed when stop returns
	current atomic.Bool   // requests need not wait for proxy.forget

	// Proxy.mu guards these.
	exchanges map[*exchange]struct{}
	stopping  bool      // stop has been started, and the key takes no new exchange
	lastUsed  time.Time // when an exchange last ended; zero if the server has not seen the key
	session   time.Time // when its latest session began
	forget    *forget   // the call of proxy.forget that is in progress
}

func (p *Proxy) newKey(id string, epoch sharding.Epoch, l lease) *key {
	return &key{
		proxy: p, id: id, epoch: epoch, lease: l, stopped: make(chan struct{}), exchanges: map[*exchange]struct{}{},
	}
}

func (k *key) shardEpoch() protocol.ShardEpoch {
	return protocol.ShardEpoch{Shard: k.shard, Epoch: k.epoch}
}

// Kind returns the kind of the type's entities.
func (p *Proxy) Kind() sharding.Kind {
	return sharding.NewKind(config.EntityProxy, func(ctx sharding.Context) sharding.Entity[activate, location] {
		k := p.newKey(ctx.ID(), ctx.Epoch(), sharding.LeaseOf(ctx).(entity.Handle))
		k.shard = ctx.Shard()
		return k
	}, sharding.Options[activate, location]{Messages: activate(true)})
}

// Habits says when keys are passivated. That begins below the limit, so that a new key need not wait for a release.
func (p *Proxy) Habits() entity.Habits {
	return entity.Habits{
		IdleAfter:   cmp.Or(p.cfg.Type.IdleTimeout, keyIdleTimeout),
		MaxLive:     max(p.maxKeys*9/10, 1),
		Responses:   &p.responses,
		OnSplit:     p.inheritUnreleased,
		StopTimeout: p.cfg.HandoffTimeout,
		InUse: func(id string) bool {
			p.mu.Lock()
			defer p.mu.Unlock()
			k := p.keys[id]
			return k != nil && len(k.exchanges) > 0
		},
	}
}

// Receive activates the key if the node has capacity for it.
func (k *key) Receive(ctx sharding.Context, fromProxy activate) (location, error) {
	p := k.proxy
	p.mu.Lock()
	defer p.mu.Unlock()
	// A handler of a killed shard must not replace the key of a later epoch.
	if bool(fromProxy) && k.unwatch == nil && len(p.keys) < p.maxKeys && k.lease.Context().Err() == nil {
		p.keys[k.id] = k
		k.unwatch = context.AfterFunc(k.lease.Context(), k.remove) // a killed shard calls no Stop
	}
	if k.unwatch == nil || k.stopping { // stopLeavingKeys may have stopped it for a split that was then aborted
		ctx.StopSelf()
	}
	if !fromProxy {
		return location{}, fmt.Errorf("%w: %s is a proxy type: send requests to its proxy.listen address",
			sharding.ErrBadMessage, p.name)
	}
	return location{Owner: p.cfg.Self, Epoch: k.epoch, Full: k.unwatch == nil}, nil
}

// Stop returns when the key has been released.
func (k *key) Stop(sharding.Context) {
	if k.unwatch == nil {
		return
	}
	k.proxy.blockedWorkers.Add(1)
	defer k.proxy.blockedWorkers.Add(-1)
	k.beginStop()
	<-k.stopped
}

// stopLeavingKeys does not wait for a worker to call Stop for each key. A busy node has few workers, and the handoff
// would time out before they had released all keys in turn.
func (p *Proxy) stopLeavingKeys() {
	if p.blockedWorkers.Load() == 0 {
		return
	}
	p.mu.Lock()
	keys := slices.Collect(maps.Values(p.keys))
	p.mu.Unlock()
	for _, k := range keys {
		if k.moves() {
			k.beginStop()
		}
	}
}

func (k *key) beginStop() {
	k.proxy.mu.Lock()
	defer k.proxy.mu.Unlock()
	if !k.stopping {
		k.stopping = true
		go k.stop()
	}
}

// stop gives requests half of the handoff timeout to finish, closes what is left, and releases the key.
func (k *key) stop() {
	defer close(k.stopped)
	defer k.unwatch()
	defer k.remove()
	p, timeout := k.proxy, k.proxy.cfg.HandoffTimeout
	if p.isFailing() {
		timeout = min(timeout, failingTimeout)
	}
	ctx, cancel := context.WithTimeout(k.lease.Context(), timeout)
	defer cancel()
	if k.lease.Splitting() { // a long poll would otherwise abort each attempt
		timeout = min(timeout, splitter.MaxStop)
	}
	began, leaving := time.Now(), k.lease.Leaving()
	k.awaitRequests(ctx, timeout/2)
	waited := time.Since(began)
	if leaving {
		k.warnIfCutShort()
	}
	lastUsed := k.disconnect()
	if lastUsed.IsZero() {
		return
	}
	saving, err := k.release(ctx, lastUsed)
	if err != nil {
		p.failedReleases.Add(1)
		p.markUnreleased(k.shardEpoch())
		p.warn("a key was not released in time, so the server may not have saved it", err)
		return
	}
	k.noteReleased()
	if leaving {
		p.noteWaited(k.shardEpoch(), waited+saving)
	}
}

// awaitRequests waits for the key's exchanges that will end by themselves. The streams of a key that moves also wait
// for the requests of the keys that move with it, since their clients could not reconnect any sooner.
func (k *key) awaitRequests(ctx context.Context, limit time.Duration) {
	p, until := k.proxy, time.Now().Add(limit)
	await := func(busy func() bool) {
		for busy() && time.Now().Before(until) {
			if wait.For(ctx, finishPoll) != nil {
				return
			}
		}
	}
	await(k.hasRequests)
	if !k.moves() || !k.isConnected() {
		return
	}
	// Their releases must still fit into the other half of the timeout. Until one is measured, each may need all of it.
	lingering := p.lingering.Add(1)
	defer p.lingering.Add(-1)
	slowest := cmp.Or(time.Duration(p.slowestRelease.Load()), limit)
	if p.cfg.Type.Proxy.Release == "" || lingering <= maxReleases*int64(limit/slowest) {
		await(func() bool { return k.isConnected() && p.awaitsRequests(k.shardEpoch()) })
	}
}

// moves reports whether the key stops for a handoff or a split. Proxy.mu must not be held.
func (k *key) moves() bool { return k.lease.Leaving() || k.lease.Splitting() }

func (k *key) isConnected() bool {
	k.proxy.mu.Lock()
	defer k.proxy.mu.Unlock()
	return len(k.exchanges) > 0
}

// hasRequests reports whether an exchange is open that will end by itself.
func (k *key) hasRequests() bool {
	k.proxy.mu.Lock()
	defer k.proxy.mu.Unlock()
	for x := range k.exchanges {
		if !x.stream.Load() {
			return true
		}
	}
	return false
}

// awaited has the shards whose moving keys have requests. The keys that stop share one scan for each finishPoll.
type awaited struct {
	mu        sync.Mutex
	shards    map[protocol.ShardEpoch]bool
	scannedAt time.Time
}

// awaitsRequests reports whether a key that moves out of a shard has a request open.
func (p *Proxy) awaitsRequests(se protocol.ShardEpoch) bool {
	a := &p.awaited
	a.mu.Lock()
	defer a.mu.Unlock()
	// A shard that is not in the last scan may have begun to move since.
	if _, known := a.shards[se]; known && time.Since(a.scannedAt) < finishPoll {
		return a.shards[se]
	}
	a.shards = map[protocol.ShardEpoch]bool{se: false}
	for _, x := range p.exchanges() {
		if k := x.key; k != nil && !a.shards[k.shardEpoch()] && k.moves() {
			a.shards[k.shardEpoch()] = !x.stream.Load()
		}
	}
	a.scannedAt = time.Now()
	return a.shards[se]
}

// disconnect ends all exchanges of the key, and returns when it was last used.
func (k *key) disconnect() time.Time {
	k.proxy.mu.Lock()
	defer k.proxy.mu.Unlock()
	for x := range k.exchanges {
		x.endLocked()
	}
	if k.forget != nil {
		k.forget.cancel()
	}
	return k.lastUsed
}

// release waits until the server has saved the key. It never asks for that without the lease, because the server could
// overwrite what the next owner has saved. It returns how much of its time was no sign of overload.
func (k *key) release(ctx context.Context, lastUsed time.Time) (time.Duration, error) {
	p, cfg := k.proxy, &k.proxy.cfg.Type.Proxy
	if cfg.Release == "" {
		rest := max(cfg.ReleaseAfter-time.Since(lastUsed), 0)
		return rest, wait.For(ctx, rest)
	}
	for {
		if err := p.releases.Acquire(ctx, 1); err != nil {
			return 0, err
		}
		began := time.Now()
		err := k.post(ctx, cfg.Release)
		p.releases.Release(1)
		p.noteRelease(time.Since(began))
		if err == nil || p.isFailing() || wait.For(ctx, maxBackoff) != nil {
			return min(time.Since(began), quickRelease), err
		}
	}
}

// noteRelease updates slowestRelease, which has a margin of a half, and forgets a slow call after a few hundred others.
func (p *Proxy) noteRelease(took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before := p.slowestRelease.Load()
	p.slowestRelease.Store(max(before-before/256, int64(took+took/2), int64(quickRelease)))
}

// post sends the key to a path of the server, but only under the lease.
func (k *key) post(ctx context.Context, path string) error {
	trace := &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) {
		if k.lease.Wait(ctx) != nil || ctx.Err() != nil {
			c.Conn.Close()
		}
	}}
	return k.proxy.call(httptrace.WithClientTrace(ctx, trace), path, k, http.StatusMultipleChoices)
}

func (k *key) remove() {
	p := k.proxy
	p.mu.Lock()
	if p.keys[k.id] == k {
		delete(p.keys, k.id)
	}
	p.mu.Unlock()
	k.disconnect()
}
