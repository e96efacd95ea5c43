package proxy

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/droverhq/drover/internal/base/wait"
	"github.com/droverhq/drover/internal/config"
	"github.com/droverhq/drover/internal/data/entity"
	"github.com/droverhq/drover/sharding"
)

const (
	keyIdleTimeout = 10 * time.Minute
	finishPoll     = 10 * time.Millisecond
	// failingTimeout replaces the handoff timeout while the server fails its health check.
	failingTimeout = time.Second
	// maxReleases bounds the concurrent calls of proxy.release, since a drain stops all keys at once.
	maxReleases = 32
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

// key is the entity of a key. It is active while it is in Proxy.keys.
type key struct {
	proxy   *Proxy
	id      string
	epoch   sharding.Epoch
	lease   entity.Handle
	unwatch func() bool // ends the watch of its shard; nil until it is active

	// Proxy.mu guards these.
	exchanges map[*exchange]struct{}
	stopping  bool      // it takes no new exchange
	lastUsed  time.Time // when an exchange last ended; zero if the server has not seen the key
}

// Kind returns the kind of the type's entities.
func (p *Proxy) Kind() sharding.Kind {
	return sharding.NewKind(config.EntityProxy, func(ctx sharding.Context) sharding.Entity[activate, location] {
		return &key{
			proxy: p, id: ctx.ID(), epoch: ctx.Epoch(), lease: sharding.LeaseOf(ctx).(entity.Handle),
			exchanges: map[*exchange]struct{}{},
		}
	}, sharding.Options[activate, location]{Messages: activate(true)})
}

// Habits says when keys are passivated. That begins below the limit, so that a new key need not wait for a release.
func (p *Proxy) Habits() entity.Habits {
	return entity.Habits{
		IdleAfter: cmp.Or(p.cfg.Type.IdleTimeout, keyIdleTimeout),
		MaxLive:   max(p.maxKeys*9/10, 1),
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
	if k.unwatch == nil {
		ctx.StopSelf()
	}
	if !fromProxy {
		return location{}, fmt.Errorf("%w: %s is a proxy type: send requests to its proxy.listen address",
			sharding.ErrBadMessage, p.name)
	}
	return location{Owner: p.cfg.Self, Epoch: k.epoch, Full: k.unwatch == nil}, nil
}

// Stop gives requests half of the handoff timeout to finish, closes what is left, and releases the key.
func (k *key) Stop(sharding.Context) {
	if k.unwatch == nil {
		return
	}
	defer k.unwatch()
	defer k.remove()
	p, timeout := k.proxy, k.proxy.cfg.HandoffTimeout
	if p.isFailing() {
		timeout = min(timeout, failingTimeout)
	}
	ctx, cancel := context.WithTimeout(k.lease.Context(), timeout)
	defer cancel()
	p.mu.Lock()
	k.stopping = true
	p.mu.Unlock()
	for until := time.Now().Add(timeout / 2); k.hasRequests() && time.Now().Before(until); {
		if wait.For(ctx, finishPoll) != nil {
			break
		}
	}
	lastUsed := k.disconnect()
	if lastUsed.IsZero() {
		return
	}
	if err := k.release(ctx, lastUsed); err != nil {
		p.failedReleases.Add(1)
		p.warn("a key was not released in time, so the server may not have saved it", err)
	}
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

// disconnect ends all exchanges of the key, and returns when it was last used.
func (k *key) disconnect() time.Time {
	k.proxy.mu.Lock()
	defer k.proxy.mu.Unlock()
	k.stopping = true
	for x := range k.exchanges {
		x.endLocked()
	}
	return k.lastUsed
}

// release waits until the server has saved the key. It never asks for that without the lease, because the server could
// overwrite what the next owner has saved.
func (k *key) release(ctx context.Context, lastUsed time.Time) error {
	p, cfg := k.proxy, &k.proxy.cfg.Type.Proxy
	if cfg.Release == "" {
		return wait.For(ctx, cfg.ReleaseAfter-time.Since(lastUsed))
	}
	for {
		if err := p.releases.Acquire(ctx, 1); err != nil {
			return err
		}
		err := k.lease.Wait(ctx)
		if err == nil {
			err = p.call(ctx, cfg.Release, k, http.StatusMultipleChoices)
		}
		p.releases.Release(1)
		if err == nil || p.isFailing() || wait.For(ctx, maxBackoff) != nil {
			return err
		}
	}
}

func (k *key) remove() {
	k.disconnect()
	p := k.proxy
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.keys[k.id] == k {
		delete(p.keys, k.id)
	}
}
