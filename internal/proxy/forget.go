package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/droverhq/drover/internal/protocol"
	"github.com/droverhq/drover/sharding"
)

// A server with proxy.release keeps a key until it is released. After a crash, a failover or a failed release it still
// has a copy, and other servers may have changed the key since. A node that has restarted cannot know which keys those
// are. So it posts every key to proxy.forget before the first request, and stores nothing.
//
// The exception is a copy that this process knows to be current: no other owner can have had the key since. That copy
// may have the only record of acknowledged writes.

const forgetFails = "the server has not forgotten a key, so it cannot serve it: correct proxy.forget or the server"

var (
	errOldCopy    = errors.New("it may lose newer writes: set proxy.forget")
	errSlowForget = errors.New("no response within sharding.handoff_timeout")
)

// forget is a call of proxy.forget. All of a key's exchanges share it, so none can reach the server before it does.
type forget struct {
	cancel context.CancelFunc
	done   chan struct{}
	err    error // set before done is closed
}

// tenure is a run of epochs in which this process has owned a shard. Any other owner has an epoch of its own.
type tenure struct{ first, last sharding.Epoch }

// Started notes that this node owns a shard.
func (p *Proxy) Started(se protocol.ShardEpoch) {
	p.mu.Lock()
	defer p.mu.Unlock()
	t, known := p.tenures[se.Shard]
	if !known || se.Epoch != t.last && se.Epoch != t.last+1 {
		t.first = se.Epoch
	}
	if p.tenures == nil {
		p.tenures = map[sharding.ShardID]tenure{}
	}
	p.tenures[se.Shard] = tenure{t.first, se.Epoch}
}

// awaitCurrent returns nil once the server has no outdated copy of the key, or cannot be told to drop one.
func (x *exchange) awaitCurrent() error {
	if x.key == nil || x.proxy.cfg.Type.Proxy.Release == "" || x.key.current.Load() {
		return nil
	}
	call, outdated := x.beginForget()
	if outdated && !x.proxy.cfg.Type.Proxy.ServerForgets {
		x.proxy.warn("a key returns to a server that has an old copy of it", errOldCopy)
	}
	if call == nil {
		return x.ctx.Err()
	}
	select {
	case <-call.done:
		return call.err
	case <-x.ctx.Done():
		return x.ctx.Err()
	case <-time.After(x.proxy.cfg.HandoffTimeout):
		x.proxy.forgetFailure.Store(&errSlowForget)
		x.proxy.warn(forgetFails, errSlowForget)
		return errSlowForget
	}
}

// beginForget returns the call to wait for, if any. Otherwise it reports whether the server keeps an outdated copy.
func (x *exchange) beginForget() (call *forget, outdated bool) {
	p, k := x.proxy, x.key
	p.mu.Lock()
	defer p.mu.Unlock()
	if k.forget != nil || k.current.Load() || x.ctx.Err() != nil { // a key that has stopped must begin no call
		return k.forget, false
	}
	holders := p.copies[k.id]
	first := k.epoch - 1
	if t := p.tenures[k.shard]; t.last == k.epoch {
		first = min(first, t.first)
	}
	continues := slices.ContainsFunc(holders, func(se protocol.ShardEpoch) bool {
		return se.Shard == k.shard && first <= se.Epoch && se.Epoch <= k.epoch
	})
	if continues || p.cfg.Type.Proxy.Forget == "" {
		k.noteCopyLocked()
		return nil, holders != nil && !continues
	}
	// The call outlasts its requests. If it were given up, the server could still run it after the next one's writes.
	ctx, cancel := context.WithTimeout(k.lease.Context(), max(p.cfg.Type.Proxy.IdleTimeout, p.cfg.HandoffTimeout))
	k.forget = &forget{cancel: cancel, done: make(chan struct{})}
	go k.runForget(ctx, k.forget)
	return k.forget, false
}

func (k *key) runForget(ctx context.Context, call *forget) {
	defer close(call.done)
	defer call.cancel()
	p := k.proxy
	err := k.post(ctx, p.cfg.Type.Proxy.Forget)
	if err == nil {
		p.forgetFailure.Store(nil)
	} else if !errors.Is(ctx.Err(), context.Canceled) {
		p.forgetFailure.Store(&err)
		p.forgetWorks.Store(false)
		p.warn(forgetFails, err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		err = ctx.Err() // the key may have stopped meanwhile
	}
	if err == nil {
		k.noteCopyLocked()
	}
	call.err, k.forget = err, nil
}

// probeKey is no client's key, since it still has an escape when it is decoded.
const probeKey = "drover%2Dprobe"

// probeForget fails if proxy.forget does not work, without which the server can serve no further key. It calls the
// server only at the start, and after a failure. A server may reject the key itself.
func (p *Proxy) probeForget(ctx context.Context) error {
	cfg := &p.cfg.Type.Proxy
	if cfg.Forget == "" || p.forgetWorks.Load() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, cfg.HealthTimeout)
	defer cancel()
	err := p.call(ctx, cfg.Forget, &key{id: probeKey}, http.StatusMultipleChoices)
	status, _ := errors.AsType[statusError](err)
	answered, _ := p.Health()
	switch {
	case err == nil, status == http.StatusBadRequest, status == http.StatusUnprocessableEntity:
		p.forgetWorks.Store(true)
		return nil
	case isTimeout(err) && !answered.IsZero(): // it may only be busy, and is tried again
		return nil
	}
	return fmt.Errorf("%w: the server must answer proxy.forget with 2xx, also for the key %s", err, probeKey)
}

// noteCopyLocked notes that any copy which the server has from now on is current.
func (k *key) noteCopyLocked() {
	p := k.proxy
	if len(p.copies) >= 3*p.maxKeys {
		for id := range p.copies {
			if p.keys[id] == nil && len(p.copies) > 2*p.maxKeys {
				delete(p.copies, id)
			}
		}
	}
	p.copies[k.id] = []protocol.ShardEpoch{k.shardEpoch()}
	k.current.Store(true)
}

func (k *key) noteReleased() {
	p := k.proxy
	p.mu.Lock()
	defer p.mu.Unlock()
	if slices.Contains(p.copies[k.id], k.shardEpoch()) { // a later epoch may have its own
		delete(p.copies, k.id)
	}
}

// inheritCopies follows a split. The child begins on this node, so its keys have had no other owner.
func (p *Proxy) inheritCopies(parent, child protocol.ShardEpoch) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, holders := range p.copies {
		if slices.Contains(holders, parent) {
			p.copies[id] = append(holders, child)
		}
	}
}
